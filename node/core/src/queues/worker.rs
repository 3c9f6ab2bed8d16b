//! The worker's node: passes tasks to workers, and reports the outcomes to the owner.

pub(crate) mod client;
pub(crate) mod registering;
pub(crate) mod relayed;
pub(crate) mod unmatched;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use self::client::{InFlight, Worker};
use self::relayed::Relay;
use self::unmatched::Unmatched;
use super::context::Context;
use super::failure::Failure;
use crate::command::NEEDS_UPGRADE;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::wire::queues::{
    Carried, FailureKind, Message, Outcome, Registration, ReportedTask, TaskId,
};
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
    pub(super) unmatched: Unmatched,
    /// Workers whose progress the owners do not know yet.
    pub(super) progressed: BTreeSet<ClientId>,
    /// Workers with tasks that are held back.
    pub(super) isolating: BTreeSet<ClientId>,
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

    /// Does everything whose time has come.
    pub(super) fn check(&mut self, context: &mut Context) {
        self.close_stuck(context);
        self.check_held(context);
        self.send_due_progress(context);
        self.unmatched.check(context);
    }

    /// Whether something waits for [`Workers::check`].
    pub(super) fn needs_checks(&self) -> bool {
        let has_reports = !self.progressed.is_empty() || !self.unmatched.is_empty();
        has_reports || self.is_any_unwritten() || !self.isolating.is_empty()
    }

    /// The next message for an owner, apart from those in the [`Context`].
    pub(super) fn take_message(&mut self, context: &mut Context, to: Instance) -> Option<Message> {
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
        // They wait in the context, so they follow the registration.
        self.send_marks(context, &key, None);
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
        let takes = |it: &Worker| !it.is_backlogged && it.works_for(&queue) && !it.excludes(&queue);
        let Some(worker) = worker.filter(|it| takes(it)) else {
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
        let is_late = context.mesh.backlog_age(from, context.now) >= Some(time);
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
        self.release_held(context, client);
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

    /// A worker makes a report about a task. It need not have the task: another node may have given
    /// it, or the worker has reconnected since.
    pub(super) fn handle_report(
        &mut self,
        context: &mut Context,
        reporter: Reporter,
        id: &[u8],
        outcome: Outcome,
    ) {
        let client = reporter.at.1;
        if id == b"$zmesh.error" {
            // A worker may mistake an error for a task. This gets no answer, to avoid a loop.
            return;
        }
        if outcome.needs_jobs() && !context.mesh.all_know_jobs() {
            return self.refuse(context, client, NEEDS_UPGRADE);
        }
        let Some(task) = TaskId::parse_reported(id) else {
            let text = "$zmesh.working, done, failed and reject name a task by the id that came \
                        with it";
            return self.refuse(context, client, text);
        };
        if !self.apply_report(context, client, task, &outcome) {
            self.end_elsewhere(context, reporter, task, outcome);
        }
    }

    /// Passes a report about a task to the owner. Returns whether the client had the task.
    pub(super) fn apply_report(
        &mut self,
        context: &mut Context,
        client: ClientId,
        task: ReportedTask,
        outcome: &Outcome,
    ) -> bool {
        if *outcome == Outcome::Working {
            return self.note_working(context, client, task);
        }
        let number = self.end(context, client, task.id, outcome);
        number
            .inspect(|it| self.note_progress(context, client, *it))
            .is_some()
    }

    /// Reports the outcome of a task to the owner. Returns the task's number if the client had it.
    pub(super) fn end(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: TaskId,
        outcome: &Outcome,
    ) -> Option<u64> {
        let failure = Failure::of(outcome);
        if failure.is_some() {
            let queue = self.clients.get(&client)?.in_flight.get(&id)?.queue.clone();
            let key = (context.owner_of(&queue), queue, client);
            self.send_marks(context, &key, Some(id));
        }
        let (queue, number) = self.clients.get_mut(&client)?.end(id)?;
        let key = (context.cached_owner_of(&queue), queue, client);
        match failure {
            Some(failure) => send_failed(context, key, vec![id], failure),
            None => {
                context.wake_link(key.0);
                self.done.entry(key).or_default().push(id);
            }
        }
        if self.isolating.contains(&client) {
            self.release_held(context, client);
        }
        Some(number)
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
        self.return_held(context, client, |_, _| true);
        let Some(worker) = self.clients.remove(&client) else {
            return;
        };
        self.unmatched.forget_claims(client);
        // A silent worker never received what was not written to it.
        let unwritten = worker.silent.unwritten();
        let mut had = Vec::from_iter(&worker.in_flight);
        had.sort_unstable_by_key(|(id, it)| (it.number, **id));
        had.retain(|(id, _)| !unwritten.contains(id));
        let why = match had.len() {
            1 => FailureKind::CrashedAlone,
            _ => FailureKind::Crashed,
        };
        let queues = worker.credits.keys();
        let queues = queues.chain(worker.in_flight.values().map(|it| &it.queue));
        let mut queues: BTreeMap<_, _> = queues.map(|it| (it.clone(), Vec::new())).collect();
        for (id, InFlight { queue, .. }) in had {
            queues.entry(queue.clone()).or_default().push(*id);
        }
        for (queue, tasks) in queues {
            let owner = context.owner_of(&queue);
            let key = (owner, queue.clone(), client);
            self.changed.remove(&key);
            self.send_done(context, key.clone());
            let heard = worker.last_seq(&queue, owner);
            let registration = Registration::end(queue, client, tasks.clone(), heard);
            context.send(owner, Message::Registration(registration));
            if !tasks.is_empty() {
                send_failed(context, key, tasks, Failure::new(why, "its worker went"));
            }
        }
    }
}

pub(super) fn send_failed(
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
