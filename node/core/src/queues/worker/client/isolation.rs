//! A *suspect* is a task that a worker had when it crashed. The next worker gets it alone, so that
//! another crash shows that this task is the cause.
//!
//! An owner can only isolate a task within one queue. So the worker's node holds a suspect back
//! until the worker's tasks of all queues are done, and holds later tasks back until the suspect is
//! done.
//!
//! A worker may keep a task until it gets others, so tasks are only held back briefly. The wait
//! doubles with each redelivery of the suspect, until it is long enough to find the guilty task.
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
    /// The held-back tasks in order, each with the owner that gave it.
    held: VecDeque<(Carried, Instance)>,
    /// The suspect task that the worker is running, and for how long it may hold other tasks back.
    suspect: Option<(TaskId, Time)>,
    /// Set when a suspect task has held other tasks back for too long. The worker then takes only
    /// tasks of this queue, which is the suspect's.
    only: Option<Bytes>,
}

impl Isolation {
    /// Whether tasks are held back or queues are excluded, so that each tick must check this
    /// worker.
    pub(super) fn is_active(&self) -> bool {
        !self.held.is_empty() || self.only.is_some()
    }

    /// Whether the worker takes no tasks of a queue because a suspect task of another queue must
    /// run alone.
    pub(super) fn excludes(&self, queue: &Bytes) -> bool {
        self.only.as_ref().is_some_and(|it| it != queue)
    }

    /// Whether a new task must be held back until [`Isolation::take_held`] returns it.
    pub(super) fn holds(&self, task: &Carried) -> bool {
        task.standing == Standing::Alone || self.suspect.is_some() || !self.held.is_empty()
    }

    /// Holds a task back from the worker. If the worker `had` it, this replaces an earlier delivery
    /// that is still held.
    pub(super) fn hold(&mut self, task: Carried, owner: Instance, had: bool) {
        if had {
            self.cancel(task.id);
        }
        self.held.push_back((task, owner));
    }

    /// Drops the delivery of a task that is being held back from the worker.
    pub(super) fn cancel(&mut self, id: TaskId) {
        self.held.retain(|(it, _)| it.id != id);
    }

    /// Marks the held-back tasks as redelivered, if `is_in_doubt` holds for the owner that gave
    /// them.
    pub(super) fn mark(&mut self, tasks: &mut Tasks, is_in_doubt: impl Fn(Instance) -> bool) {
        for (task, _) in self.held.iter_mut().filter(|it| is_in_doubt(it.1)) {
            mark_unwritten(tasks, task);
        }
    }

    /// Takes the next held-back task, if the worker may get it now. Held-back tasks do not wait for
    /// a running task that has timed out.
    pub(super) fn take_held(
        &mut self,
        context: &Context,
        tasks: &mut Tasks,
    ) -> Option<(Carried, Instance)> {
        let now = context.now;
        let is_running = |it: &InFlight, wait: Time| {
            let late_at = it.late_at(context.rule(&it.queue).time);
            it.times > 0 && now < late_at.min(it.given_at + wait)
        };
        self.suspect.take_if(|(id, wait)| {
            let suspect = tasks.get(id);
            !suspect.is_some_and(|it| is_running(it, *wait))
        });
        let (next, _) = self.held.front()?;
        let held_at = tasks.get(&next.id).map_or(now, |it| it.given_at);
        let is_alone = next.standing == Standing::Alone;
        let own = is_alone.then(|| FIRST_ISOLATION_WAIT * (1 << next.attempt.mark().min(20)));
        let wait = own.max(self.suspect.map(|it| it.1));
        let wait = wait.unwrap_or_default();
        let mut others = tasks.iter().filter(|(id, _)| **id != next.id);
        let has_suspect = self.suspect.is_some();
        if now < held_at + wait && (has_suspect || others.any(|it| is_running(it.1, wait))) {
            return None;
        }
        self.suspect = own.map(|wait| (next.id, wait)).or(self.suspect);
        if let Some(in_flight) = tasks.get_mut(&next.id) {
            (in_flight.is_held, in_flight.at, in_flight.given_at) = (false, now, now);
            in_flight.times += 1;
        }
        self.held.pop_front()
    }

    /// If a suspect task has held other tasks back for too long, returns them to their owners, and
    /// excludes other queues until the suspect has ended. Returns whether the excluded queues have
    /// changed.
    pub(super) fn review(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
    ) -> bool {
        let (cause, only) = self.long_wait(tasks, context.now).unzip();
        if self.only == only {
            return false;
        }
        self.only = only;
        if self.only.is_some() {
            self.return_held(context, client, tasks, |id, _| Some(id) != cause);
        }
        true
    }

    /// Returns held-back tasks to their owners as undelivered, if `is_meant` holds for their id and
    /// queue.
    pub(super) fn return_held(
        &mut self,
        context: &mut Context,
        client: ClientId,
        tasks: &mut Tasks,
        is_meant: impl Fn(TaskId, &Bytes) -> bool,
    ) {
        let mut returned: BTreeMap<Bytes, Vec<TaskId>> = BTreeMap::new();
        self.held.retain(|(task, _)| {
            let in_flight = tasks.get_mut(&task.id);
            let Some(in_flight) = in_flight.filter(|it| is_meant(task.id, &it.queue)) else {
                return true;
            };
            in_flight.is_held = false;
            // Return the task to its owner only if the worker is not running an earlier delivery of
            // it.
            if in_flight.times == 0 {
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

    /// The suspect task and its queue, if other tasks have waited too long for it.
    fn long_wait(&self, tasks: &Tasks, now: Time) -> Option<(TaskId, Bytes)> {
        let cause = self.cause()?;
        let mut held = self.held.iter().map(|(task, _)| task.id);
        let first = held.find(|id| *id != cause);
        let first = first.and_then(|id| tasks.get(&id));
        let is_long = first.is_some_and(|it| now > it.given_at + MAX_ISOLATION_HOLD);
        let queue = &tasks.get(&cause)?.queue;
        (is_long || self.only.as_ref() == Some(queue)).then(|| (cause, queue.clone()))
    }

    /// The suspect task that the worker is running, or that waits to run alone.
    fn cause(&self) -> Option<TaskId> {
        let next = self.held.front().map(|(task, _)| task.id);
        self.suspect.map(|(id, _)| id).or(next)
    }
}
