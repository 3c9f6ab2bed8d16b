//! Detects that a queue has had failures and no success for a long time, so that operators can be
//! warned. A single task that keeps failing is enough, whereas `outage.rs` needs many failed tasks.

use std::collections::VecDeque;

use crate::mesh::Time;
use crate::queues::FailingTasks;
use crate::queues::copy::{State, Store, Task};
use crate::wire::queues::TaskId;

/// How many of a queue's most recently failed tasks are remembered. The queue counts as failing
/// only while one of them is still to be done.
const MAX_TASKS: usize = 8;

/// A task that arrives from another copy makes its queue count as failing only if it has failed at
/// least this often. Fewer failures can be chance, and a retried dead letter starts with one.
const MIN_INHERITED_FAILURES: u8 = 3;

/// Measures for how long the tasks of a queue have failed without any success, for a warning to
/// operators.
///
/// **Invariant:** the queue counts as failing only while one of the failed `tasks` is still to be
/// done.
#[derive(Debug, Default)]
pub(super) struct Failing {
    /// The tasks that have failed most recently, latest first.
    tasks: VecDeque<TaskId>,
    failed_at: Time,
    /// The time between the first and the latest failure since a task was last done. It includes
    /// failures at former owners, so it can exceed the age of this process.
    span: Time,
    done_at: Option<Time>,
}

impl Failing {
    pub(super) fn note_done(&mut self, now: Time) {
        self.tasks.clear();
        self.done_at = Some(now);
    }

    /// Notes that task `id` has failed, which begins or extends the time for which the queue has
    /// only had failures. `store` must already show whether the task has become a dead letter.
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

    /// Counts the earlier failures of a task from another owner or a disk towards the warning that
    /// the queue's tasks keep failing. Without this, a restart would hide the warning until the
    /// task's next attempt, which can be an hour away.
    pub(super) fn count_earlier_failures(&mut self, store: &Store, id: TaskId, now: Time) {
        let task = open(store, id).filter(|it| it.attempt.failures() >= MIN_INHERITED_FAILURES);
        if let Some(task) = task {
            self.note_failure(store, id, now);
            let since_done = self.done_at.map_or(Time::MAX, |at| now.saturating_sub(at));
            self.span = self.span.max(task.age(now).min(since_done));
        }
    }

    /// Returns for how long and why the queue's tasks have failed without any success, if that has
    /// lasted for at least `limit`. The first and the latest failure must be at least `limit / 2`
    /// apart, so that a single failure followed by a long delay or a long job does not count.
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
