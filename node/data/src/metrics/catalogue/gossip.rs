//! Metrics of members and gossip.

use zmesh_core::stats::Times;
use zmesh_gossip::RTT_BOUNDS;

use crate::metrics::metric::{Metric, counter, gauge, histogram};

pub const MEMBERS: Metric = gauge(
    "zmesh_members",
    &["state"],
    "Known members, by state (alive, suspect, dead, left).",
);
pub const VIEW_HASH: Metric = gauge(
    "zmesh_view_hash",
    &[],
    "Upper 48 bits of the hash of this node's view, which is its list of the members that share \
     the partitions. Nodes with the same view have the same value.",
);
pub const VIEW_MEMBERS: Metric = gauge(
    "zmesh_view_members",
    &[],
    "Members among which the partitions are divided, as this node sees them.",
);
pub const VIEW_CHANGES: Metric = counter(
    "zmesh_view_changes_total",
    &[],
    "Changes of the list of members that share the partitions, as this node sees it.",
);
pub const SUSPICIONS: Metric = counter(
    "zmesh_gossip_suspicions_total",
    &[],
    "Members that became suspect.",
);
pub const REFUTATIONS: Metric = counter(
    "zmesh_gossip_refutations_total",
    &[],
    "Times that this node was reported suspect or dead, and announced that it is alive.",
);
pub const DEATHS: Metric = counter(
    "zmesh_gossip_deaths_total",
    &[],
    "Members that this node declared dead, or that others reported dead.",
);
pub const LEAVES: Metric = counter(
    "zmesh_gossip_leaves_total",
    &[],
    "Members that left gracefully.",
);
pub const JOINS: Metric = counter(
    "zmesh_gossip_joins_total",
    &[],
    "Nodes that joined the mesh with this node as their seed.",
);
pub const FLAPS: Metric = counter(
    "zmesh_gossip_flaps_total",
    &[],
    "Members that were reported dead and then alive again.",
);
pub const STALLS: Metric = counter(
    "zmesh_gossip_stalls_total",
    &[],
    "Long pauses of this process.",
);
pub const HEALTH: Metric = gauge(
    "zmesh_gossip_health",
    &[],
    "How unreliable this node's own probes (pings) are, from 0 (reliable) to 8. The value rises \
     when probes fail or this process is delayed.",
);
pub const SYNCS: Metric = counter(
    "zmesh_gossip_syncs_total",
    &[],
    "Times that this node requested another node's list of members, because the checksums of their \
     lists differed.",
);
pub(crate) const JOINS_REFUSED: Metric = counter(
    "zmesh_joins_refused_total",
    &["reason", "by"],
    "Refused joins, by the value that differs (cluster, version, partitions), and by who refused: \
     this node or one of its seeds.",
);
pub const PROBE_RTT: Metric = histogram(
    "zmesh_gossip_probe_rtt_seconds",
    &RTT_BOUNDS,
    "Round-trip time of probes.",
);
pub const PROBES: Metric = counter(
    "zmesh_gossip_probes_total",
    &["stage"],
    "Probes (pings) of members, by stage: started, sent through other members (indirect), or \
     failed. A probe can also be skipped because the member has just sent data (spared), or be \
     answered by the wrong node (wrong_target). The node probes a member at once if that member \
     refuses a connection (refused) or closes one (reset).",
);
pub const GOSSIP_PACKETS: Metric = counter(
    "zmesh_gossip_packets_total",
    &["type", "direction"],
    "Gossip packets, by type and direction (sent, received).",
);
pub const GOSSIP_BYTES: Metric = counter(
    "zmesh_gossip_bytes_total",
    &["type", "direction"],
    "Bytes of gossip packets, by type and direction. Invalid packets have the type unreadable.",
);
pub const GOSSIP_REJECTED: Metric = counter(
    "zmesh_gossip_packets_rejected_total",
    &["reason"],
    "Gossip packets that were invalid (malformed), from another cluster (foreign), not encrypted \
     (plain), or encrypted with an unknown key (other_key).",
);
pub(crate) const GOSSIP_CLOSED: Metric = counter(
    "zmesh_gossip_connections_closed_total",
    &["reason"],
    "Closed connections to the gossip port, by reason.",
);
pub(crate) const GOSSIP_LAG: Metric = histogram(
    "zmesh_gossip_lag_seconds",
    &Times::BOUNDS,
    "Delay of the gossip thread. If it grows, the thread gets too little processor time.",
);
pub const STANDBY: Metric = gauge(
    "zmesh_standby",
    &["reason"],
    "Why this node is on standby: 1 for the reason that applies (unreachable, disk_failing, \
     flapping, weight_0), 0 for the others.",
);
