//! Passes the inputs of this node's clients to the roles for pushers and for workers.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{AckedPush, Queues};
use crate::command::Command;
use crate::mesh::{ClientId, Time};
use crate::output::{Grouped, Inner, InquiryError, Output, PushId};
use crate::settings::{Scope, Shares};
use crate::wire::queues::{Inquiry, Outcome, TaskId};
use crate::workers::relay::Reporter;

impl Queues {
    /// A PUSH socket has connected.
    pub fn handle_pusher_opened(&mut self, client: ClientId) {
        self.pushes.open(client);
    }

    /// A PUSH socket has disconnected. Its tasks stay.
    pub fn handle_pusher_closed(&mut self, client: ClientId) {
        self.pushes.close(client);
    }

    /// A PUSH socket has sent tasks. Returns the error of the last invalid one.
    pub fn handle_pushes(
        &mut self,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
        now: Time,
    ) -> Option<String> {
        self.enter(now);
        let context = &mut self.context;
        let wrong = self.pushes.handle_tasks(context, client, chunk, spans);
        self.dispatch_local();
        wrong
    }

    /// A message of a PUSH socket exceeded the limits, and was dropped.
    pub fn handle_excess(&mut self) {
        self.pushes.note_refused();
    }

    /// Whether a pusher may be read now. If not, [`Output::Client`] follows when it may.
    pub fn may_read(&self, client: ClientId) -> bool {
        self.pushes.may_read(client, &self.context.limits)
    }

    /// A client wants its pushes to a full queue refused, so that the node can go on reading its
    /// connection.
    pub(crate) fn handle_refusals_wanted(&mut self, client: ClientId) {
        self.pushes.refuse_when_full(client);
    }

    /// Accepts a client's pushes to a queue again. After a refused push, later ones must wait for
    /// its resend, and the client now says that it will not resend.
    pub(crate) fn handle_resume(&mut self, client: ClientId, queue: &[u8]) {
        self.pushes.resume(client, queue);
    }

    /// The numbers of uncommitted tasks, in the order of their arrival.
    pub fn uncommitted(&self) -> BTreeSet<u64> {
        self.pushes.numbers()
    }

    /// Adds published messages to the queues of groups.
    pub fn handle_grouped(&mut self, messages: &[Grouped], now: Time) {
        self.enter(now);
        self.pushes
            .handle_grouped(&mut self.context, messages, false);
        self.dispatch_local();
    }

    /// A client has sent acked pushes.
    pub(crate) fn handle_acked_pushes(&mut self, client: ClientId, all: Vec<AckedPush>, now: Time) {
        if all.is_empty() {
            return;
        }
        self.enter(now);
        self.pushes.handle_acked(&mut self.context, client, all);
        self.dispatch_local();
    }

    /// A client cancels a task.
    pub(crate) fn handle_cancel(
        &mut self,
        (client, id): (ClientId, PushId),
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
        (self.inquiries).add(context, (client, id), queue, Inquiry::Cancel(task));
        self.dispatch_local();
    }

    /// Whether a client waits for the answer to a push or a cancellation.
    pub(crate) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushes.budget().is_awaited_by(client) || self.inquiries.is_awaited_by(client)
    }

    /// Whether a restricted pusher is within its share of the budget, and so may be read. No output
    /// tells when that changes, so the driver must ask again after a while.
    pub(crate) fn has_share(&self, client: ClientId) -> bool {
        self.pushes.has_share(client, &self.context.limits)
    }

    /// Sets or removes the name of a restricted client. All connections with one name share a
    /// budget for uncommitted tasks.
    pub(crate) fn handle_share(&mut self, client: ClientId, name: Option<&str>) {
        self.pushes.set_name(client, name);
    }

    /// Replaces the prefixes of the queue names that each restricted client may use. A queue counts
    /// towards the limits of the client whose prefix it has.
    pub(crate) fn handle_shares(&mut self, shares: Shares) {
        self.owner.set_shares(&mut self.context, shares);
    }

    /// A client joins a group. With a credit, it reports which messages it has done. Without one, a
    /// message is done when it is written. `sticky` keeps the messages of a topic together.
    pub fn handle_member(
        &mut self,
        client: ClientId,
        queue: Bytes,
        credit: Option<u32>,
        sticky: bool,
        now: Time,
    ) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.join(context, client, queue, credit, sticky);
        self.dispatch_local();
    }

    /// A client leaves a group.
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

    /// A PULL socket gets no more tasks.
    pub(crate) fn handle_retired(&mut self, client: ClientId, queue: &Bytes, now: Time) {
        self.enter(now);
        self.workers.unwork_here(&mut self.context, client, queue);
        self.dispatch_local();
    }

    /// A worker is out of reach, or back. Meanwhile, it keeps its tasks and gets no new ones.
    pub(crate) fn handle_stalled(&mut self, client: ClientId, is_stalled: bool, now: Time) {
        self.enter(now);
        self.workers
            .set_stalled(&mut self.context, client, is_stalled);
        self.dispatch_local();
    }

    /// A DEALER socket sends a command about queues.
    pub fn handle_command(&mut self, client: ClientId, command: Command, now: Time) {
        self.handle_scoped(client, None, command, now);
    }

    /// Like [`Queues::handle_command`]. With a `scope`, other nodes accept the client's reports on
    /// tasks only for the queues that the scope permits.
    pub(crate) fn handle_scoped(
        &mut self,
        client: ClientId,
        scope: Option<Arc<Scope>>,
        command: Command,
        now: Time,
    ) {
        self.enter(now);
        let (context, workers) = (&mut self.context, &mut self.workers);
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
            // Other commands are not about queues.
            _ => {}
        }
        self.dispatch_local();
    }

    /// The queue of a task that a client names, if a client of this node has the task.
    pub(crate) fn queue_of(&self, client: ClientId, id: &[u8]) -> Option<&Bytes> {
        self.workers.queue_of(client, TaskId::parse(id)?)
    }

    /// The tasks of a client with their queues, in no order.
    pub(crate) fn tasks_of(&self, client: ClientId) -> impl Iterator<Item = (TaskId, &Bytes)> {
        self.workers.tasks_of(client)
    }

    /// A worker has disconnected.
    pub fn handle_client_closed(&mut self, client: ClientId, now: Time) {
        self.enter(now);
        self.workers.remove(&mut self.context, client);
        self.dispatch_local();
    }

    /// The next bytes to write to a client: whole messages.
    pub fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
        self.workers.take_bytes(&mut self.context, client)
    }

    /// More bytes of a worker's segment from [`Queues::take_segment`] have been written.
    pub fn handle_written(&mut self, client: ClientId, bytes: usize, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.handle_written(context, client, bytes);
        self.dispatch_local();
    }

    /// Whether a client has no task that its connection must stay open for.
    pub fn is_idle(&self, client: ClientId) -> bool {
        // Tasks that stay on the disk need no worker to finish them first.
        !self.workers.is_awaited(client) || self.context.mesh.stops_on_disk()
    }

    /// The groups for which a client of this node is working on a message, and is not late with it.
    pub(crate) fn groups_with_jobs(&self, now: Time) -> BTreeSet<Bytes> {
        self.workers.groups_with_jobs(&self.context, now)
    }

    /// Notes which groups have durable subscribers. These groups keep their backlog as long as
    /// groups whose members ack.
    pub(crate) fn note_durable_groups(&mut self, is_durable: impl Fn(&[u8]) -> bool) {
        self.owner.note_durable_groups(is_durable);
    }

    /// Whether a client is a worker.
    pub fn works(&self, client: ClientId) -> bool {
        self.workers.works(client)
    }

    /// Whether a client works for several queues.
    pub(crate) fn has_several(&self, client: ClientId) -> bool {
        self.workers.queues_of(client).nth(1).is_some()
    }

    /// Whether a client is a worker that does not report outcomes.
    pub fn is_silent(&self, client: ClientId) -> bool {
        self.workers.is_silent(client)
    }

    /// The number of tasks that a client has.
    pub fn in_flight_of(&self, client: ClientId) -> usize {
        self.workers.in_flight_of(client)
    }
}
