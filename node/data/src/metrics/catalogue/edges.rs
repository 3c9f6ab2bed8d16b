//! Metrics of edges. Each node of a hub reports all of them, without their names.

use crate::metrics::metric::{Metric, counter, gauge};

pub const EDGES: Metric = gauge(
    "zmesh_edges",
    &["state"],
    "Edges of the whole hub: online, offline, or without contact for edge-warn-after (away).",
);
pub const EDGES_OTHER_VERSION: Metric = gauge(
    "zmesh_edges_other_version",
    &[],
    "Edges whose version differs from that of this node.",
);
pub const EDGE_SILENCE: Metric = gauge(
    "zmesh_edge_silence_seconds",
    &[],
    "The longest time since the last contact with an edge.",
);
pub const EDGE_BACKLOG: Metric = gauge(
    "zmesh_edge_backlog",
    &["kind"],
    "What all edges had not moved to the hub at their last contact: tasks, values, messages, or \
     refused.",
);
pub const EDGE_INFO: Metric = gauge(
    "zmesh_edge_info",
    &["edge"],
    "1 at the nodes of an edge, with the first of their names. Other nodes lack it.",
);
pub const UPLINK_UP: Metric = gauge(
    "zmesh_uplink_up",
    &[],
    "1 if the node's edge is connected to its hub. Other nodes lack it.",
);
pub const UPLINK_WAIT: Metric = gauge(
    "zmesh_uplink_wait_seconds",
    &["to", "reason"],
    "The age of the oldest item on its way to the hub or an edge, at both sides; 0 below 2 s. It \
     waits because the edge is offline, for the line or the hub, or is refused or paused.",
);
pub const UPLINK_OVERFLOW: Metric = counter(
    "zmesh_uplink_overflow_total",
    &[],
    "Acked messages that the full outbox of an edge has not stored. Other nodes lack it.",
);
