//! The limits and defaults of the times that rules can set, and the lifetime of a rule itself.

use std::time::Duration;

/// The shortest deadline that settings and requesters can choose.
pub const MIN_DEADLINE: Duration = Duration::from_millis(10);

/// The longest deadline of a request.
pub const MAX_DEADLINE: Duration = Duration::from_secs(3600);

/// The longest time that a worker may have for a task.
pub const MAX_TASK_TIME: Duration = Duration::from_secs(24 * 3600);

/// The highest `max-age` and `warn-after`.
pub const MAX_AGE: Duration = Duration::from_secs(366 * 24 * 3600);

/// The default of `deadline`: a request without a reply fails after this time.
pub(super) const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);

/// The default of `time`: a task that its worker has not finished by then is redelivered.
pub(super) const DEFAULT_TASK_TIME: Duration = Duration::from_secs(30);

/// The default of `warn-after`.
pub const WARN_AFTER: Duration = Duration::from_secs(15 * 60);

/// The default of `outage`: enough for somebody to react to the alert.
pub const OUTAGE: Duration = Duration::from_secs(3600);

/// The default of `retry-delay`.
pub const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The default of `max-retry-delay` in a rule without `retry-delay`.
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The rules of an absent member, and a removed `keep` rule, still count for this long. Then values
/// without another rule are erased. A host can be repaired in this time. The wait must end, because
/// a replaced node may never return.
pub const RULES_REMEMBERED_FOR: Duration = Duration::from_secs(3600);
