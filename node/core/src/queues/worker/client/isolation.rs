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

use super::{InFlight, Worker};
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::queues::worker::{Workers, send_failed};
use crate::wire::queues::{Carried, FailureKind, Standing, TaskId, mark};

/// The wait for a suspect without a mark.
const SHORTEST_WAIT: Time = Time::from_millis(250);

/// A task that is held for longer than this goes back to its owner.
const LONGEST_HOLD: Time = Time::from_secs(2);

/// The tasks that wait because of a suspect.
#[derive(Debug, Default)]
pub(in crate::queues) struct Isolation {
    /// Each with the owner that gave it, in order.
    pub(in crate::queues) held: VecDeque<(Carried, Instance)>,
    /// The suspect that the worker has, and its wait.
    suspect: Option<(TaskId, Time)>,
    /// The queue of a suspect with a long wait. The worker takes no tasks of others.
    only: Option<Bytes>,
}

impl Isolation {
    /// Whether a new task must wait for [`Workers::release_held`].
    pub(in crate::queues) fn holds(&self, task: &Carried) -> bool {
        task.standing == Standing::Alone || self.suspect.is_some() || !self.held.is_empty()
    }

    /// Holds a task. If the worker `had` it, this replaces an earlier delivery that is still held.
    pub(in crate::queues) fn hold(&mut self, task: Carried, owner: Instance, had: bool) {
        if had {
            self.held.retain(|(it, _)| it.id != task.id);
        }
        self.held.push_back((task, owner));
    }

    /// The suspect that the worker has, or waits for.
    fn cause(&self) -> Option<TaskId> {
        let next = self.held.front().map(|(task, _)| task.id);
        self.suspect.map(|(id, _)| id).or(next)
    }
}

impl Worker {
    /// Whether it takes no tasks of a queue because of a suspect.
    pub(in crate::queues) fn excludes(&self, queue: &Bytes) -> bool {
        let only = self.isolation.only.as_ref();
        only.is_some_and(|it| it != queue && !self.silent.is_of(queue))
    }

    /// The next held task, if the worker may get it now. Tasks past their time hold back nothing.
    fn take_held(&mut self, context: &Context) -> Option<(Carried, Instance)> {
        let (isolation, now) = (&mut self.isolation, context.now);
        let is_running = |it: &InFlight, wait: Time| {
            let late_at = it.late_at(context.rule(&it.queue).time);
            it.times > 0 && now < late_at.min(it.given_at + wait)
        };
        isolation.suspect.take_if(|(id, wait)| {
            let suspect = self.in_flight.get(id);
            !suspect.is_some_and(|it| is_running(it, *wait))
        });
        let (next, _) = isolation.held.front()?;
        let held_at = self.in_flight.get(&next.id).map_or(now, |it| it.given_at);
        let is_alone = next.standing == Standing::Alone;
        let own = is_alone.then(|| SHORTEST_WAIT * (1 << mark(next.attempt).min(20)));
        let wait = own.max(isolation.suspect.map(|it| it.1));
        let wait = wait.unwrap_or_default();
        let mut others = self.in_flight.iter().filter(|(id, _)| **id != next.id);
        let has_suspect = isolation.suspect.is_some();
        if now < held_at + wait && (has_suspect || others.any(|it| is_running(it.1, wait))) {
            return None;
        }
        isolation.suspect = own.map(|wait| (next.id, wait)).or(isolation.suspect);
        if let Some(in_flight) = self.in_flight.get_mut(&next.id) {
            (in_flight.is_held, in_flight.at, in_flight.given_at) = (false, now, now);
            in_flight.times += 1;
        }
        isolation.held.pop_front()
    }

    /// The suspect and its queue, if others have waited too long for it.
    fn long_wait(&self, now: Time) -> Option<(TaskId, Bytes)> {
        let cause = self.isolation.cause()?;
        let mut held = self.isolation.held.iter().map(|(task, _)| task.id);
        let first = held.find(|id| *id != cause);
        let first = first.and_then(|id| self.in_flight.get(&id));
        let is_long = first.is_some_and(|it| now > it.given_at + LONGEST_HOLD);
        let queue = &self.in_flight.get(&cause)?.queue;
        (is_long || self.isolation.only.as_ref() == Some(queue)).then(|| (cause, queue.clone()))
    }
}

impl Workers {
    /// Passes on the held tasks that a worker may get now.
    pub(in crate::queues) fn release_held(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        while let Some((task, owner)) = worker.take_held(context) {
            if worker.enqueue(task, owner) {
                context.outputs.push_back(Output::Client(client));
            }
        }
        let (cause, only) = worker.long_wait(context.now).unzip();
        if !worker.isolation.held.is_empty() || only.is_some() {
            self.isolating.insert(client);
            context.start_ticking();
        }
        if worker.isolation.only != only {
            worker.isolation.only = only.clone();
            if only.is_some() {
                self.return_held(context, client, |id, _| Some(id) != cause);
            }
            self.update_all(context, client);
        }
    }

    /// Gives held tasks back to their owners as undelivered, chosen by their id and queue.
    pub(in crate::queues) fn return_held(
        &mut self,
        context: &mut Context,
        client: ClientId,
        is_meant: impl Fn(TaskId, &Bytes) -> bool,
    ) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        let mut returned: BTreeMap<Bytes, Vec<TaskId>> = BTreeMap::new();
        worker.isolation.held.retain(|(task, _)| {
            let in_flight = worker.in_flight.get_mut(&task.id);
            let Some(in_flight) = in_flight.filter(|it| is_meant(task.id, &it.queue)) else {
                return true;
            };
            in_flight.is_held = false;
            // A worker that still has an earlier delivery keeps the task.
            if in_flight.times == 0 {
                let tasks = returned.entry(in_flight.queue.clone()).or_default();
                tasks.push(task.id);
                worker.in_flight.remove(&task.id);
            }
            false
        });
        for (queue, tasks) in returned {
            let key = (context.owner_of(&queue), queue, client);
            send_failed(context, key, tasks, Failure::new(FailureKind::Unseen, ""));
        }
    }

    /// Keeps held tasks from timing out, because their worker has not seen them.
    pub(in crate::queues) fn check_held(&mut self, context: &mut Context) {
        for client in std::mem::take(&mut self.isolating) {
            let tasks = self.clients.get(&client).into_iter();
            let held = tasks.flat_map(|it| it.in_flight.values().filter(|it| it.is_held));
            if let Some(first) = held.map(|it| it.number).min() {
                self.note_progress(context, client, first);
            }
            self.release_held(context, client);
        }
    }
}
