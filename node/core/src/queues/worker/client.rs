//! A client of this node that is a worker: its credits, and the tasks that it has.

mod backlog;
mod credits;
mod in_flight;
mod isolation;
mod progress;
mod silent;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::backlog::Backlog;
use self::credits::Credits;
use self::in_flight::{InFlight, Tasks};
use self::isolation::Isolation;
use self::progress::{Progress, send_working};
use self::silent::Silent;
use super::starting::Starting;
use crate::mesh::{ClientId, Instance, Time, WorkerId};
use crate::names::groups::GROUP;
use crate::output::Output;
use crate::pubsub::plain;
use crate::queues::Limits;
use crate::queues::context::Context;
use crate::queues::sequences::{ArrivalSeq, DeliverySeq};
use crate::queues::timers::MIN_PROGRESS_TIMEOUT;
use crate::queues::worker::reports::{WorkerKey, send_holding};
use crate::wire::queues::{Affinity, Carried, FailureKind, Registration, ReportedTask, TaskId};
use crate::workers::Siblings;

/// One connection of a worker.
///
/// **Invariant:** a task is in flight from when the queue's owner assigns it to this connection,
/// even before it is written to the socket. It stays in flight until the worker has reported an
/// outcome for each delivery of the task, or the task returns to the owner undelivered.
#[derive(Debug, Default)]
pub(super) struct Worker {
    credits: Credits,
    in_flight: Tasks,
    /// Counts the tasks that have arrived for this worker, to number them in order of arrival.
    last_arrival: ArrivalSeq,
    backlog: Backlog,
    silent: Silent,
    /// The other connections of the worker's socket, which may connect to several nodes.
    siblings: Siblings,
    progress: Progress,
    isolation: Isolation,
    is_stalled: bool,
    pub(super) starting: Starting,
}

impl Worker {
    /// Sets whether the worker is out of reach, and so takes no new tasks. Returns whether this is
    /// a change.
    pub(super) fn set_stalled(&mut self, is_stalled: bool) -> bool {
        std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled
    }

    pub(super) fn credits(&self) -> &Credits {
        &self.credits
    }

    pub(super) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    pub(super) fn silent(&self) -> &Silent {
        &self.silent
    }

    pub(super) fn siblings(&self) -> &Siblings {
        &self.siblings
    }

    pub(super) fn note_sibling(&mut self, sibling: WorkerId) {
        self.siblings.note(sibling);
    }

    /// The number of the worker's tasks.
    pub(super) fn busy(&self) -> usize {
        self.in_flight.len()
    }

    /// Yields a group's queue name for each group message that the worker is still processing.
    /// Skips messages that have timed out.
    pub(super) fn groups_with_jobs(
        &self,
        context: &Context,
        now: Time,
    ) -> impl Iterator<Item = &Bytes> {
        self.in_flight
            .values()
            .filter(|it| it.queue.starts_with(GROUP))
            .filter(move |it| now < it.late_at(context.rule(&it.queue).time))
            .map(|it| &it.queue)
    }

    /// The worker's tasks with their queues, in no order.
    pub(super) fn tasks(&self) -> impl Iterator<Item = (TaskId, &Bytes)> {
        self.in_flight.iter().map(|(id, it)| (*id, &it.queue))
    }

    /// The queue of each task on which the worker has reported no progress.
    pub(super) fn unreported(&self) -> impl Iterator<Item = &Bytes> {
        self.in_flight
            .values()
            .filter(|it| it.reported.is_none())
            .map(|it| &it.queue)
    }

    /// The queue of a task, if the worker has the task.
    pub(super) fn queue_of(&self, id: TaskId) -> Option<&Bytes> {
        self.in_flight.get(&id).map(|it| &it.queue)
    }

    /// Whether the worker has this task, and has received it with the redelivery mark in `task`.
    pub(super) fn has(&self, task: ReportedTask) -> bool {
        let in_flight = self.in_flight.get(&task.id);
        in_flight.is_some_and(|it| it.had_mark(task.mark))
    }

    /// Sets whether the worker asks its group to give all messages of a topic to the same worker.
    /// Returns whether the setting has changed.
    pub(super) fn set_affinity(&mut self, queue: &Bytes, affinity: Affinity) -> bool {
        self.credits.set_affinity(queue, affinity)
    }

    pub(super) fn set_silent(&mut self, queue: &Bytes, is_silent: bool) {
        if is_silent {
            self.silent.begin(queue.clone())
        } else {
            self.silent.end(queue)
        }
    }

    /// Sets the worker's credit for a queue, and frees the credit that its timed-out tasks use.
    /// Returns whether the queue's owner needs a new registration, or an error text for the worker.
    pub(super) fn work(
        &mut self,
        context: &Context,
        queue: &Bytes,
        credit: u32,
    ) -> Result<bool, String> {
        self.starting.note_registered(context.now);
        let is_changed = self.credits.set(queue, credit)?;
        let has_late_tasks = self.note_late(queue, context.rule(queue).time, context.now);
        Ok(is_changed || has_late_tasks)
    }

    /// Flags the worker's tasks of `queue` as late if they have exceeded the timeout `time`, which
    /// frees their credit. Returns whether it has flagged any. Skips tasks that are held back, or
    /// not yet written to a worker that does not ack, because the worker will still get them.
    fn note_late(&mut self, queue: &Bytes, time: Time, now: Time) -> bool {
        let unwritten = self.backlog.unwritten(&self.silent);
        let mut has_flagged = false;
        for (id, task) in &mut self.in_flight {
            let is_exempt = unwritten.contains(id) || task.is_late || task.is_held;
            if !is_exempt && task.queue == *queue && task.late_at(time) <= now {
                task.is_late = true;
                has_flagged = true;
            }
        }
        has_flagged
    }

    /// Unregisters from a queue. Returns whether the worker was registered.
    pub(super) fn leave(&mut self, queue: &Bytes) -> bool {
        self.silent.end(queue);
        self.credits.leave(queue, &self.in_flight)
    }

    /// Builds the message that tells a queue's owner this worker's credit and tasks. With
    /// `is_closed` (this node drains or was paused), the credit is 0.
    pub(super) fn registration(&self, key: WorkerKey, is_closed: bool) -> Registration {
        let queue = key.queue;
        let credit = self.credits.get(&queue);
        let is_suspended = is_closed || self.is_blocked(&queue);
        Registration {
            credit: if is_suspended { 0 } else { credit.unwrap_or(0) },
            affinity: self.credits.affinity(&queue),
            silent: self.silent.has_queue(&queue) || credit.is_none() && self.has_unwritten(&queue),
            leaves: is_suspended && credit.is_some(),
            holding: self.tasks_using_credit(&queue),
            heard: self.credits.last_seq(&queue, key.owner).0,
            queue,
            worker: key.client,
        }
    }

    fn has_unwritten(&self, queue: &Bytes) -> bool {
        let unwritten = self.backlog.unwritten(&self.silent);
        unwritten.iter().any(|id| self.queue_of(*id) == Some(queue))
    }

    /// The tasks of a queue that use the worker's credit, sorted.
    fn tasks_using_credit(&self, queue: &Bytes) -> Vec<TaskId> {
        let mut holding: Vec<TaskId> = self
            .in_flight
            .iter()
            .filter(|(_, it)| it.queue == *queue && !it.is_late)
            .map(|(id, _)| *id)
            .collect();
        holding.sort_unstable();
        holding
    }

    /// Whether the worker takes no tasks of a queue now: it is out of reach, has too much to read,
    /// or must run a task alone that is suspected of crashing workers.
    fn is_blocked(&self, queue: &Bytes) -> bool {
        let is_behind = self.backlog.is_full() || self.silent.recalled().contains(queue);
        self.is_stalled
            || is_behind
            || self.isolation.excludes(queue) && !self.silent.has_queue(queue)
    }

    /// Records `seq` as the sequence number of the last delivery of tasks from `owner`. Returns
    /// whether the worker accepts the tasks of that delivery.
    pub(super) fn admit(
        &mut self,
        context: &Context,
        owner: Instance,
        queue: &Bytes,
        seq: DeliverySeq,
    ) -> bool {
        // Record the delivery's sequence number even if the worker refuses the tasks. If the worker
        // registers again, its registration must tell the owner which deliveries have arrived.
        self.credits.note_seq(queue, owner, seq);
        self.backlog.check(context.limits.client_bytes);
        self.credits.get(queue).is_some() && !self.is_blocked(queue)
    }

    /// Adds a task from a queue's owner to the worker's tasks. Returns whether the driver must be
    /// notified that there is something to write to the worker.
    pub(super) fn give(
        &mut self,
        owner: Instance,
        queue: &Bytes,
        mut task: Carried,
        now: Time,
    ) -> bool {
        if queue.starts_with(GROUP) {
            task.body = plain(&task.body).into();
        }
        self.last_arrival = self.last_arrival.next();

        let in_flight = self
            .in_flight
            .entry(task.id)
            .or_insert_with(|| InFlight::new(queue, self.last_arrival, now));
        let is_silent = self.silent.has_queue(queue);
        in_flight.is_held = !is_silent && self.isolation.holds(&task);
        if !in_flight.is_held {
            in_flight.deliveries += 1;
        }
        in_flight.note_mark(task.attempt.mark());
        in_flight.timeout_started_at = now;
        in_flight.given_at = now;
        in_flight.is_late = false;
        in_flight.reported = None;
        if is_silent {
            return self.backlog.enqueue_plain(task, owner);
        }
        if in_flight.is_held {
            let was_assigned = in_flight.number < self.last_arrival;
            self.isolation.hold(task, owner, was_assigned);
            return false;
        }
        self.backlog.enqueue(task, owner)
    }

    /// Ends one delivery of a task, and removes the task if the worker has no other delivery of it.
    /// Returns the task's queue, and its position in the order in which the worker's tasks arrived.
    pub(super) fn end_delivery(&mut self, id: TaskId) -> Option<(Bytes, ArrivalSeq)> {
        let in_flight = self.in_flight.get_mut(&id)?;
        let ended = (in_flight.queue.clone(), in_flight.number);
        in_flight.deliveries = in_flight.deliveries.saturating_sub(1);
        if in_flight.deliveries == 0 {
            self.in_flight.remove(&id);
            // Drop any redelivery of the task that this node still holds back from the worker. It
            // is needless, because the worker has now reported the task's outcome.
            self.isolation.cancel(id);
        }
        Some(ended)
    }

    /// Adds a task that the worker has received over an earlier connection. It counts as older than
    /// all the worker's other tasks.
    pub(super) fn reclaim(&mut self, queue: &Bytes, task: ReportedTask, now: Time) {
        self.in_flight.entry(task.id).or_insert_with(|| {
            let mut reclaimed = InFlight::new(queue, ArrivalSeq::RECLAIMED, now);
            reclaimed.deliveries = 1;
            reclaimed.reported = Some(task.mark);
            reclaimed.note_mark(task.mark);
            reclaimed
        });
    }

    /// Marks the tasks that wait to be written to the worker as redelivered, if `is_in_doubt`
    /// returns true for the queue owner that sent them.
    pub(super) fn mark_waiting(&mut self, is_in_doubt: impl Fn(Instance) -> bool) {
        self.backlog.mark(&mut self.in_flight, &is_in_doubt);
        self.isolation
            .mark_redelivered(&mut self.in_flight, &is_in_doubt);
    }

    /// Answers an invalid command with an error.
    pub(super) fn refuse(&mut self, context: &mut Context, client: ClientId, text: &str) {
        self.send_error(context, client, ["bad_request", text, ""]);
    }

    /// Whether the run of a task that `task` identifies has exceeded its queue's `time-limit`.
    pub(super) fn has_expired(&self, task: ReportedTask) -> bool {
        let in_flight = self.in_flight.get(&task.id);
        in_flight.is_some_and(|it| it.has_expired(task.mark))
    }

    /// Whether the worker has run a task well beyond its queue's `time-limit`. The queue's owner
    /// would have ended the run by now, unless the task was deleted or has gone to another worker.
    pub(super) fn is_overdue(&self, context: &Context, task: ReportedTask) -> bool {
        let in_flight = self.in_flight.get(&task.id);
        in_flight.is_some_and(|running| {
            let limit = context.rule(&running.queue).jobs.time_limit;
            let is_over = |limit| context.now >= running.began_at + limit + MIN_PROGRESS_TIMEOUT;
            running.reported == Some(task.mark) && limit.is_some_and(is_over)
        })
    }

    /// Records that a run of a task has exceeded `time-limit`, and sends the worker an error.
    pub(super) fn expire(&mut self, context: &mut Context, client: ClientId, task: ReportedTask) {
        if let Some(in_flight) = self.in_flight.get_mut(&task.id) {
            in_flight.expire(task.mark);
        }
        let text =
            "the job has exceeded the time-limit of its queue: end it, and send $zmesh.failed";
        self.send_error(
            context,
            client,
            ["time_limit", text, &task.id.shown(task.mark)],
        );
    }

    fn send_error(&mut self, context: &mut Context, client: ClientId, error: [&str; 3]) {
        if self.backlog.enqueue_error(error) {
            context.outputs.push_back(Output::Client(client));
        }
        if self.backlog.unread() >= context.limits.client_bytes {
            context.outputs.push_back(Output::CloseClient(client));
        }
    }

    /// Takes the next bytes to write to the worker's socket. They consist of whole messages.
    pub(super) fn take_bytes(&mut self, limits: &Limits) -> Option<Bytes> {
        self.backlog
            .take_bytes(&mut self.silent, limits.client_bytes)
    }

    /// Cancels the writing of a queue's tasks that wait for a slow worker that does not ack, and
    /// returns their ids. They count as this worker's tasks until the caller ends them.
    pub(super) fn recall(&mut self, queue: &Bytes) -> Option<Vec<TaskId>> {
        self.backlog
            .recall(&mut self.silent, &self.in_flight, queue)
    }

    /// More bytes have been written to the client. Returns the tasks that need no ack and are now
    /// fully written, and so done.
    pub(super) fn note_written(&mut self, bytes: usize) -> Vec<TaskId> {
        self.silent.note_written(bytes)
    }

    pub(super) fn is_isolating(&self) -> bool {
        self.isolation.is_active()
    }

    /// The first task that is held back from the worker, as its position in the order of arrival.
    /// Tasks are held back so that a task suspected of crashing workers runs alone.
    pub(super) fn first_held(&self) -> Option<ArrivalSeq> {
        self.in_flight
            .values()
            .filter(|it| it.is_held)
            .map(|it| it.number)
            .min()
    }

    /// Gives the worker the tasks that need no longer be held back to isolate a task suspected of
    /// crashing workers. Returns whether the set of queues that the worker accepts has changed.
    pub(super) fn release_held(&mut self, context: &mut Context, client: ClientId) -> bool {
        while let Some((task, owner)) = self.isolation.take_held(context, &mut self.in_flight) {
            if self.backlog.enqueue(task, owner) {
                context.outputs.push_back(Output::Client(client));
            }
        }
        self.isolation
            .limit_waiting(context, client, &mut self.in_flight)
    }

    /// Returns tasks that this node holds back from the worker to their queues' owners, as
    /// undelivered. `is_selected` selects the tasks by id and queue.
    pub(super) fn return_held(
        &mut self,
        context: &mut Context,
        client: ClientId,
        is_selected: impl Fn(TaskId, &Bytes) -> bool,
    ) {
        let tasks = &mut self.in_flight;
        self.isolation
            .return_held(context, client, tasks, is_selected);
    }

    /// Restarts the timeout of a task that the worker reports as still running. If the worker has
    /// the task, returns the task's position in the order in which the worker's tasks arrived.
    pub(super) fn note_working(
        &mut self,
        context: &mut Context,
        client: ClientId,
        task: ReportedTask,
    ) -> Option<ArrivalSeq> {
        let in_flight = self.in_flight.get_mut(&task.id)?;
        if in_flight.is_held {
            // Drop the redelivery of the task that this node holds back. The worker is still
            // running the task from an earlier delivery, maybe over another connection.
            in_flight.is_held = false;
            in_flight.deliveries = in_flight.deliveries.max(1);
            self.isolation.cancel(task.id);
        }

        in_flight.timeout_started_at = context.now;
        in_flight.is_late = false;
        if in_flight.reported != Some(task.mark) {
            in_flight.began_at = context.now;
        }

        // Send the first report of progress to the queue's owner at once, and batch later ones. The
        // owner must know of it to let the worker keep the task if this node is lost.
        match in_flight.reported.replace(task.mark) {
            Some(_) => in_flight.is_unsent = true,
            None => send_working(context, client, &in_flight.queue, (vec![task], Vec::new())),
        }
        Some(in_flight.number)
    }

    /// Sends a queue's owner the redelivery marks of the tasks that the worker has reported as
    /// running, or of `only` one of them. Registrations and failures name tasks without marks.
    pub(super) fn send_marks(&self, context: &mut Context, key: &WorkerKey, only: Option<TaskId>) {
        let queue = &key.queue;
        let in_flight = &self.in_flight;
        let ids = match only {
            Some(id) => vec![id],
            None => in_flight.keys().copied().collect(),
        };
        let reported = |id: TaskId| {
            let task = in_flight
                .get(&id)
                .filter(|it| it.queue == *queue && !it.is_late)?;
            task.reported.map(|mark| ReportedTask { id, mark })
        };
        let mut tasks: Vec<_> = ids.into_iter().filter_map(reported).collect();
        tasks.sort_unstable_by_key(|it| it.id);
        if !tasks.is_empty() {
            send_holding(context, key, tasks);
        }
    }

    /// Records the worker's progress on the task that arrived as `number`, and tells the queues'
    /// owners if that is due. Returns whether the caller must schedule [`Worker::send_progress`].
    pub(super) fn note_progress(
        &mut self,
        context: &mut Context,
        client: ClientId,
        number: ArrivalSeq,
    ) -> bool {
        if self.in_flight.is_empty() {
            return false;
        }
        let is_first = self.progress.note(number);
        let is_sent = self.send_progress(context, client);
        is_first && !is_sent
    }

    /// Sends the worker's progress to the queues' owners, which restarts its tasks' timeouts.
    /// Returns `false` without sending if the previous such message is too recent.
    pub(super) fn send_progress(&mut self, context: &mut Context, client: ClientId) -> bool {
        let is_due = self.progress.is_due(context.now);
        if is_due {
            let tasks = &mut self.in_flight;
            self.progress.flush(context, client, tasks, &self.credits);
        }
        is_due
    }

    /// For a worker that has disconnected: returns its tasks by queue, and the kind of failure to
    /// report for them. The kind tells whether the worker had exactly one task.
    pub(super) fn lost_tasks(&self) -> (BTreeMap<Bytes, Vec<TaskId>>, FailureKind) {
        // If the worker does not ack, leave out the tasks that were never written to its socket,
        // because they cannot have crashed it.
        let unwritten = self.backlog.unwritten(&self.silent);
        let mut tasks = Vec::from_iter(&self.in_flight);
        tasks.sort_unstable_by_key(|(id, it)| (it.number, **id));
        tasks.retain(|(id, _)| !unwritten.contains(id));

        let why = match tasks.len() {
            1 => FailureKind::CrashedAlone,
            _ => FailureKind::Crashed,
        };
        let mut queues: BTreeMap<_, _> = self
            .credits
            .queues()
            .chain(self.in_flight.values().map(|it| &it.queue))
            .map(|it| (it.clone(), Vec::new()))
            .collect();
        for (id, InFlight { queue, .. }) in tasks {
            queues.entry(queue.clone()).or_default().push(*id);
        }
        (queues, why)
    }
}
