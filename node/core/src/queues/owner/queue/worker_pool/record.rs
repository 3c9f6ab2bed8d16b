//! Judges from the outcomes of its tasks whether a worker is broken.

use crate::mesh::Time;
use crate::queues::timers::BROKEN_WORKER_REPORTED_FOR;

/// A worker is broken when others have done this many of the tasks that it has failed in a row.
/// With fewer, tasks that fail by chance would often look the same.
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

    /// Whether the worker seems healthy: it is not failing, and has done a task or was registered
    /// before the failures began at `since`. A newer worker may be one that crashes with every
    /// task.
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
        (self.has_done, self.failing) = (true, None);
    }

    pub(super) fn note_failure(&mut self, now: Time) {
        let first = Failing {
            since: now,
            ..Failing::default()
        };
        self.failing.get_or_insert(first).last_at = now;
    }

    /// Another worker has done a task that this worker had failed. `failed_at` is the task's first
    /// failure.
    pub(super) fn note_done_elsewhere(&mut self, failed_at: Time) {
        if let Some(failing) = self.failing.as_mut().filter(|it| it.since <= failed_at) {
            failing.done_elsewhere = failing.done_elsewhere.saturating_add(1);
        }
    }

    /// Stops counting the worker's failures so far against it, because an outage has caused them.
    pub(super) fn excuse(&mut self, now: Time) {
        if let Some(failing) = &mut self.failing {
            (failing.since, failing.done_elsewhere) = (now, 0);
        }
    }
}
