//! Metrics of tunnels.

use crate::metrics::metric::{Metric, counter, gauge};

pub const TUNNEL_CONNECTIONS: Metric = gauge(
    "zmesh_tunnel_connections",
    &[],
    "Connections between programs and the tunnels of this node.",
);
pub const TUNNEL_BYTES: Metric = counter(
    "zmesh_tunnel_bytes_total",
    &["direction"],
    "Bytes that the tunnels of this node have read from programs (in) or written to them (out).",
);
