//! The timers of the debug log. No decision of the core depends on them.
//!
//! They are checked on the tick of publish/subscribe, and only while the driver wants the log.

use crate::mesh::Time;

/// How often the core lists what its parts wait for. A wait is logged when two lists in a row have
/// it without any progress, so the ordinary waits for acks stay out of the log.
pub(super) const LIST_WAITS_EVERY: Time = Time::from_secs(1);

/// A lasting wait is logged again after this time, so that any part of a log shows it.
pub(super) const REPEAT_WAIT_AFTER: Time = Time::from_secs(10);
