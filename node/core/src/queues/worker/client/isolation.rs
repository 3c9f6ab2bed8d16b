//! Gives a suspect to a worker while that has no other task, so that a crash shows its guilt.
//!
//! An owner can only ensure this within one queue. So the worker's node holds a suspect back until
//! the tasks of all queues are done, and later tasks until the suspect is.
//!
//! A worker may keep a task until it gets others, so this wait is short. It doubles with each
//! worker that the suspect has lost, until it is long enough to find the guilty task. During a long
//! wait, the tasks of other queues go to other workers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::in_flight::{InFlight, Tasks, mark_unwritten};
use crate::mesh::{ClientId, Instance, Time};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::queues::timers::{FIRST_ISOLATION_WAIT, MAX_ISOLATION_HOLD};
use crate::queues::worker::reports::{WorkerKey, send_failed};
use crate::wire::queues::{Carried, FailureKind, Standing, TaskId, mark};

/// The tasks that wait because of a suspect.
///
/// **Invariant:** held tasks keep their order, and while there are any, it holds new ones, too.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// Each with the owner that gave it, in order.
    held: VecDeque<(Carried, Instance)>,
    /// The suspect that the worker has, and its wait.
    suspect: Option<(TaskId, Time)>,
    /// The queue of a suspect with a long wait. The worker takes no tasks of others.
    only: Option<Bytes>,
}

impl Isolation {
    /// Whether tasks are held or kept away, so that it must be checked as time passes.
    pub(super) fn is_active(&self) -> bool {
        !self.held.is_empty() || self.only.is_some()
    }

    /// Whether the worker takes no tasks of a queue because of a suspect.
    pub(super) fn excludes(&self, queue: &Bytes) -> bool {
        self.only.as_ref().is_some_and(|it| it != queue)
    }

    /// Whether a new task must wait for [`Isolation::take_held`].
    pub(super) fn holds(&self, task: &Carried) -> bool {
        task.standing == Standing::Alone || self.suspect.is_some() || !self.held.is_empty()
    }

    /// Holds a task. If the worker `had` it, this replaces an earlier delivery that is still held.
    pub(super) fn hold(&mut self, task: Carried, owner: Instance, had: bool) {
        if had {
            self.cancel(task.id);
        }
        self.held.push_back((task, owner));
    }

    /// Drops the held delivery of a task.
    pub(super) fn cancel(&mut self, id: TaskId) {
        self.held.retain(|(it, _)| it.id != id);
    }

    /// Marks the held tasks from some owners.
    pub(super) fn mark(&mut self, tasks: &mut Tasks, is_in_doubt: impl Fn(Instance) -> bool) {
        for (task, _) in self.held.iter_mut().filter(|it| is_in_doubt(it.1)) {
            mark_unwritten(tasks, task);
        }
    }

    /// The next held task, if the worker may get it now. Tasks past their time hold back nothing.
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
        let own = is_alone.then(|| FIRST_ISOLATION_WAIT * (1 << mark(next.attempt).min(20)));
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

    /// Begins or ends a long wait. Returns whether this changes which queues are excluded.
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

    /// Gives held tasks back to their owners as undelivered, chosen by their id and queue.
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
            // A worker that still has an earlier delivery keeps the task.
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

    /// The suspect and its queue, if others have waited too long for it.
    fn long_wait(&self, tasks: &Tasks, now: Time) -> Option<(TaskId, Bytes)> {
        let cause = self.cause()?;
        let mut held = self.held.iter().map(|(task, _)| task.id);
        let first = held.find(|id| *id != cause);
        let first = first.and_then(|id| tasks.get(&id));
        let is_long = first.is_some_and(|it| now > it.given_at + MAX_ISOLATION_HOLD);
        let queue = &tasks.get(&cause)?.queue;
        (is_long || self.only.as_ref() == Some(queue)).then(|| (cause, queue.clone()))
    }

    /// The suspect that the worker has, or waits for.
    fn cause(&self) -> Option<TaskId> {
        let next = self.held.front().map(|(task, _)| task.id);
        self.suspect.map(|(id, _)| id).or(next)
    }
}
