//! Metrics of kept messages.

use crate::metrics::metric::{Metric, counter, gauge};

pub const KEPT_TOPICS: Metric = gauge(
    "zmesh_kept_topics",
    &[],
    "Topics whose last messages this node keeps, as the owner or as a replica.",
);
pub const KEPT_BYTES: Metric = gauge("zmesh_kept_bytes", &[], "Memory of kept messages.");
pub const KEPT_LIMIT: Metric = gauge(
    "zmesh_kept_limit_bytes",
    &[],
    "Memory that kept messages may take: the setting `kept-size`.",
);
pub const KEPT_EVICTED: Metric = counter(
    "zmesh_kept_evicted_total",
    &[],
    "Topics whose kept messages were removed, because all together exceeded `kept-size`.",
);
pub const KEPT_REFUSED: Metric = counter(
    "zmesh_kept_refused_total",
    &[],
    "Messages that were refused, because values with `when-full = refuse` fill a node.",
);
pub const KEPT_SUPERSEDED: Metric = counter(
    "zmesh_kept_superseded_total",
    &[],
    "Late values that were not delivered, because this node's subscribers had a later one.",
);
