//! How far the members have forgotten finished ids, so that a node can tell whether its disk is
//! stale.
//!
//! This is measured in the running time of the mesh: a clock that advances while a member runs, and
//! of which each node adopts the highest reading. The wall clock has no part in it.

use crate::disk::millis;
use crate::mesh::Time;

/// A mesh at its limit of ids forgets them early. After a shorter absence than this, a disk brings
/// back so few that it stays in use.
const RESTART: Time = Time::from_secs(120);

/// Members learn of changes at most this often.
const NEWS_EVERY: Time = Time::from_secs(10);

/// The clock and the horizon, which nodes without a disk keep, too.
///
/// Invariant: neither goes back, and the announced horizon is never ahead of the real one.
#[derive(Debug, Default)]
pub(super) struct Horizon {
    /// A reading of the clock, and when it was taken. There is none before a disk is known.
    clock: Option<(u64, Time)>,
    /// Ids that were finished up to this time may be forgotten.
    forgotten_ms: u64,
    /// The horizon that the members know, and when they may get the next one.
    announced_ms: u64,
    announce_at: Time,
}

impl Horizon {
    /// The clock and the horizon.
    pub(super) fn times(&self, now: Time) -> (u64, u64) {
        let (reading, at) = self.clock.unwrap_or((0, now));
        let clock = reading.saturating_add(millis(now.saturating_sub(at)));
        (clock, self.forgotten_ms)
    }

    /// Takes over the times of a disk or a member, as far as they are later.
    pub(super) fn adopt(&mut self, clock_ms: u64, forgotten_ms: u64, now: Time) {
        self.clock = Some((self.times(now).0.max(clock_ms), now));
        self.forgotten_ms = self.forgotten_ms.max(forgotten_ms);
        self.announced_ms = self.announced_ms.max(forgotten_ms);
    }

    /// This node has forgotten ids of this age.
    pub(super) fn note_forgotten(&mut self, age: Time, now: Time) {
        let finished_at = self.times(now).0.saturating_sub(millis(age));
        self.forgotten_ms = self.forgotten_ms.max(finished_at);
    }

    /// Whether the members must get a new status now.
    pub(super) fn take_news(&mut self, now: Time) -> bool {
        let is_due = self.forgotten_ms > self.announced_ms && now >= self.announce_at;
        if is_due {
            (self.announced_ms, self.announce_at) = (self.forgotten_ms, now + NEWS_EVERY);
        }
        is_due
    }

    /// Whether ids are forgotten that were finished after a disk was last written.
    pub(super) fn has_passed(&self, written_ms: u64, now: Time) -> bool {
        let away_ms = self.times(now).0.saturating_sub(written_ms);
        self.forgotten_ms > written_ms && away_ms > millis(RESTART)
    }
}
