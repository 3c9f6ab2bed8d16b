//! The metric of findings, and of the states that only findings watch.

use crate::metrics::metric::{Metric, gauge};

pub const FINDING: Metric = gauge(
    "zmesh_finding",
    &["finding", "level", "subject"],
    "Cases of each finding at this node, fifty at most. Twenty members, reasons, queues or \
     services are named as the subject. The series without one counts the rest, and always exists.",
);
pub const FINDING_MUTED: Metric = gauge(
    "zmesh_finding_muted",
    &["finding", "subject"],
    "Muted cases at this node, which zmesh_finding leaves out. Each entry of the setting mute \
     always has a series, with the subject * if it names none.",
);
pub const CERTIFICATE_VALID: Metric = gauge(
    "zmesh_certificate_valid_seconds",
    &[],
    "How long the node's TLS certificate is still valid, if it has one.",
);
