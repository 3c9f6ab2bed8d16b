//! Metrics of edges. Each node of a hub reports on all edges, without a label for their names.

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
    "Time since the hub last heard from the edge that has been silent longest.",
);
pub const EDGE_BACKLOG: Metric = gauge(
    "zmesh_edge_backlog",
    &["kind"],
    "Items that the edges had not yet forwarded when they last contacted the hub, by kind: tasks, \
     values, messages, or items that the hub has refused (refused).",
);
pub const EDGE_INFO: Metric = gauge(
    "zmesh_edge_info",
    &["edge"],
    "Always 1. The label identifies the edge by the first of its nodes' names. Only the nodes of \
     an edge have this metric.",
);
pub const UPLINK_UP: Metric = gauge(
    "zmesh_uplink_up",
    &[],
    "1 if the node's edge is connected to its hub. Only the nodes of an edge have this metric.",
);
pub const UPLINK_WAIT: Metric = gauge(
    "zmesh_uplink_wait_seconds",
    &["to", "reason"],
    "The age of the oldest item on its way to the hub or an edge, or 0 if the age is below 2 s. \
     Both sides report this metric. The label reason says why the item waits: the edge is offline, \
     the network is slow (line), the hub has not stored the item yet, the hub has refused it, or \
     its queue is paused.",
);
pub const UPLINK_OVERFLOW: Metric = counter(
    "zmesh_uplink_overflow_total",
    &[],
    "Acked messages that an edge could not store for its hub, because its outbox was full. Only \
     the nodes of an edge have this metric.",
);
pub const UPLINK_FORBIDDEN: Metric = counter(
    "zmesh_uplink_forbidden_total",
    &[],
    "Acked messages that nobody has received, because they had no subscriber at the edge, and the \
     hub's rule forbids their topic.",
);
