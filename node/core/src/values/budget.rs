//! Divides long work into steps, between which the node serves its clients.

use super::timers::{LONGEST_STEP, STEP_PAUSE};
use crate::mesh::Time;

/// One step visits about this many topics, which takes a few milliseconds.
pub(super) const STEP_TOPICS: usize = 2048;

/// The work of the current step. All inputs with the same time belong to one step. A full step
/// lasts until its deadline, because a local reader asks for the next page without any pause.
///
/// Invariant: a budget that has refused work has a deadline, at which the work continues.
#[derive(Debug, Default)]
pub(super) struct Budget {
    step: Time,
    spent: usize,
    resume_at: Option<Time>,
}

impl Budget {
    /// Whether waiting work may be done now.
    pub(super) fn allows(&mut self, now: Time) -> bool {
        if now != self.step && self.spent < STEP_TOPICS || now >= self.step + LONGEST_STEP {
            (self.step, self.spent) = (now, 0);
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

    /// Whether refused work must continue now.
    pub(super) fn take_due(&mut self, now: Time) -> bool {
        let is_due = self.resume_at.take_if(|at| *at <= now).is_some();
        if is_due && now != self.step {
            (self.step, self.spent) = (now, 0);
        }
        is_due
    }
}
