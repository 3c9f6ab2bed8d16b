//! Decides when a relayed link returns to the direct route.

use super::timers::{MAX_PROBATION, MIN_PROBATION, PROBATION_RESET_AFTER};
use crate::mesh::Time;

/// The trial period in which the direct route to a peer must work before a relayed link switches
/// back to that route.
///
/// Invariant: any failed direct connection restarts the period.
#[derive(Debug, Default)]
pub(super) struct Probation {
    length: Time,
    answers_since: Option<Time>,
    ended_at: Option<Time>,
}

impl Probation {
    /// Starts the trial period in which the direct route must work before a newly relayed link
    /// switches back to it. The period doubles if the link last switched back only recently.
    pub(super) fn begin(&mut self, now: Time) {
        self.answers_since = None;
        self.length = match self.ended_at {
            Some(at) if now < at + PROBATION_RESET_AFTER => MAX_PROBATION.min(2 * self.length),
            _ => MIN_PROBATION,
        };
    }

    /// Records when the link has switched back to the direct route, so that another failure soon
    /// afterwards doubles the next probation.
    pub(super) fn end(&mut self, now: Time) {
        self.ended_at = Some(now);
    }

    /// Notes that a test connection has reached the peer directly. Returns whether the direct route
    /// has now worked for long enough that the relayed link should switch back to it.
    pub(super) fn note_answer(&mut self, now: Time) -> bool {
        let since = *self.answers_since.get_or_insert(now);
        now >= since + self.length
    }

    pub(super) fn note_failure(&mut self) {
        self.answers_since = None;
    }
}
