//! What the outcomes of its tasks say about a worker.

use crate::mesh::Time;
use crate::queues::timers::BROKEN_WORKER_REPORTED_FOR;

/// A worker is broken when others have done this many of the tasks that it has failed in a row.
/// With fewer, tasks that fail by chance would often look the same.
const MIN_DONE_ELSEWHERE: u32 = 5;

/// The record of one worker at one owner.
///
/// **Invariant:** only the successes of others make it broken, so bad tasks never do. One success
/// of its own clears it.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queues::owner::queue) struct Record {
    registered_at: Time,
    has_done: bool,
    /// Its failures since its last success.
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

    /// Whether nothing speaks against it, although tasks have failed since this time. A worker that
    /// crashes with every task is always new.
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

    /// Another worker has done a task that this one had. It first failed at this time.
    pub(super) fn note_done_elsewhere(&mut self, failed_at: Time) {
        if let Some(failing) = self.failing.as_mut().filter(|it| it.since <= failed_at) {
            failing.done_elsewhere = failing.done_elsewhere.saturating_add(1);
        }
    }

    /// Its failures so far were not its own fault.
    pub(super) fn excuse(&mut self, now: Time) {
        if let Some(failing) = &mut self.failing {
            (failing.since, failing.done_elsewhere) = (now, 0);
        }
    }
}
