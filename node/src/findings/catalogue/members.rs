//! The findings about nodes, members and links.

use crate::findings::Level::{Critical, Minor, Warning};
use crate::findings::{About, Kind};

/// If Prometheus can still scrape a member, the member is cut off rather than dead.
/// ZmeshViewsDisagree pages for that case.
const SCRAPED: &str = "on (job, cluster, edge, subject) label_replace(zmesh:node_info and on \
    (job, cluster, node, instance) zmesh_ready == 1, \"subject\", \"$1\", \"node\", \"(.+)\")";

/// Suppresses an alert in a split mesh. If Prometheus also scrapes the rest of the mesh,
/// ZmeshViewsDisagree pages instead.
pub(super) const SPLIT: &str = "on (job, cluster) zmesh:views > 1";

/// Suppresses an alert if ZmeshDiskFails already pages for the same node.
const FAILING_DISK: &str = "on (job, cluster, subject) label_replace(\
    zmesh_finding{finding=\"disk_failing\"} > 0, \"subject\", \"$1\", \"node\", \"(.+)\")";

pub const NODE_SILENT: Kind = Kind::new("node_silent", Critical, "answers")
    .about(About::Member)
    .says(
        "A node does not answer",
        "check that its process runs and is not paused, and that its client port is open",
    )
    .in_promql("ZmeshNodeDown");
pub const NODE_NOT_READY: Kind = Kind::new("node_not_ready", Critical, "node")
    .about(About::Member)
    .says(
        "The node that was asked is joining or leaving",
        "wait, or ask another node",
    )
    .in_promql("ZmeshNotReady");
pub const NODE_JOINING: Kind = Kind::new("node_joining", Warning, "node")
    .says(
        "A node is still joining",
        "if this lasts, look at its log and at the load of its host",
    )
    .ticket("ZmeshNotReady", 120);
pub const NODE_ALONE: Kind = Kind::new("node_alone", Critical, "node")
    .says(
        "No seed has let a node in",
        "start its seeds or correct them; `zmesh doctor` tests the addresses",
    )
    .pages("ZmeshNodeAlone", 120)
    .unless(SPLIT);
pub const SEEDS_GONE: Kind = Kind::new("seeds_gone", Minor, "node")
    .says(
        "No seed of a node is a live member",
        "put the gossip addresses of live members into `seed`, and reload",
    )
    .ticket("ZmeshSeedsGone", 900);
pub const MEMBER_SUSPECT: Kind = Kind::new("member_suspect", Warning, "members")
    .about(About::Member)
    .says(
        "A member does not answer probes",
        "look at its host and its network",
    )
    .ticket("ZmeshMemberSuspect", 60);
pub const MEMBER_DEAD: Kind = Kind::new("member_dead", Critical, "members")
    .about(About::Member)
    .says(
        "A member is dead",
        "start it again, or run `zmesh forget NAME` if it is gone for good",
    )
    .pages("ZmeshMemberDead", 15)
    .unless(SCRAPED);
pub const MEMBERS_TOO_FEW: Kind = Kind::new("members_too_few", Critical, "members")
    .about(About::Mesh)
    .says(
        "The mesh has fewer members than expected",
        "start the missing nodes, or correct --members",
    )
    .in_promql("ZmeshMembersMissing");
pub const MEMBERS_TOO_MANY: Kind = Kind::new("members_too_many", Warning, "members")
    .about(About::Mesh)
    .says(
        "The mesh has more members than expected",
        "look for an unknown node in `zmesh members`, or correct --members",
    )
    .in_promql("ZmeshMembersMissing");
pub const MESH_TOO_LARGE: Kind = Kind::new("mesh_too_large", Warning, "members")
    .about(About::Mesh)
    .says(
        "The mesh has more members than zmesh supports",
        "drain some nodes, and connect their hosts as edges",
    )
    .ticket("ZmeshMeshTooLarge", 900);
pub const MEMBER_UNREACHABLE: Kind = Kind::new("member_unreachable", Critical, "members")
    .about(About::Member)
    .says(
        "The links of a member fail",
        "open the gossip and link ports in the firewall, and check its --bind, --advertise and MTU",
    )
    .pages("ZmeshStandby", 60)
    .reason("unreachable");
pub const MEMBER_DISK_FAILING: Kind = Kind::new("member_disk_failing", Critical, "members")
    .about(About::Member)
    .says(
        "A member owns no data, because its disk fails",
        "free some space, or repair the disk",
    )
    .pages("ZmeshStandby", 60)
    .reason("disk_failing")
    .unless(FAILING_DISK);
pub const MEMBER_FLAPPING: Kind = Kind::new("member_flapping", Warning, "members")
    .about(About::Member)
    .says(
        "A member fails and returns repeatedly",
        "check its host and its network; it owns data again within 30 s",
    )
    .ticket("ZmeshStandby", 60)
    .reason("flapping");
pub const DELIVERIES_WAIT: Kind = Kind::new("deliveries_wait", Warning, "workers")
    .about(About::Member)
    .says(
        "A node that was away delivers no tasks until a member has said which are finished",
        "wait while that member loads its disk; otherwise check its link, or restart it",
    )
    .ticket("ZmeshDeliveriesWait", 60);
pub const VIEWS_DIFFER: Kind = Kind::new("views_differ", Critical, "views")
    .about(About::Mesh)
    .says(
        "Nodes disagree about the members",
        "if this lasts, repair the network between them, and open the gossip ports",
    )
    .in_promql("ZmeshViewsDisagree");
pub const DRAIN_SLOW: Kind = Kind::new("drain_slow", Warning, "drains")
    .says(
        "A drain has used half of its time",
        "look for a backlog, a long job or a subscriber that does not read, or raise drain-timeout",
    )
    .ticket("ZmeshDrainStuck", 0)
    .outlasts(300);
pub const LINK_DOWN: Kind = Kind::new("link_down", Critical, "links")
    .says(
        "A node has no link to a live member",
        "`zmesh doctor` tests the addresses; if they work, read the logs of both nodes",
    )
    .pages("ZmeshLinkDown", 60);
pub const LINK_RELAYED: Kind = Kind::new("link_relayed", Warning, "links")
    .says(
        "A node reaches a member only through another",
        "nothing is lost; repair the firewall or route between them",
    )
    .ticket("ZmeshLinkRelayed", 120);
pub const LINK_BACKLOG: Kind = Kind::new("link_backlog", Minor, "links")
    .about(About::Peer)
    .says(
        "Data waits for a link",
        "look at the host of the other node, and at the bandwidth between them",
    )
    .ticket("ZmeshLinkBacklog", 30);
pub const LINK_LOSSY: Kind = Kind::new("link_lossy", Minor, "links")
    .about(About::Member)
    .says(
        "The links of a member lose packets",
        "unless its line is full, look at its network interface, its cable and its route",
    )
    .ticket("ZmeshLinkLossy", 120);
