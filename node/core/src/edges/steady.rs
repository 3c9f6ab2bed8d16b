//! Tracks when the clock of a hub's node last jumped. Edges stamp their writes by that clock, so
//! they must measure it again after a jump.

use super::timers::{CLOCK_JITTER_NANOS, ERA_GRID_NANOS};
use crate::base::Base;
use crate::mesh::Time;

/// Tracks since when the clock of a hub's node has run without a jump.
///
/// Invariant: restoring the disk counts as a jump. So all values from the disk have stamps from
/// before `since`.
#[derive(Debug, Default)]
pub(super) struct Steady {
    /// The hub's clock minus this node's monotonic time at the last check, in nanoseconds. A large
    /// change reveals a jump.
    start: u64,
    since: Time,
}

impl Steady {
    pub(super) fn detect_jump(&mut self, base: &Base, now: Time) {
        let start = base.values().clock_start().get();
        if start.abs_diff(self.start) > CLOCK_JITTER_NANOS || base.disk.is_restoring() {
            let stamp = start.saturating_add(now.as_nanos() as u64);
            self.since = now + Time::from_nanos(ERA_GRID_NANOS - stamp % ERA_GRID_NANOS);
        }
        self.start = start;
    }

    pub(super) fn since(&self) -> Time {
        self.since
    }

    pub(super) fn millis(&self, now: Time) -> u64 {
        now.saturating_sub(self.since).as_millis() as u64
    }
}
