//! Judges from the outcomes of its tasks whether a worker is broken.

use crate::mesh::Time;
use crate::queues::timers::BROKEN_WORKER_REPORTED_FOR;

/// A worker counts as broken when other workers have done this many of the tasks that it has failed
/// since its last success. With a lower number, random failures would often make a healthy worker
/// look broken.
const MIN_DONE_ELSEWHERE: u32 = 5;

/// The successes and failures of one worker, as one owner has seen them.
///
/// **Invariant:** a worker only counts as broken if other workers succeed with the tasks that it
/// has failed, so bad tasks never make it broken. One success clears its record.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queues::owner::queue) struct Record {
    registered_at: Time,
    has_done: bool,
    /// The worker's failures since its last success.
    failing: Option<Failing>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Failing {
    since: Time,
    last_at: Time,
    done_elsewhere: u32,
}

impl Record {
    pub(in crate::queues::owner::queue) fn new(now: Time) -> Self {
        Self {
            registered_at: now,
            ..Self::default()
        }
    }

    pub(in crate::queues::owner::queue) fn is_broken(&self) -> bool {
        self.failing
            .is_some_and(|it| it.done_elsewhere >= MIN_DONE_ELSEWHERE)
    }

    /// Whether the worker seems healthy. It must have no failure since its last success. It must
    /// also have done a task, or have registered by `since`, when tasks began to fail. A newer
    /// worker may be one that crashes and restarts with every task.
    pub(in crate::queues::owner::queue) fn is_trusted(&self, since: Time) -> bool {
        !self.is_failing() && (self.has_done || self.registered_at <= since)
    }

    pub(in crate::queues::owner::queue) fn is_reported(&self, now: Time) -> bool {
        let is_recent = |it: Failing| now < it.last_at + BROKEN_WORKER_REPORTED_FOR;
        self.is_broken() && self.failing.is_some_and(is_recent)
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    pub(super) fn note_done(&mut self) {
        self.has_done = true;
        self.failing = None;
    }

    pub(super) fn note_failure(&mut self, now: Time) {
        let first = Failing {
            since: now,
            ..Failing::default()
        };
        self.failing.get_or_insert(first).last_at = now;
    }

    /// Counts a task that this worker has failed and another worker has then done, as evidence that
    /// this worker is broken. Ignores a task whose first failure (`failed_at`) was before this
    /// worker's current run of failures.
    pub(super) fn note_done_elsewhere(&mut self, failed_at: Time) {
        if let Some(failing) = self.failing.as_mut().filter(|it| it.since <= failed_at) {
            failing.done_elsewhere = failing.done_elsewhere.saturating_add(1);
        }
    }

    /// Discards the evidence that this worker is broken, because its failures so far were part of a
    /// general outage of the queue's workers.
    pub(super) fn excuse(&mut self, now: Time) {
        if let Some(failing) = &mut self.failing {
            failing.since = now;
            failing.done_elsewhere = 0;
        }
    }
}
