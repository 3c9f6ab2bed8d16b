//! TLS certificates that have expired, or soon will.

use std::time::Duration;

use super::words::counted;
use super::{Finding, Level};
use crate::report::current::Overview;

/// Automatic renewals happen earlier than this.
pub(crate) const NOTICE: Duration = Duration::from_secs(7 * 24 * 3600);

pub(crate) const REMEDY: &str = "renew tls-cert and tls-key, and send SIGHUP";

pub(super) fn problem_of(overview: &Overview) -> Option<Finding> {
    let (level, state) = match overview.certificate_valid_seconds? {
        0 => (Level::Critical, "has expired".into()),
        left if left < NOTICE.as_secs() => {
            let hours = counted(left.div_ceil(3600), "hour");
            (Level::Warning, format!("expires within {hours}"))
        }
        _ => return None,
    };
    let name = &overview.node.name;
    let text = format!("the TLS certificate of {name} {state}: {REMEDY}");
    Some(Finding::new("certificates", level, name, text))
}
