//! The role of a worker's node: passes tasks to workers, and their outcomes to the queue's owner.

mod client;
mod elsewhere;
mod leaving;
mod registering;
mod relayed;
mod reports;
mod starting;
mod unmatched;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::client::Worker;
pub(super) use self::leaving::Stage;
use self::relayed::Relay;
pub(super) use self::reports::WorkerKey;
use self::reports::{Reports, send_failed};
use self::unmatched::Unmatched;
use super::context::Context;
use super::failure::Failure;
use super::sequences::{ArrivalSeq, DeliverySeq};
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::wire::queues::{
    Carried, FailureKind, Message, Outcome, Registration, ReportedTask, TaskId,
};
use crate::workers::OutboundStats;
use crate::workers::relay::Reporter;

/// The clients of this node that take tasks from queues.
///
/// **Invariant:** each change of a worker's credit is queued in `reports` for the queue's owner. A
/// worker with unsent progress is in `progressed`, and one from which tasks are held back is in
/// `isolating`, so that the next tick finds them.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    clients: BTreeMap<ClientId, Worker>,
    reports: Reports,
    relay: Relay,
    unmatched: Unmatched,
    /// The workers whose progress on their tasks has yet to be sent to the queues' owners.
    progressed: BTreeSet<ClientId>,
    /// Workers with tasks that are held back, so that a task suspected of crashing workers runs
    /// alone.
    isolating: BTreeSet<ClientId>,
    stage: Stage,
    /// The workers of edges that move to another node of the hub.
    moving: BTreeSet<ClientId>,
    /// The node has not caught up after a pause, so its workers get no tasks.
    is_held: bool,
}

impl Workers {
    /// The number of clients that are registered as workers for at least one queue.
    pub(super) fn len(&self) -> usize {
        self.clients
            .values()
            .filter(|it| !it.credits().is_empty())
            .count()
    }

    pub(super) fn works(&self, client: ClientId) -> bool {
        let worker = self.clients.get(&client);
        worker.is_some_and(|it| !it.credits().is_empty() || it.busy() > 0)
    }

    pub(super) fn groups_with_jobs(&self, context: &Context, now: Time) -> BTreeSet<Bytes> {
        self.clients
            .values()
            .flat_map(|it| it.groups_with_jobs(context, now))
            .cloned()
            .collect()
    }

    pub(super) fn in_flight_of(&self, client: ClientId) -> usize {
        self.clients.get(&client).map_or(0, |it| it.busy())
    }

    /// The tasks in flight at a worker, each with the name of its queue, in no order.
    pub(crate) fn tasks_of(&self, client: ClientId) -> impl Iterator<Item = (TaskId, &Bytes)> {
        self.clients
            .get(&client)
            .into_iter()
            .flat_map(Worker::tasks)
    }

    /// Whether a client gets tasks without reporting their outcomes.
    pub(super) fn is_silent(&self, client: ClientId) -> bool {
        let worker = self.clients.get(&client);
        worker.is_some_and(|it| it.silent().has_queues())
    }

    /// The queue of a task that any worker of this node has. `client` is searched first.
    pub(super) fn queue_of(&self, client: ClientId, id: TaskId) -> Option<&Bytes> {
        self.clients
            .get(&client)
            .into_iter()
            .chain(self.clients.values())
            .find_map(|it| it.queue_of(id))
    }

    pub(super) fn queues_of(&self, client: ClientId) -> impl Iterator<Item = &Bytes> {
        self.clients
            .get(&client)
            .into_iter()
            .flat_map(|it| it.credits().queues())
    }

    pub(super) fn outbound_stats(&self, client: ClientId) -> OutboundStats {
        let worker = self.clients.get(&client);
        worker.map(|it| it.backlog().stats()).unwrap_or_default()
    }

    /// Runs the workers' timers. Gives workers their held-back tasks, and sends their progress to
    /// the queues' owners. Repeats the searches for reported tasks that no connection here has.
    pub(super) fn check(&mut self, context: &mut Context) {
        self.check_held(context);
        self.progressed.retain(|client| {
            let worker = self.clients.get_mut(client);
            worker.is_some_and(|it| !it.send_progress(context, *client))
        });
        self.unmatched.check(context);
    }

    /// Returns to a queue's owner the tasks that still wait to be written to a slow worker that
    /// does not ack. The owner has asked for them, because another worker is idle.
    pub(super) fn handle_recall(&mut self, context: &mut Context, key: WorkerKey) {
        let queue = &key.queue;
        let client = &key.client;
        let is_closed = self.is_closed(*client, queue);
        let Some(worker) = self.clients.get_mut(client) else {
            return;
        };
        let Some(tasks) = worker.recall(queue) else {
            return;
        };

        // Send the worker's registration now, while it still lists the recalled tasks. The owner
        // would treat unlisted tasks as lost, and mark them as redelivered.
        let registration = worker.registration(key.clone(), is_closed);
        self.reports.send_one(context, key.owner, registration);
        for id in &tasks {
            worker.end_delivery(*id);
        }
        send_failed(context, key, tasks, Failure::new(FailureKind::Unseen, ""));
    }

    /// Restarts the timeouts of the tasks that this node holds back from workers, which have not
    /// seen them yet. Then gives the workers those tasks that need not wait any longer.
    fn check_held(&mut self, context: &mut Context) {
        for client in std::mem::take(&mut self.isolating) {
            if let Some(first) = self.clients.get(&client).and_then(Worker::first_held) {
                self.note_progress(context, client, first);
            }
            self.release_held(context, client);
        }
    }

    /// Whether any timer of the workers is running, so that ticks must call [`Workers::check`].
    pub(super) fn needs_checks(&self) -> bool {
        let has_reports = !self.progressed.is_empty() || !self.unmatched.is_empty();
        has_reports || !self.isolating.is_empty()
    }

    /// Handles a message that peer `to` had not acked when it went away. If the message reports
    /// tasks as done or failed, keeps that report for the queue's next owner.
    pub(super) fn note_lost(&mut self, context: &mut Context, to: Instance, message: &Message) {
        self.reports.requeue_done(context, to, message);
        context.stranded.keep_if_failure(message);
    }

    /// Drops the unsent reports for nodes that have gone, or redirects them to the new owners.
    pub(super) fn handle_nodes(&mut self, context: &mut Context) {
        self.relay.keep_nodes(context.mesh.live());
        self.reports.handle_nodes(context);
        for (queue, report) in context.stranded.take() {
            context.send(context.owner_of(&queue), report);
        }
    }

    /// Sends `peer` the recently relayed `done` reports again, because a new session to it begins.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        self.relay.handle_link_up(context, peer);
    }

    /// Builds the next message for node `to`: done tasks, workers' reports about tasks that came
    /// through another node, or a worker's changed registration.
    pub(super) fn take_message(&mut self, context: &mut Context, to: Instance) -> Option<Message> {
        if let Some(message) = self.reports.take_done(context, to) {
            return Some(message);
        }
        if let Some(message) = self.relay.take_message(to) {
            return Some(message);
        }

        let key = self.reports.take_changed(to)?;
        // A registration lists the worker's tasks without their redelivery marks, so send the marks
        // separately. They are only queued here, so they arrive after the registration.
        self.send_marks(context, &key, None);

        let mut registration = self.registration(key);
        if context.owner_of(&registration.queue) != to {
            // Node `to` no longer owns the queue, so unregister the worker there. A former owner
            // cannot finish its drain while workers are registered with it.
            registration.credit = 0;
        }
        Some(Message::Registration(registration))
    }

    /// Gives a worker the tasks that owner `from` has sent, or returns them if it takes none now.
    pub(super) fn handle_give(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: Bytes,
        client: ClientId,
        seq: DeliverySeq,
        tasks: Vec<Carried>,
    ) {
        let is_closed = self.is_closed(client, &queue);
        let mut worker = self.clients.get_mut(&client);
        let is_admitted = match &mut worker {
            Some(worker) => worker.admit(context, from, &queue, seq),
            None => false,
        };
        let Some(worker) = worker.filter(|_| is_admitted && !is_closed) else {
            let tasks = tasks.into_iter().map(|task| task.id).collect();
            let unseen = Failure::new(FailureKind::Unseen, "");
            send_failed(context, WorkerKey::new(from, queue, client), tasks, unseen);
            // Resend the worker's registrations, so that the owners learn whether it takes tasks.
            if let Some(worker) = self.clients.get(&client) {
                self.reports.update_all(context, client, worker);
            }
            return;
        };

        let mut wakes = false;
        let is_in_doubt = context.mesh.is_apart_from(from) || context.is_superseded(from, &queue);
        for mut task in tasks {
            if is_in_doubt {
                task.mark();
            }
            if task.attempt.is_any() {
                self.unmatched.forget_failure(client, task.id);
            }
            wakes |= worker.give(from, &queue, task, context.now);
        }

        if wakes {
            context.outputs.push_back(Output::Client(client));
        }
        self.release_held(context, client);
    }

    /// Marks tasks that wait to be written to workers as redelivered, if this node was paused or
    /// has lost contact to their queue's owner. Other nodes may have delivered them meanwhile.
    pub(super) fn mark_cut_off(&mut self, context: &Context) {
        let was_away = context.mesh.was_away();
        for worker in self.clients.values_mut() {
            worker.mark_waiting(|owner| was_away || context.mesh.is_cut_off_from(owner));
        }
    }

    pub(super) fn mark_all(&mut self) {
        for worker in self.clients.values_mut() {
            worker.mark_waiting(|_| true);
        }
    }

    /// The next bytes to write to a client: whole messages.
    pub(super) fn take_bytes(&mut self, context: &mut Context, client: ClientId) -> Option<Bytes> {
        let worker = self.clients.get_mut(&client)?;
        let was_full = worker.backlog().is_full();
        let segment = worker.take_bytes(&context.limits)?;
        if was_full && !worker.backlog().is_full() {
            self.reports.update_all(context, client, worker);
        }
        Some(segment)
    }

    /// Counts bytes written to a client. A task that needs no ack is done once it is fully written.
    pub(super) fn handle_written(&mut self, context: &mut Context, client: ClientId, bytes: usize) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        let was_recalled = !worker.silent().recalled().is_empty();
        let written = worker.note_written(bytes);
        if was_recalled && !written.is_empty() {
            self.reports.update_all(context, client, worker);
        }
        for id in written {
            self.end_task(context, client, id, None);
        }
    }

    /// Handles a worker's report about a task. The task may have come over another connection: from
    /// another node, or before the worker reconnected.
    pub(super) fn handle_report(
        &mut self,
        context: &mut Context,
        reporter: Reporter,
        id: &[u8],
        outcome: Outcome,
    ) {
        let (_, client) = reporter.at;
        if id == b"$zmesh.error" {
            // The worker mistook an error for a task. Do not answer: another error could loop.
            return;
        }
        let Some(task) = TaskId::parse_reported(id) else {
            let text = "$zmesh.working, done, failed and reject name a task by the id that came \
                        with it";
            return self.refuse(context, client, text);
        };
        if !self.apply_report(context, client, task, &outcome) {
            self.forward_report(context, reporter, task, outcome);
        }
    }

    /// Tells a worker that its task has exceeded `time-limit`, as the queue's owner has found.
    pub(super) fn handle_expired(
        &mut self,
        context: &mut Context,
        client: ClientId,
        task: ReportedTask,
    ) {
        self.unmatched.refuse_reclaim(client, task);
        if let Some(worker) = self.clients.get_mut(&client) {
            worker.expire(context, client, task);
        }
    }

    /// Passes a client's report to the queue's owner. Returns whether the client had the task.
    fn apply_report(
        &mut self,
        context: &mut Context,
        client: ClientId,
        task: ReportedTask,
        outcome: &Outcome,
    ) -> bool {
        let Some(worker) = self.clients.get_mut(&client) else {
            return false;
        };
        let number = match outcome {
            Outcome::Working if worker.has_expired(task) || worker.is_overdue(context, task) => {
                worker.expire(context, client, task);
                return true;
            }
            Outcome::Working => worker.note_working(context, client, task),
            Outcome::Failed(_) | Outcome::Deferred(..) if worker.has_expired(task) => {
                let expired = Failure::new(FailureKind::Expired, "");
                self.end_task(context, client, task.id, Some(expired))
            }
            _ => self.end_task(context, client, task.id, Failure::of(outcome)),
        };
        if let Some(number) = number {
            self.note_progress(context, client, number);
        }
        number.is_some()
    }

    /// Removes a done or failed task from a client, and tells the queue's owner. If the client had
    /// the task, returns the task's position in the order in which the client's tasks arrived.
    fn end_task(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: TaskId,
        failure: Option<Failure>,
    ) -> Option<ArrivalSeq> {
        if failure.is_some() {
            let queue = self.clients.get(&client)?.queue_of(id)?.clone();
            let key = WorkerKey::new(context.owner_of(&queue), queue, client);
            self.send_marks(context, &key, Some(id));
        }
        let (queue, number) = self.clients.get_mut(&client)?.end_delivery(id)?;
        let key = WorkerKey::new(context.cached_owner_of(&queue), queue, client);
        match failure {
            Some(failure) => send_failed(context, key, vec![id], failure),
            None => self.reports.note_done(context, key, id),
        }
        if self.isolating.contains(&client) {
            self.release_held(context, client);
        }
        Some(number)
    }

    /// Sends a queue's owner the redelivery marks of a worker's running tasks, or of `only` one.
    fn send_marks(&self, context: &mut Context, key: &WorkerKey, only: Option<TaskId>) {
        if let Some(worker) = self.clients.get(&key.client) {
            worker.send_marks(context, key, only);
        }
    }

    /// Restarts the timeouts of a client's tasks, from the one that arrived as `number` onwards,
    /// because the client has made progress. The queues' owners are told now or at a later tick.
    fn note_progress(&mut self, context: &mut Context, client: ClientId, number: ArrivalSeq) {
        if let Some(worker) = self.clients.get_mut(&client)
            && worker.note_progress(context, client, number)
        {
            self.progressed.insert(client);
            context.start_ticking();
        }
    }

    /// Passes on the held-back tasks that the worker may get now. They were held back so that a
    /// task suspected of crashing workers runs alone.
    fn release_held(&mut self, context: &mut Context, client: ClientId) {
        let Some(worker) = self.clients.get_mut(&client) else {
            return;
        };
        if worker.release_held(context, client) {
            self.reports.update_all(context, client, worker);
        }
        if worker.is_isolating() {
            self.isolating.insert(client);
            context.start_ticking();
        }
    }

    /// Answers an invalid command with an error.
    fn refuse(&mut self, context: &mut Context, client: ClientId, text: &str) {
        let worker = self.clients.entry(client).or_default();
        worker.refuse(context, client, text);
    }

    /// Removes a disconnected worker, and returns its tasks to the queues' owners.
    pub(super) fn remove(&mut self, context: &mut Context, client: ClientId) {
        self.moving.remove(&client);
        let Some(mut worker) = self.clients.remove(&client) else {
            return;
        };

        worker.return_held(context, client, |_, _| true);
        self.unmatched.forget_reclaims(client);
        let (queues, why) = worker.lost_tasks();
        for (queue, mut tasks) in queues {
            if self.stage == Stage::Retiring {
                // Report no task as failed: this node's drain closed the connection, not a crash.
                tasks.clear();
            }
            let owner = context.owner_of(&queue);
            let key = WorkerKey::new(owner, queue.clone(), client);
            self.reports.cancel_update(&key);
            let last_seq = worker.credits().last_seq(&queue, owner);
            let registration = Registration::end(queue, client, tasks.clone(), last_seq.0);
            self.reports.send_one(context, owner, registration);
            if !tasks.is_empty() {
                send_failed(context, key, tasks, Failure::new(why, "its worker went"));
            }
        }
    }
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
        workers.handle_give(
            context,
            owner,
            queue.clone(),
            client,
            DeliverySeq(7),
            Vec::new(),
        );
        workers.work(context, client, queue.clone(), 1);
        let registration = workers.registration(WorkerKey::new(owner, queue, client));
        assert_eq!(registration.heard, 7);
    }

    #[test]
    fn a_worker_that_has_caught_up_is_registered_though_nodes_change_just_then() {
        let context = &mut Context::new(Instance(1), Limits::default());
        let mut workers = Workers::default();
        let (client, queue) = (ClientId(1), Bytes::from_static(b"q"));
        workers.work(context, client, queue.clone(), 1);
        context.limits.client_bytes = 1;
        workers.refuse(context, client, "unread");
        workers.handle_give(
            context,
            context.me,
            queue.clone(),
            client,
            DeliverySeq(1),
            Vec::new(),
        );
        let credit = |message| match message {
            Some(Message::Registration(it)) if it.queue == queue => Some(it.credit),
            _ => None,
        };
        assert_eq!(credit(workers.take_message(context, context.me)), Some(0));
        assert_eq!(credit(workers.take_message(context, context.me)), None);
        workers.take_bytes(context, client);
        workers.handle_nodes(context);
        assert_eq!(credit(workers.take_message(context, context.me)), Some(1));
    }
}
