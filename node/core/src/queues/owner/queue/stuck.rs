//! Finds the tasks that neither wait for a free worker nor come to an end: jobs that hang, tasks
//! that keep failing, and failing messages that hold up their topic in a sticky group.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::OwnedQueue;
use super::consumers::Consumers;
use super::worker_pool::Worker;
use crate::mesh::{Awake, Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{State, Task, topic_of};
use crate::queues::timers::ABORT_TIME;
use crate::wire::queues::TaskId;

/// A search examines up to this many tasks in flight, and as many tasks that await a retry.
const MAX_SEARCHED: usize = 1000;

/// A task counts as failing after this many failures. Fewer can be chance.
const MIN_FAILURES: u8 = 3;

/// The task that has been the oldest of its worker for the longest time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongestJob {
    /// The id of the task.
    pub id: TaskId,
    /// The worker.
    pub worker: WorkerId,
    /// For how long the task has been its oldest.
    pub age: Time,
    /// Whether that exceeds what the queue's rule leads one to expect.
    pub is_overdue: bool,
}

/// A failing message of a sticky group, for which the later ones of its topic wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedTopic {
    /// The id of the failing message.
    pub id: TaskId,
    /// Its topic.
    pub topic: Bytes,
    /// The reason of its last failure, if this owner knows it.
    pub reason: Bytes,
    /// For how long the topic's next message has waited since the first failure.
    pub age: Time,
    /// Whether that exceeds the queue's `warn-after`.
    pub is_overdue: bool,
}

/// A task that has failed several times, and is still to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingTask {
    /// Its id.
    pub id: TaskId,
    /// The reason of its last failure, if this owner knows it.
    pub reason: Bytes,
    /// The time since its first failure at this owner.
    pub age: Time,
    /// Whether that exceeds the queue's `warn-after`.
    pub is_overdue: bool,
}

/// For each busy worker, its oldest task, and since when that has been the oldest. A task that
/// only waits in line at a worker with a high credit thus has no age.
#[derive(Debug, Default)]
pub(super) struct OldestJobs(BTreeMap<WorkerId, (TaskId, Awake)>);

impl OldestJobs {
    /// Updates the oldest task of each worker. Runs whenever the queue is checked.
    pub(super) fn review(&mut self, consumers: &Consumers, now: Awake) {
        self.0.retain(|worker, (id, _)| consumers.has(worker, *id));
        for worker in consumers.ids() {
            if !self.0.contains_key(&worker)
                && let Some(id) = consumers.oldest_task(&worker)
            {
                self.0.insert(worker, (id, now));
            }
        }
    }
}

impl OwnedQueue {
    /// The job that has run longest among each worker's oldest, and whether it is overdue.
    pub(in crate::queues::owner) fn longest_job(&self, context: &Context) -> Option<LongestJob> {
        // A task that has timed out counts only while its worker shows no sign of life, or can get
        // no other task because of it.
        let is_stuck = |id: WorkerId, worker: &Worker| {
            let is_occupied = !worker.has_credit() || worker.is_for_suspects();
            worker.is_late() || is_occupied && worker.is_hung(id, self.store())
        };
        let is_running = |worker: &WorkerId, id| match self.store().state(id) {
            Some(State::Given(Some(by), _)) if by == *worker => true,
            _ => self
                .workers()
                .get(worker)
                .is_some_and(|it| is_stuck(*worker, it)),
        };
        let (worker, (id, since)) = self
            .oldest_jobs
            .0
            .iter()
            .filter(|(worker, (id, _))| is_running(worker, *id))
            .min_by_key(|(_, (_, since))| *since)?;

        let rule = context.rule(self.name());
        let age = context.awake_time().since(*since);
        let permitted = match rule.jobs.time_limit {
            // The limit counts from the first report, which is due within `time`.
            Some(limit) => limit + rule.warn_after().min(rule.time.min(limit) + ABORT_TIME),
            None => rule.warn_after(),
        };
        Some(LongestJob {
            id: *id,
            worker: *worker,
            age,
            is_overdue: age > permitted.max(rule.time),
        })
    }

    fn tasks_that_may_fail(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        let store = self.store();
        let in_flight = store
            .in_flight()
            .take(MAX_SEARCHED)
            .filter_map(|id| Some((id, store.get(id)?)));
        store.postponed().take(MAX_SEARCHED).chain(in_flight)
    }

    /// The task that has been failing for the longest time.
    pub(in crate::queues::owner) fn failing_task(&self, context: &Context) -> Option<FailingTask> {
        let (since, id, task) = self
            .tasks_that_may_fail()
            .filter_map(|(id, task)| {
                if task.attempt.failures() < MIN_FAILURES {
                    return None;
                }
                Some((first_failure(task)?, id, task))
            })
            .min_by_key(|(since, ..)| *since)?;
        let age = context.now.saturating_sub(since);
        Some(FailingTask {
            id,
            reason: task.reason(),
            age,
            is_overdue: age > context.rule(self.name()).warn_after(),
        })
    }

    /// The topic that has waited longest behind a failing message.
    pub(in crate::queues::owner) fn blocked_topic(
        &self,
        context: &Context,
    ) -> Option<BlockedTopic> {
        let store = self.store();
        let topics = store.topics()?;
        let waits = self.tasks_that_may_fail().filter_map(|(id, task)| {
            let failed_for = context.now.saturating_sub(first_failure(task)?);
            let next = store.task_at(topics.next_behind(task)?)?;
            let waited = next.waited(context.now);
            Some((failed_for.min(waited), id, task))
        });

        let (age, id, task) = waits.max_by_key(|(age, ..)| *age)?;
        Some(BlockedTopic {
            id,
            topic: Bytes::copy_from_slice(topic_of(&task.body)),
            reason: task.reason(),
            age,
            is_overdue: age > context.rule(self.name()).warn_after(),
        })
    }
}

/// When the task first failed. `None` if its history names no worker, because then only a former
/// owner knows.
fn first_failure(task: &Task) -> Option<Time> {
    if task.tried_by().is_empty() {
        return None;
    }
    task.tried.as_ref().map(|it| it.since)
}
