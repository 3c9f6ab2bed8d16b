//! Metrics of relayed links.

use crate::metrics::metric::{Metric, counter, gauge};

pub const LINK_RELAYED: Metric = gauge(
    "zmesh_link_relayed",
    &["peer"],
    "1 while the link to this member goes through a relay.",
);
pub const RELAY_CONNECTIONS: Metric = gauge(
    "zmesh_relay_connections",
    &[],
    "Connections between other members that this node relays.",
);
pub const RELAY_BYTES: Metric = counter(
    "zmesh_relay_bytes_total",
    &[],
    "Bytes that this node has relayed between other members.",
);
