//! For how long the clock of a hub's node has not stepped. Edges need that to date their writes.

use crate::base::Base;
use crate::mesh::Time;

/// The readings of other nodes move the clock by fewer nanoseconds.
const JITTER: u64 = 100_000_000;

/// A steady period begins at a multiple of these nanoseconds. So edges find the same beginning,
/// although they get its age in milliseconds. They date the writes of a downtime from there.
pub(super) const GRID: u64 = 16_000_000;

/// Invariant: the values that the node has restored have stamps from before `since`.
#[derive(Debug, Default)]
pub(super) struct Steady {
    /// The clock at the monotonic time zero.
    start: u64,
    since: Time,
}

impl Steady {
    pub(super) fn watch(&mut self, base: &Base, now: Time) {
        let start = base.kept().clock_start();
        if start.abs_diff(self.start) > JITTER || base.disk.is_restoring() {
            let stamp = start.saturating_add(now.as_nanos() as u64);
            self.since = now + Time::from_nanos(GRID - stamp % GRID);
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
