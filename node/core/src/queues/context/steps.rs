//! Divides work on many tasks into steps, between which the node serves its clients and peers.

use bytes::Bytes;

use super::line::Line;
use crate::mesh::Time;
use crate::queues::timers::STEP_EVERY;

/// A step of bulk work may process a limited number of tasks. Each queue that it visits counts as
/// this many extra tasks, because switching queues takes about that long.
const VISIT_TASKS: usize = 8;

/// Limits how many tasks the node processes in one step of bulk work, such as merging a backlog. A
/// step lasts from one call of `handle_timeout` to the next, and all inputs in between share that
/// limit.
///
/// **Invariant:** another step is scheduled while any queue has bulk work left.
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

    /// Begins a new step of bulk work, which resets the number of tasks that the node may still
    /// process.
    pub(in crate::queues) fn begin(&mut self, now: Time) {
        self.left = self.tasks;
        self.due = (!self.waiting.is_empty()).then_some(now + STEP_EVERY);
    }

    pub(in crate::queues) fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// How many tasks a queue may still process in the current step of bulk work. A few are always
    /// allowed, so that a small queue does not wait for a large one.
    pub(in crate::queues) fn allowance(&self) -> usize {
        self.left.max(VISIT_TASKS.min(self.tasks))
    }

    pub(in crate::queues) fn spend(&mut self, tasks: usize) {
        self.left = self.left.saturating_sub(tasks);
    }

    pub(in crate::queues) fn spend_visit(&mut self) {
        self.spend(VISIT_TASKS);
    }

    /// Schedules another step of bulk work, unless one is already scheduled.
    pub(in crate::queues) fn ask(&mut self, now: Time) {
        self.due.get_or_insert(now + STEP_EVERY);
    }

    /// Schedules a queue to continue its unfinished bulk work in a later step.
    pub(in crate::queues) fn defer(&mut self, queue: &Bytes, now: Time) {
        self.waiting.push(queue);
        self.ask(now);
    }

    /// Takes the next queue that waits to continue its bulk work. Returns `None` if none waits, or
    /// the current step may process no more tasks.
    pub(in crate::queues) fn next_queue(&mut self) -> Option<Bytes> {
        if self.is_spent() {
            return None;
        }
        let queue = self.waiting.pop()?;
        self.spend_visit();
        Some(queue)
    }
}
