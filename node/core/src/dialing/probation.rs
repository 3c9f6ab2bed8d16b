//! Decides when a relayed link returns to the direct route.

use super::timers::{MAX_PROBATION, MIN_PROBATION, PROBATION_RESET_AFTER};
use crate::mesh::Time;

/// The time for which the direct route must answer before a relayed link returns to it.
///
/// Invariant: a probation passes only after its whole length without a failure.
#[derive(Debug, Default)]
pub(super) struct Probation {
    length: Time,
    answers_since: Option<Time>,
    ended_at: Option<Time>,
}

impl Probation {
    /// Starts the probation of the direct route, because the link has moved to a relay. The
    /// probation doubles if the last one has ended only recently.
    pub(super) fn begin(&mut self, now: Time) {
        self.answers_since = None;
        self.length = match self.ended_at {
            Some(at) if now < at + PROBATION_RESET_AFTER => MAX_PROBATION.min(2 * self.length),
            _ => MIN_PROBATION,
        };
    }

    /// The link is direct again.
    pub(super) fn end(&mut self, now: Time) {
        self.ended_at = Some(now);
    }

    /// The direct route has answered. Returns whether the link should return to that route.
    pub(super) fn note_answer(&mut self, now: Time) -> bool {
        now >= *self.answers_since.get_or_insert(now) + self.length
    }

    pub(super) fn note_failure(&mut self) {
        self.answers_since = None;
    }
}
