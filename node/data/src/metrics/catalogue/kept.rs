//! Metrics of kept messages.

use crate::metrics::metric::{Metric, counter, gauge};

pub const KEPT_TOPICS: Metric = gauge(
    "zmesh_kept_topics",
    &[],
    "Topics whose last messages this node keeps, as the owner or as a replica.",
);
pub const KEPT_BYTES: Metric = gauge(
    "zmesh_kept_bytes",
    &[],
    "Memory used by the messages that this node keeps as last values.",
);
pub const KEPT_LIMIT: Metric = gauge(
    "zmesh_kept_limit_bytes",
    &[],
    "Memory that kept messages may take: the setting `kept-size`.",
);
pub const KEPT_EVICTED: Metric = counter(
    "zmesh_kept_evicted_total",
    &[],
    "Topics whose kept messages were removed, because the kept messages of all topics together \
     exceeded `kept-size`.",
);
pub const KEPT_TRIMMED: Metric = counter(
    "zmesh_kept_trimmed_total",
    &[],
    "Old messages that feeds have lost before their `keep` was reached, because the kept messages \
     of all topics together exceeded `kept-size`.",
);
pub const KEPT_REFUSED: Metric = counter(
    "zmesh_kept_refused_total",
    &[],
    "New last values that were refused, because a node's `kept-size` is used up by topics with \
     `when-full = refuse`.",
);
pub const KEPT_SUPERSEDED: Metric = counter(
    "zmesh_kept_superseded_total",
    &[],
    "Last values that arrived late and were not delivered, because this node's subscribers already \
     had a newer value.",
);
pub const TOMBSTONES_DROPPED: Metric = counter(
    "zmesh_kept_tombstones_dropped_total",
    &[],
    "Deletions and evictions of last values that this node has forgotten in less than a week, \
     because their tombstones did not fit into memory.",
);
pub const FOLLOWER_GAPS: Metric = counter(
    "zmesh_follower_gaps_total",
    &[],
    "Reads of this node's followers that were answered with a gap.",
);
