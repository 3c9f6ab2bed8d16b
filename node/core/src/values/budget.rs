//! Divides long work into steps, between which the node serves its clients.

use super::timers::{LONGEST_STEP, STEP_PAUSE};
use crate::mesh::Time;

/// Long work on last values pauses after about this many topics, so that the node can serve its
/// clients. Such a step takes a few milliseconds.
pub(super) const STEP_TOPICS: usize = 2048;

/// Divides long work into steps of limited size, so that the node can serve clients in between. All
/// calls with the same `now` belong to one step. A full step is followed by a pause, or a reader at
/// this node could fetch page after page and block other clients.
///
/// Invariant: a budget that has refused work has a deadline, at which the work continues.
#[derive(Debug, Default)]
pub(super) struct Budget {
    step: Time,
    spent: usize,
    resume_at: Option<Time>,
}

impl Budget {
    /// Whether the budget has room for more work now. If not, sets a deadline for resuming the
    /// work.
    pub(super) fn allows(&mut self, now: Time) -> bool {
        let has_ended_early = now != self.step && self.spent < STEP_TOPICS;
        if has_ended_early || now >= self.step + LONGEST_STEP {
            self.step = now;
            self.spent = 0;
        }
        if self.spent >= STEP_TOPICS {
            self.resume_at.get_or_insert(now + STEP_PAUSE);
        }
        self.spent < STEP_TOPICS
    }

    pub(super) fn spend(&mut self, topics: usize) {
        self.spent += topics;
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.resume_at
    }

    /// Whether the pause after a used-up budget is over, so that the caller must resume its work.
    pub(super) fn take_due(&mut self, now: Time) -> bool {
        let is_due = self.resume_at.take_if(|at| *at <= now).is_some();
        if is_due && now != self.step {
            self.step = now;
            self.spent = 0;
        }
        is_due
    }
}
