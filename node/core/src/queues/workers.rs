//! The worker's node: passes tasks to workers, and reports the outcomes to the owner.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::context::Context;
use super::failure::Failure;
use super::relayed::Relay;
use super::worker::{InFlight, Worker};
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::wire::queues::{Carried, FailureKind, Message, Outcome, Registration, TaskId};
use crate::workers::relay::Reporter;

/// An owner, one of its queues, and a worker of that queue.
pub(super) type Key = (Instance, Bytes, ClientId);

/// The clients of this node that are workers.
#[derive(Debug, Default)]
pub(super) struct Workers {
    pub(super) clients: BTreeMap<ClientId, Worker>,
    /// Registrations that have changed. Their messages are built when the link is ready for them.
    pub(super) changed: BTreeSet<Key>,
    /// Finished tasks that have not been reported to their owners.
    pub(super) done: BTreeMap<Key, Vec<TaskId>>,
    pub(super) relay: Relay,
    /// The node is about to stop, so its workers get no more tasks.
    pub(super) is_leaving: bool,
}

impl Workers {
    /// The number of clients with a credit.
    pub(super) fn len(&self) -> usize {
        let clients = self.clients.values();
        clients.filter(|it| !it.credits.is_empty()).count()
    }

    pub(super) fn works(&self, client: ClientId) -> bool {
        let worker = self.clients.get(&client);
        worker.is_some_and(|it| !it.credits.is_empty() || !it.in_flight.is_empty())
    }

    pub(super) fn in_flight_of(&self, client: ClientId) -> usize {
        self.clients.get(&client).map_or(0, |it| it.in_flight.len())
    }

    /// Whether no worker has a task and no outcome waits.
    pub(super) fn are_idle(&self) -> bool {
        let is_idle = self.clients.values().all(|it| it.in_flight.is_empty());
        is_idle && self.done.is_empty() && self.relay.is_empty()
    }

    /// The next message for an owner, apart from those in the [`Context`].
    pub(super) fn take_message(&mut self, context: &Context, to: Instance) -> Option<Message> {
        if let Some(key) = self.next_done(to) {
            return self.take_done(context, key);
        }
        if let Some(message) = self.relay.take_message(context, to) {
            return Some(message);
        }
        let first = (to, Bytes::new(), ClientId(0));
        let key = self.changed.range(first..).next();
        let key = key.filter(|key| key.0 == to)?.clone();
        self.changed.remove(&key);
        let mut registration = self.registration(key);
        if context.owner_of(&registration.queue) != to {
            // The queue has moved since. A former owner that has workers cannot finish its drain.
            registration.credit = 0;
        }
        Some(Message::Registration(registration))
    }

    pub(super) fn next_done(&self, owner: Instance) -> Option<Key> {
        let first = (owner, Bytes::new(), ClientId(0));
        let (key, _) = self.done.range(first..).next()?;
        (key.0 == owner).then(|| key.clone())
    }

    fn take_done(&mut self, context: &Context, key: Key) -> Option<Message> {
        let tasks = self.done.remove(&key)?;
        let (_, queue, client) = key;
        Some(Message::Done {
            queue,
            worker: (context.me, client),
            tasks,
        })
    }

    /// Reports finished tasks to an owner at once. This must come before any registration: a task
    /// that is neither held nor done counts as lost.
    pub(super) fn send_done(&mut self, context: &mut Context, key: Key) {
        let owner = key.0;
        if let Some(message) = self.take_done(context, key) {
            context.send(owner, message);
        }
    }

    /// An owner gives tasks to a worker.
    pub(super) fn handle_give(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: Bytes,
        client: ClientId,
        seq: u64,
        tasks: Vec<Carried>,
    ) {
        let time = context.rule(&queue).time;
        let patience = time * 3 / 4;
        let mut worker = self.clients.get_mut(&client);
        if let Some(worker) = &mut worker {
            // This is noted even if the worker takes no tasks: its registration may be lost, and it
            // may take tasks again later.
            worker.note_seq(&queue, from, seq);
            // A single task may have any size.
            worker.is_backlogged |= worker.unread() >= context.limits.client_bytes;
        }
        let Some(worker) = worker.filter(|it| !it.is_backlogged && it.works_for(&queue)) else {
            let tasks = tasks.into_iter().map(|task| task.id).collect();
            let unseen = Failure::new(FailureKind::Unseen, "");
            send_failed(context, (from, queue, client), tasks, unseen);
            // The worker may still be connected, and take other tasks.
            return self.update_all(context, client);
        };
        if worker.silent.is_of(&queue) {
            context.start_ticking();
        }
        let mut wakes = false;
        // If a stall has outlasted the time of a task, the owner has given it to another worker.
        let is_late = context.mesh.stall_of(from, context.now) >= Some(time);
        let is_in_doubt = is_late || context.is_in_doubt(from);
        for mut task in tasks {
            if is_in_doubt {
                task.mark();
            }
            wakes |= worker.give(from, &queue, task, patience, context.now);
        }
        if wakes {
            context.outputs.push_back(Output::Client(client));
        }
    }

    /// Marks the unwritten tasks that others may have delivered, because this node was paused or
    /// has lost contact to their owner.
    pub(super) fn mark_cut_off(&mut self, context: &Context) {
        let was_away = context.mesh.may_be_replaced(context.now);
        for worker in self.clients.values_mut() {
            worker.mark_waiting(|owner| was_away || context.mesh.is_cut_off_from(owner));
        }
    }

    /// The next bytes to write to a client: whole messages.
    pub(super) fn take_bytes(&mut self, context: &mut Context, client: ClientId) -> Option<Bytes> {
        let worker = self.clients.get_mut(&client)?;
        let segment = worker.take_bytes()?;
        if worker.is_backlogged && worker.unread() <= context.limits.client_bytes / 2 {
            worker.is_backlogged = false;
            self.update_all(context, client);
        }
        Some(segment)
    }

    /// A worker reports that it has done or failed a task. It need not have the task: another node
    /// may have given it, or the worker has reconnected since.
    pub(super) fn end_reported(
        &mut self,
        context: &mut Context,
        reporter: Reporter,
        id: &[u8],
        outcome: Outcome,
    ) {
        let client = reporter.at.1;
        if let Some(task) = TaskId::parse_reported(id) {
            if !self.end(context, client, task.id, &outcome) {
                self.end_elsewhere(context, reporter, task, outcome);
            }
        } else if id != b"$zmesh.error" {
            // A worker may mistake an error for a task. This gets no answer, to avoid a loop.
            let text = "[$zmesh.done, task id] and [$zmesh.failed, task id, reason] name a task by \
                        the id that came with it";
            self.refuse(context, client, text);
        }
    }

    /// Reports the outcome of a task to the owner. Returns whether the client had the task.
    pub(super) fn end(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: TaskId,
        outcome: &Outcome,
    ) -> bool {
        let worker = self.clients.get_mut(&client);
        let Some(queue) = worker.and_then(|worker| worker.end(id)) else {
            return false;
        };
        let owner = context.cached_owner_of(&queue);
        match outcome {
            Outcome::Done => {
                let done = self.done.entry((owner, queue, client)).or_default();
                done.push(id);
                context.wake_link(owner);
            }
            Outcome::Failed(reason) => {
                let (why, reason) = (FailureKind::Failed, reason.clone());
                send_failed(
                    context,
                    (owner, queue, client),
                    vec![id],
                    Failure { why, reason },
                );
            }
        }
        true
    }

    /// Answers an invalid command with an error.
    pub(super) fn refuse(&mut self, context: &mut Context, client: ClientId, text: &str) {
        let worker = self.clients.entry(client).or_default();
        let frames = [b"$zmesh.error", &b"bad_request"[..], text.as_bytes()];
        if worker.out.push(&frames, &last_frame(b"")) {
            context.outputs.push_back(Output::Client(client));
        }
        if worker.unread() >= context.limits.client_bytes {
            context.outputs.push_back(Output::CloseClient(client));
        }
    }

    /// A client has disconnected. Its tasks go to other workers.
    pub(super) fn remove(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.clients.remove(&client) else {
            return;
        };
        let unwritten = worker.silent.unwritten();
        let had = worker.in_flight.iter();
        let had = had.filter(|(id, _)| !unwritten.contains(id));
        // The task that it had longest may be the reason for the disconnection.
        let first = had.min_by_key(|(_, it)| it.number).map(|(id, _)| *id);
        let queues = worker.credits.keys().cloned();
        let mut queues: BTreeMap<_, _> = queues.map(|queue| (queue, Vec::new())).collect();
        for (id, InFlight { queue, .. }) in &worker.in_flight {
            let tasks = queues.entry(queue.clone()).or_default();
            // A silent worker never received what was not written to it.
            if !unwritten.contains(id) {
                tasks.push(*id);
            }
        }
        for (queue, mut tasks) in queues {
            tasks.sort_unstable();
            let owner = context.owner_of(&queue);
            let key = (owner, queue.clone(), client);
            self.changed.remove(&key);
            self.send_done(context, key.clone());
            let heard = worker.last_seq(&queue, owner);
            let registration = Registration::end(queue, client, tasks.clone(), heard);
            context.send(owner, Message::Registration(registration));
            let is_first = |id: &TaskId| Some(*id) == first;
            let (first, others): (Vec<_>, Vec<_>) = tasks.into_iter().partition(is_first);
            for (why, tasks) in [(FailureKind::Stuck, first), (FailureKind::Unlucky, others)] {
                if !tasks.is_empty() {
                    let failure = Failure::new(why, "its worker went");
                    send_failed(context, key.clone(), tasks, failure);
                }
            }
        }
    }
}

fn send_failed(
    context: &mut Context,
    (owner, queue, client): Key,
    tasks: Vec<TaskId>,
    failure: Failure,
) {
    let message = Message::Failed {
        queue,
        worker: (context.me, client),
        tasks,
        why: failure.why,
        reason: failure.reason,
    };
    context.send(owner, message);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queues::Limits;

    #[test]
    fn tasks_that_a_worker_refused_are_not_in_flight_when_it_registers_again() {
        let context = &mut Context::new(Instance(1), Limits::default());
        let mut workers = Workers::default();
        let (client, queue, owner) = (ClientId(1), Bytes::from_static(b"q"), Instance(2));
        workers.work(context, client, queue.clone(), 1);
        workers.unwork(context, client, queue.clone());
        workers.handle_give(context, owner, queue.clone(), client, 7, Vec::new());
        workers.work(context, client, queue.clone(), 1);
        let registration = workers.registration((owner, queue, client));
        assert_eq!(registration.heard, 7);
    }

    #[test]
    fn a_worker_that_has_caught_up_is_registered_though_nodes_change_just_then() {
        let context = &mut Context::new(Instance(1), Limits::default());
        let mut workers = Workers::default();
        let (client, queue) = (ClientId(1), Bytes::from_static(b"q"));
        workers.work(context, client, queue.clone(), 1);
        workers.changed.clear();
        let worker = workers.clients.get_mut(&client).unwrap();
        worker.is_backlogged = true;
        worker.out.push::<&[u8]>(&[], &Bytes::new());
        workers.take_bytes(context, client);
        workers.handle_nodes(context);
        assert!(workers.changed.contains(&(Instance(1), queue, client)));
    }
}
