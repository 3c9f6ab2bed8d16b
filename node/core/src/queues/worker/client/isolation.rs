//! Lets a task run alone if it is suspected of crashing workers. Such a *suspect* is a task that a
//! worker had when that worker crashed. If the next worker crashes with only this task, the task is
//! the cause.
//!
//! A queue's owner can only keep the tasks of that queue away from the worker. So the worker's node
//! holds a suspect back until the worker's tasks of all queues are done, and holds later tasks back
//! until the suspect is done.
//!
//! A worker may not finish a task until it gets others, so tasks are only held back for a limited
//! time. That time doubles with each redelivery of the suspect, until the suspect does run alone.
//! During a long wait, the tasks of other queues go to other workers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::in_flight::{InFlight, Tasks, mark_unwritten};
use crate::mesh::{ClientId, Instance, Time};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::queues::timers::{FIRST_ISOLATION_WAIT, MAX_ISOLATION_HOLD};
use crate::queues::worker::reports::{WorkerKey, send_failed};
use crate::wire::queues::{Carried, FailureKind, Standing, TaskId};

/// The tasks that are held back from a worker, so that a task suspected of crashing workers runs
/// alone.
///
/// **Invariant:** held tasks keep their order, and while there are any, new tasks are held, too.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The tasks that are held back from the worker, oldest first, each with the queue owner that
    /// sent it.
    held: VecDeque<(Carried, Instance)>,
    /// The running task that is suspected of crashing workers, and for how long other tasks may be
    /// held back so that it runs alone.
    suspect: Option<(TaskId, Time)>,
    /// If set, the only queue from which the worker takes tasks. It is the queue of a task that is
    /// suspected of crashing workers and must run alone. It is set once other tasks have waited too
    /// long for that task.
    only_queue: Option<Bytes>,
}

impl Isolation {
    /// Whether tasks are held back from the worker, or the worker is limited to one queue, so that
    /// a task suspected of crashing workers runs alone. Each tick must then check this worker.
    pub(super) fn is_active(&self) -> bool {
        !self.held.is_empty() || self.only_queue.is_some()
    }

    /// Whether the worker takes no tasks of `queue` now, because a task of another queue is
    /// suspected of crashing workers and must run alone.
    pub(super) fn excludes(&self, queue: &Bytes) -> bool {
        self.only_queue.as_ref().is_some_and(|it| it != queue)
    }

    /// Whether a new task must be held back from the worker. That is so if it or a running task is
    /// suspected of crashing workers and must run alone, or if earlier tasks are held back.
    pub(super) fn holds(&self, task: &Carried) -> bool {
        task.standing == Standing::Alone || self.suspect.is_some() || !self.held.is_empty()
    }

    /// Holds a task back from the worker. `was_assigned` tells that the same task was already
    /// assigned to this worker. Any held-back earlier delivery of the task is then dropped.
    pub(super) fn hold(&mut self, task: Carried, owner: Instance, was_assigned: bool) {
        if was_assigned {
            self.cancel(task.id);
        }
        self.held.push_back((task, owner));
    }

    /// Drops the delivery of a task that is being held back from the worker.
    pub(super) fn cancel(&mut self, id: TaskId) {
        self.held.retain(|(it, _)| it.id != id);
    }

    /// Marks the tasks that are held back from the worker as redelivered, if `is_in_doubt` returns
    /// true for the queue owner that sent them.
    pub(super) fn mark_redelivered(
        &mut self,
        tasks: &mut Tasks,
        is_in_doubt: impl Fn(Instance) -> bool,
    ) {
        for (task, _) in self
            .held
            .iter_mut()
            .filter(|(_, owner)| is_in_doubt(*owner))
        {
            mark_unwritten(tasks, task);
        }
    }

    /// Takes the next task that is held back from the worker, unless it must still wait so that a
    /// task suspected of crashing workers runs alone. A running task that has timed out makes no
    /// task wait.
    pub(super) fn take_held(
        &mut self,
        context: &Context,
        tasks: &mut Tasks,
    ) -> Option<(Carried, Instance)> {
        let now = context.now;
        let is_running = |task: &InFlight, wait: Time| {
            let late_at = task.late_at(context.rule(&task.queue).time);
            task.deliveries > 0 && now < late_at.min(task.given_at + wait)
        };
        self.suspect.take_if(|(id, wait)| {
            let suspect = tasks.get(id);
            !suspect.is_some_and(|it| is_running(it, *wait))
        });

        let (next, _) = self.held.front()?;
        let held_at = tasks.get(&next.id).map_or(now, |it| it.given_at);
        let is_alone = next.standing == Standing::Alone;
        let own_wait = is_alone.then(|| FIRST_ISOLATION_WAIT * (1 << next.attempt.mark().min(20)));
        let wait = own_wait
            .max(self.suspect.map(|(_, wait)| wait))
            .unwrap_or_default();
        let mut others = tasks.iter().filter(|(id, _)| **id != next.id);
        let has_suspect = self.suspect.is_some();
        if now < held_at + wait && (has_suspect || others.any(|(_, task)| is_running(task, wait))) {
            return None;
        }

        if let Some(wait) = own_wait {
            self.suspect = Some((next.id, wait));
        }
        if let Some(in_flight) = tasks.get_mut(&next.id) {
            in_flight.is_held = false;
            in_flight.timeout_started_at = now;
            in_flight.given_at = now;
            in_flight.deliveries += 1;
        }
        self.held.pop_front()
    }

    /// Limits how long tasks wait behind a suspect: a task that must run alone because it may crash
    /// workers. Tasks that have waited too long go back to their queues' owners. The worker is then
    /// restricted to the suspect's queue until the suspect has ended. Returns whether that
    /// restriction has changed.
    pub(super) fn limit_waiting(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
    ) -> bool {
        let (cause, only_queue) = self.long_wait(tasks, context.now).unzip();
        if self.only_queue == only_queue {
            return false;
        }
        self.only_queue = only_queue;
        if self.only_queue.is_some() {
            self.return_held(context, client, tasks, |id, _| Some(id) != cause);
        }
        true
    }

    /// Returns tasks that this node holds back from the worker to their queues' owners, as
    /// undelivered. `is_selected` selects the tasks by id and queue.
    pub(super) fn return_held(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
        is_selected: impl Fn(TaskId, &Bytes) -> bool,
    ) {
        let mut returned: BTreeMap<Bytes, Vec<TaskId>> = BTreeMap::new();
        self.held.retain(|(task, _)| {
            let in_flight = tasks.get_mut(&task.id);
            let Some(in_flight) = in_flight.filter(|it| is_selected(task.id, &it.queue)) else {
                return true;
            };
            in_flight.is_held = false;
            // Return the task to its queue's owner, unless the worker is still running an earlier
            // delivery of the task. In that case, the worker will report the outcome.
            if in_flight.deliveries == 0 {
                let ids = returned.entry(in_flight.queue.clone()).or_default();
                ids.push(task.id);
                tasks.remove(&task.id);
            }
            false
        });
        for (queue, tasks) in returned {
            let key = WorkerKey::new(context.owner_of(&queue), queue, client);
            send_failed(context, key, tasks, Failure::new(FailureKind::Unseen, ""));
        }
    }

    /// The id and queue of the task that must run alone because it may crash workers. `None` unless
    /// other tasks have been held back too long for it.
    fn long_wait(&self, tasks: &Tasks, now: Time) -> Option<(TaskId, Bytes)> {
        let cause = self.cause()?;
        let first = self
            .held
            .iter()
            .map(|(task, _)| task.id)
            .find(|id| *id != cause)
            .and_then(|id| tasks.get(&id));
        let is_long = first.is_some_and(|it| now > it.given_at + MAX_ISOLATION_HOLD);
        let queue = &tasks.get(&cause)?.queue;
        (is_long || self.only_queue.as_ref() == Some(queue)).then(|| (cause, queue.clone()))
    }

    /// The task for which others are held back, because it is suspected of crashing workers. It is
    /// either running, or waits to run alone.
    fn cause(&self) -> Option<TaskId> {
        let next = self.held.front().map(|(task, _)| task.id);
        self.suspect.map(|(id, _)| id).or(next)
    }
}
