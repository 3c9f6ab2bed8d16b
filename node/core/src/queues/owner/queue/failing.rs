//! Notices a queue whose tasks only fail. An outage needs many failed tasks, but here a single task
//! is enough if it fails for a long time.

use std::collections::VecDeque;

use crate::mesh::Time;
use crate::queues::FailingTasks;
use crate::queues::copy::{State, Store, Task};
use crate::wire::queues::TaskId;

/// How many failed tasks are remembered.
const MAX_TASKS: usize = 8;

/// A task from another owner counts as failing only with this many failures. With fewer, it may be
/// a retried dead letter, or was unlucky.
const MIN_INHERITED_FAILURES: u8 = 3;

/// The failures since a task was last done.
///
/// **Invariant:** the failures only count while one of the remembered `tasks` is still to be done.
#[derive(Debug, Default)]
pub(super) struct Failing {
    /// The tasks that have failed most recently, latest first.
    tasks: VecDeque<TaskId>,
    failed_at: Time,
    /// The time from the first failure to the latest. It can exceed the age of this process.
    span: Time,
    done_at: Option<Time>,
}

impl Failing {
    pub(super) fn note_done(&mut self, now: Time) {
        self.tasks.clear();
        self.done_at = Some(now);
    }

    /// Notes a failure. The task must already have its new state.
    pub(super) fn note_failure(&mut self, store: &Store, id: TaskId, now: Time) {
        self.span = match self.latest(store) {
            Some(_) => self.span + now.saturating_sub(self.failed_at),
            None => Time::ZERO,
        };
        self.failed_at = now;
        self.tasks.retain(|it| *it != id);
        if open(store, id).is_some() {
            self.tasks.truncate(MAX_TASKS - 1);
            self.tasks.push_front(id);
        }
    }

    /// Adopts the failures of a task from another owner or a disk. Its next attempt can be an hour
    /// away, and a restart must not hide its failures until then.
    pub(super) fn inherit(&mut self, store: &Store, id: TaskId, now: Time) {
        let task = open(store, id).filter(|it| it.attempt.failures() >= MIN_INHERITED_FAILURES);
        if let Some(task) = task {
            self.note_failure(store, id, now);
            let since_done = self.done_at.map_or(Time::MAX, |at| now.saturating_sub(at));
            self.span = self.span.max(task.age(now).min(since_done));
        }
    }

    /// Describes the failures since the last success, if the first was at least `limit` ago. The
    /// first and the latest must be half of `limit` apart, so that a single failure followed by a
    /// long delay or a long job does not count.
    pub(super) fn beyond(&self, limit: Time, store: &Store, now: Time) -> Option<FailingTasks> {
        let time = self.span + now.saturating_sub(self.failed_at);
        let reason = self.latest(store)?.reason();
        (time >= limit && self.span >= limit / 2).then_some(FailingTasks { time, reason })
    }

    fn latest<'a>(&self, store: &'a Store) -> Option<&'a Task> {
        self.tasks.iter().find_map(|id| open(store, *id))
    }
}

fn open(store: &Store, id: TaskId) -> Option<&Task> {
    store.get(id).filter(|it| it.state() != State::Dead)
}
