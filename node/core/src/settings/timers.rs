//! The limits and defaults of the durations in rules for services and work queues, and how long the
//! mesh remembers a topic rule that no present member has.

use std::time::Duration;

/// The shortest deadline that a service's rule or a requester can set for a request.
pub const MIN_DEADLINE: Duration = Duration::from_millis(10);

/// The longest deadline of a request.
pub const MAX_DEADLINE: Duration = Duration::from_secs(3600);

/// The longest time that a worker may have for a task.
pub const MAX_TASK_TIME: Duration = Duration::from_secs(24 * 3600);

/// The highest value of a group's setting `absence`.
pub const MAX_ABSENCE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The highest value that a work queue's settings `max-age` and `warn-after` can have.
pub const MAX_AGE: Duration = Duration::from_secs(366 * 24 * 3600);

/// The default of `deadline`: a request without a reply fails after this time.
pub(super) const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);

/// The default of a work queue's setting `time`: a task that its worker has not finished within
/// this time is redelivered.
pub(super) const DEFAULT_TASK_TIME: Duration = Duration::from_secs(30);

/// The default of a work queue's setting `warn-after`: tasks that have waited this long for a
/// worker are reported as a finding.
pub const WARN_AFTER: Duration = Duration::from_secs(15 * 60);

/// The default of a work queue's setting `outage`: while all its tasks fail, failures do not use up
/// their attempts for this long. That gives an operator time to react to the alert.
pub const OUTAGE: Duration = Duration::from_secs(3600);

/// The default of a work queue's setting `retry-delay`: how long a task waits after its first
/// failure.
pub const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The default of `max-retry-delay`, the longest wait between two attempts of a task. It applies
/// only if the queue's rule does not set `retry-delay`.
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

/// For how long the mesh remembers the topic rules of an absent member, and a `keep` rule that was
/// removed from the settings. Afterwards, the last values that no other rule covers are erased.
/// This is long enough to repair a host. It cannot be unlimited, because a replaced node never
/// returns.
pub const RULES_REMEMBERED_FOR: Duration = Duration::from_secs(3600);
