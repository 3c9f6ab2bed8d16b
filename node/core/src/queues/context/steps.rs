//! Divides work on many tasks into steps, between which the node serves its clients and peers.

use bytes::Bytes;

use super::line::Line;
use crate::mesh::Time;
use crate::queues::timers::STEP_EVERY;

/// The fixed cost of each queue in a step, counted in tasks: switching queues takes about that
/// long.
const VISIT_TASKS: usize = 8;

/// Limits the number of tasks that the node processes in one step. A step lasts from one call of
/// `handle_timeout` to the next, and all inputs in between share its allowance.
///
/// **Invariant:** another step is scheduled while any queue has work left.
#[derive(Debug)]
pub(in crate::queues) struct Steps {
    tasks: usize,
    left: usize,
    due: Option<Time>,
    waiting: Line,
}

impl Steps {
    pub(super) fn new(tasks: usize) -> Self {
        Self {
            tasks,
            left: tasks,
            due: None,
            waiting: Line::default(),
        }
    }

    pub(in crate::queues) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Begins a step with a full allowance.
    pub(in crate::queues) fn begin(&mut self, now: Time) {
        self.left = self.tasks;
        self.due = (!self.waiting.is_empty()).then_some(now + STEP_EVERY);
    }

    pub(in crate::queues) fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// On how many tasks a queue may work now. A few are always allowed, so that a small queue does
    /// not wait for a large one.
    pub(in crate::queues) fn allowance(&self) -> usize {
        self.left.max(VISIT_TASKS.min(self.tasks))
    }

    pub(in crate::queues) fn spend(&mut self, tasks: usize) {
        self.left = self.left.saturating_sub(tasks);
    }

    pub(in crate::queues) fn spend_visit(&mut self) {
        self.spend(VISIT_TASKS);
    }

    /// Schedules another step, because work is left.
    pub(in crate::queues) fn ask(&mut self, now: Time) {
        self.due.get_or_insert(now + STEP_EVERY);
    }

    /// An owned queue continues in a later step.
    pub(in crate::queues) fn defer(&mut self, queue: &Bytes, now: Time) {
        self.waiting.push(queue);
        self.ask(now);
    }

    /// The next queue to continue in this step.
    pub(in crate::queues) fn next_queue(&mut self) -> Option<Bytes> {
        if self.is_spent() {
            return None;
        }
        self.waiting.pop().inspect(|_| self.spend_visit())
    }
}
