//! Decides when a relayed link returns to the direct route.

use crate::mesh::Time;

/// For how long the direct route must answer every attempt. This time doubles whenever the route
/// fails again soon, because each failure stalls the link.
const SHORTEST: Time = Time::from_secs(4);
const LONGEST: Time = Time::from_secs(64);

/// A direct route that has worked for this long starts again with the shortest time.
const STEADY_AFTER: Time = Time::from_secs(120);

/// Invariant: a probation passes only after its whole length without a failure.
#[derive(Debug, Default)]
pub(super) struct Probation {
    length: Time,
    answers_since: Option<Time>,
    ended_at: Option<Time>,
}

impl Probation {
    /// The link has moved to a relay.
    pub(super) fn begin(&mut self, now: Time) {
        self.answers_since = None;
        self.length = match self.ended_at {
            Some(at) if now < at + STEADY_AFTER => LONGEST.min(2 * self.length),
            _ => SHORTEST,
        };
    }

    /// The link is direct again.
    pub(super) fn end(&mut self, now: Time) {
        self.ended_at = Some(now);
    }

    /// The direct route has answered. Returns whether the link should take it.
    pub(super) fn note_answer(&mut self, now: Time) -> bool {
        now >= *self.answers_since.get_or_insert(now) + self.length
    }

    pub(super) fn note_failure(&mut self) {
        self.answers_since = None;
    }
}
