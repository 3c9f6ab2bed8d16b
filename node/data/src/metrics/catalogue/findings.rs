//! Metrics of findings, and of the conditions that only findings watch.

use crate::metrics::metric::{Metric, counter, gauge};

pub const FINDING: Metric = gauge(
    "zmesh_finding",
    &["finding", "level", "subject"],
    "How many cases of each finding (a detected problem) this node has, up to fifty. The label \
     subject names the affected member, reason, queue or service, for up to twenty subjects. A \
     series without a subject always exists, and counts the remaining cases.",
);
pub const FINDING_MUTED: Metric = gauge(
    "zmesh_finding_muted",
    &["finding", "subject"],
    "Cases of muted findings at this node, which zmesh_finding leaves out. Each entry of the \
     setting mute always has a series. If the entry names no subject, the label subject is *.",
);
pub const CERTIFICATE_VALID: Metric = gauge(
    "zmesh_certificate_valid_seconds",
    &[],
    "How long the node's TLS certificate is still valid, if it has one.",
);
pub const MESSAGES_UNWANTED: Metric = counter(
    "zmesh_messages_unwanted_total",
    &[],
    "Acked messages of this node's publishers that had no subscriber, group or `keep` rule.",
);
