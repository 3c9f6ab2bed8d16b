//! The methods of [`Queues`] for this node's clients: those that push tasks, and those that work on
//! tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{AckedPush, Queues};
use crate::command::Command;
use crate::mesh::{ClientId, Time};
use crate::output::{Grouped, Inner, InquiryError, Output, PushId};
use crate::settings::{Scope, Shares};
use crate::wire::queues::{Affinity, Inquiry, Outcome, TaskId};
use crate::workers::relay::Reporter;

impl Queues {
    /// A PUSH socket has connected.
    pub fn handle_pusher_opened(&mut self, client: ClientId) {
        self.pushes.open(client);
    }

    /// Forgets a PUSH socket that has disconnected. The tasks that it has pushed are still
    /// delivered.
    pub fn handle_pusher_closed(&mut self, client: ClientId) {
        self.pushes.close(client);
    }

    /// Accepts the tasks that a PUSH socket has sent, at the positions `spans` in `chunk`. If any
    /// task is invalid, returns the error text for the last invalid task.
    pub fn handle_pushes(
        &mut self,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
        now: Time,
    ) -> Option<String> {
        self.enter(now);
        let context = &mut self.context;
        let error = self.pushes.handle_tasks(context, client, chunk, spans);
        self.dispatch_local();
        error
    }

    /// Counts a message from a PUSH socket as refused, because it was too large or had too many
    /// frames. The driver has already skipped its bytes.
    pub fn handle_excess(&mut self) {
        self.pushes.note_refused();
    }

    /// Whether the driver may read more tasks from a client's socket now. If not,
    /// [`Output::Client`] follows when the driver may continue.
    pub fn may_read(&self, client: ClientId) -> bool {
        self.pushes.may_read(client, &self.context.limits)
    }

    /// The sequence numbers of the tasks that this node's clients have pushed, and that are not
    /// committed yet. This node numbers the tasks in the order of their arrival.
    pub fn uncommitted(&self) -> BTreeSet<u64> {
        self.pushes.numbers()
    }

    /// Pushes published messages as tasks into the work queues of the groups that subscribe to
    /// them.
    pub fn handle_grouped(&mut self, messages: &[Grouped], now: Time) {
        self.enter(now);
        let waits_for_room = false;
        self.pushes
            .handle_grouped(&mut self.context, messages, waits_for_room);
        self.dispatch_local();
    }

    /// Handles pushes for which the client wants an ack. Each is acked when its task is committed.
    pub(crate) fn handle_acked_pushes(
        &mut self,
        client: ClientId,
        pushes: Vec<AckedPush>,
        now: Time,
    ) {
        if pushes.is_empty() {
            return;
        }
        self.enter(now);
        self.pushes.handle_acked(&mut self.context, client, pushes);
        self.dispatch_local();
    }

    /// Asks the owner of `queue` to cancel a task for a client. The answer follows as
    /// `Inner::Cancelled` with the same `id`.
    pub(crate) fn handle_cancel(
        &mut self,
        client: ClientId,
        id: PushId,
        queue: Bytes,
        task: TaskId,
        now: Time,
    ) {
        self.enter(now);
        let context = &mut self.context;
        if self.pushes.is_withdrawn() {
            let refusal = Inner::Cancelled(client, id, Err(InquiryError::Leaving));
            return context.outputs.push_back(Output::Inner(refusal));
        }
        self.inquiries
            .add(context, client, id, queue, Inquiry::Cancel(task));
        self.dispatch_local();
    }

    /// Whether a client still waits for this node to ack one of its pushes, or to answer its
    /// request to cancel a task.
    pub(crate) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushes.budget().is_awaited_by(client) || self.inquiries.is_awaited_by(client)
    }

    /// Whether the driver may read more tasks from a restricted client, because the client is
    /// within its share of the node's budget for uncommitted tasks. No output tells when that
    /// changes, so the driver must ask again after a while.
    pub(crate) fn has_share(&self, client: ClientId) -> bool {
        self.pushes.has_share(client, &self.context.limits)
    }

    /// Sets, for each restricted client, the prefixes of the queue names that it may use. A queue
    /// whose name begins with such a prefix counts towards that client's share of the node's limits
    /// on queues.
    pub(crate) fn handle_shares(&mut self, shares: Shares) {
        self.owner.set_shares(&mut self.context, shares);
    }

    /// Adds a client to a group, as a worker of the group's `queue`. With a `credit`, the client
    /// must ack each message. Without a credit, a message is done once it is written to the
    /// client's socket.
    pub fn handle_member(
        &mut self,
        client: ClientId,
        queue: Bytes,
        credit: Option<u32>,
        affinity: Affinity,
        now: Time,
    ) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.join(context, client, queue, credit, affinity);
        self.dispatch_local();
    }

    /// Removes a client from the workers of a group's `queue`, because the client has left the
    /// group.
    pub fn handle_member_left(&mut self, client: ClientId, queue: Bytes, now: Time) {
        self.enter(now);
        self.workers.unwork(&mut self.context, client, queue);
        self.dispatch_local();
    }

    /// A PULL socket has connected. It is a worker for this queue.
    pub fn handle_puller_opened(&mut self, client: ClientId, queue: Bytes, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.pull(context, client, queue);
        self.dispatch_local();
    }

    /// Stops giving tasks of `queue` to a client that is about to be disconnected, such as a PULL
    /// socket or a client of a group.
    pub(crate) fn handle_retired(&mut self, client: ClientId, queue: &Bytes, now: Time) {
        self.enter(now);
        self.workers.unwork_here(&mut self.context, client, queue);
        self.dispatch_local();
    }

    /// Sets whether a worker is temporarily unreachable, as when the uplink to its edge is down. An
    /// unreachable worker keeps the tasks that it has, and gets no new ones.
    pub(crate) fn handle_stalled(&mut self, client: ClientId, is_stalled: bool, now: Time) {
        self.enter(now);
        self.workers
            .set_stalled(&mut self.context, client, is_stalled);
        self.dispatch_local();
    }

    /// Executes a worker's command from a DEALER socket: to start or stop working for a queue, or
    /// to report on a task.
    pub fn handle_command(&mut self, client: ClientId, command: Command, now: Time) {
        self.handle_scoped(client, None, command, now);
    }

    /// Like [`Queues::handle_command`], with the rights of a restricted client in `scope`. If the
    /// client's report on a task is passed to other nodes, they accept it only for a queue that
    /// these rights permit.
    pub(crate) fn handle_scoped(
        &mut self,
        client: ClientId,
        scope: Option<Arc<Scope>>,
        command: Command,
        now: Time,
    ) {
        self.enter(now);
        let context = &mut self.context;
        let workers = &mut self.workers;
        let at = (context.me, client);
        let reporter = Reporter { at, scope };
        match command {
            Command::Work { queue, credit } => workers.work(context, client, queue, credit),
            Command::Unwork { queue } => workers.unwork(context, client, queue),
            Command::Done { id } => workers.handle_report(context, reporter, &id, Outcome::Done),
            Command::Working { id } => {
                workers.handle_report(context, reporter, &id, Outcome::Working);
            }
            Command::Failed { id, reason } => {
                workers.handle_report(context, reporter, &id, Outcome::Failed(reason));
            }
            Command::Retry { id, delay, reason } => {
                let outcome = Outcome::Deferred(delay.as_millis() as u64, reason);
                workers.handle_report(context, reporter, &id, outcome);
            }
            Command::Reject { id, reason } => {
                workers.handle_report(context, reporter, &id, Outcome::Rejected(reason));
            }
            // Ignore all other commands, because they are not those of a queue's worker.
            _ => {}
        }

        self.dispatch_local();
    }

    /// The queue of the task with this `id`, if the task is in flight at a worker of this node. The
    /// worker `client` is searched first.
    pub(crate) fn queue_of(&self, client: ClientId, id: &[u8]) -> Option<&Bytes> {
        self.workers.queue_of(client, TaskId::parse(id)?)
    }

    /// A worker has disconnected.
    pub fn handle_client_closed(&mut self, client: ClientId, now: Time) {
        self.enter(now);
        self.workers.remove(&mut self.context, client);
        self.dispatch_local();
    }

    /// Takes the next tasks to write to a worker's socket, as the bytes of whole messages.
    pub fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
        self.workers.take_bytes(&mut self.context, client)
    }

    /// Notes that the driver has written another `bytes` bytes from [`Queues::take_segment`] to a
    /// worker's socket.
    pub fn handle_written(&mut self, client: ClientId, bytes: usize, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.handle_written(context, client, bytes);
        self.dispatch_local();
    }

    /// Whether a draining node may disconnect a worker, because it need not wait for any task in
    /// flight at that worker.
    pub fn is_idle(&self, client: ClientId) -> bool {
        !self.workers.is_awaited(client)
    }

    /// The names of the groups with a message that a client of this node is working on, and that
    /// has not timed out.
    pub(crate) fn groups_with_jobs(&self, now: Time) -> BTreeSet<Bytes> {
        self.workers.groups_with_jobs(&self.context, now)
    }

    /// Notes for each queue of the groups with several prefixes whether it has members now.
    pub(crate) fn note_presence<'a>(
        &mut self,
        queues: impl Iterator<Item = (&'a Bytes, bool)> + Clone,
        now: Time,
    ) {
        let now = self.context.mesh.awake_time(now);
        self.owner.presence.observe(queues, now);
    }

    /// Whether a client is a worker.
    pub fn works(&self, client: ClientId) -> bool {
        self.workers.works(client)
    }

    /// Whether a client works for several queues.
    pub(crate) fn has_several(&self, client: ClientId) -> bool {
        self.workers.queues_of(client).nth(1).is_some()
    }

    /// Whether a client gets tasks without reporting them as done or failed, as a PULL socket does.
    pub fn is_silent(&self, client: ClientId) -> bool {
        self.workers.is_silent(client)
    }

    /// The number of tasks that a worker has been given and has not finished yet.
    pub fn in_flight_of(&self, client: ClientId) -> usize {
        self.workers.in_flight_of(client)
    }
}
