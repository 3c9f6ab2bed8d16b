//! The findings about edges and their uplinks.

use crate::findings::Level::Warning;
use crate::findings::{About, Kind};

pub const EDGE_AWAY: Kind = Kind::new("edge_away", Warning, "edges")
    .about(About::Mesh)
    .says(
        "Edges have had no contact for too long",
        "`zmesh edges` lists them, and --forget removes one that is gone for good",
    )
    .ticket("ZmeshEdgeAway", 60);
pub const EDGE_DUPLICATE: Kind = Kind::new("edge_duplicate", Warning, "edges")
    .about(About::Mesh)
    .says(
        "Several edges use one name, so the loss of one would go unnoticed",
        "give each a name or a key of its own, as `zmesh init --edge` does",
    )
    .ticket("ZmeshEdgeDuplicate", 60);
pub const UPLINK_OFFLINE: Kind = Kind::new("uplink_offline", Warning, "edges")
    .about(About::Edge)
    .says(
        "An edge cannot reach its hub",
        "check its uplink, its key and the network; it keeps trying, and its backlog waits",
    )
    .ticket("ZmeshUplinkOffline", 300);
pub const UPLINK_ROUTE_BROKEN: Kind = Kind::new("uplink_route_broken", Warning, "edges")
    .about(About::Edge)
    .says(
        "An edge is online, but could not reconnect to an address of its hub",
        "repair what the error names, and reload the edge, which then tries all addresses again",
    )
    .ticket("ZmeshUplinkRouteBroken", 60);
pub const UPLINK_BEHIND: Kind = Kind::new("uplink_behind", Warning, "edges")
    .about(About::Edge)
    .says(
        "Something has waited for an uplink for 15 seconds",
        "send less or get a faster line; if it waits for the hub, make room there or start its \
         missing consumer",
    )
    .ticket("ZmeshUplinkBehind", 300);
pub const UPLINK_DENIED: Kind = Kind::new("uplink_denied", Warning, "edges")
    .about(About::Edge)
    .says(
        "An edge lacks a permission at its hub",
        "extend its [[client]] rule at the hub, or add the names to local",
    )
    .ticket("ZmeshUplinkRefused", 300);
pub const UPLINK_REFUSED: Kind = Kind::new("uplink_refused", Warning, "edges")
    .about(About::Edge)
    .says(
        "A hub does not take tasks, values or messages of an edge",
        "they wait at the edge for a permission or rule, or as dead letters: `zmesh queues`",
    )
    .ticket("ZmeshUplinkRefused", 300);
pub const OUTBOX_FULL: Kind = Kind::new("outbox_full", Warning, "edges")
    .about(About::Edge)
    .says(
        "An edge has no room to store acked messages for its hub",
        "repair the uplink, publish less, or raise the edge's tasks-budget",
    )
    .ticket("ZmeshOutboxFull", 0);
pub const UPLINK_MISSING: Kind = Kind::new("uplink_missing", Warning, "edges")
    .about(About::Mesh)
    .says(
        "Only some nodes of an edge have an uplink",
        "give all nodes of an edge the same uplink, and keep them out of the hub's mesh",
    )
    .in_promql("ZmeshUplinkOffline");
