//! The inputs from publishers, and when they have to wait.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::output::{PublishError, Receipt};
use crate::peers::Sessions;
use crate::pubsub::DropReason;
use crate::pubsub::publish::origin::{Acked, Waiting};

impl Router {
    /// A client has published messages. `spans` are their positions in the buffer.
    pub fn handle_publish(
        &mut self,
        sessions: &mut Sessions,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
        now: Time,
    ) {
        if self.context.at(now).has_stood_still() {
            self.handle_timeout(sessions, now);
        }
        if self.members.joining.holds(client) {
            let waiting = Waiting::Published(client, chunk.clone(), spans.to_vec());
            return self.origin.hold(waiting);
        }
        let (context, owner, receiver) = (&mut self.context, &mut self.owner, &mut self.receiver);
        self.origin
            .handle_publish(context, owner, receiver, client, chunk, spans);
    }

    /// A client publishes an acked message: `Inner::Published` or `Inner::Unpublished` with this
    /// id follows. `key` is its deduplication key, and `rest` are the frames after the topic, with
    /// their headers.
    pub fn handle_acked_publish(
        &mut self,
        sessions: &mut Sessions,
        client: ClientId,
        id: Bytes,
        key: u128,
        (topic, rest): (&[u8], &[u8]),
        now: Time,
    ) {
        if self.context.at(now).has_stood_still() {
            self.handle_timeout(sessions, now);
        }
        let acked = Acked {
            id,
            key,
            topic: Bytes::copy_from_slice(topic),
            rest: Bytes::copy_from_slice(rest),
        };
        if self.members.joining.may_be_skipped() && !self.members.joining.holds(client) {
            let flush = self.request_flush();
            self.members.joining.await_flush(client, flush);
        }
        if self.members.joining.holds(client) {
            return self.origin.hold(Waiting::Acked(client, acked));
        }
        let (context, owner, receiver) = (&mut self.context, &mut self.owner, &mut self.receiver);
        self.origin
            .handle_acked_publish(context, owner, receiver, client, acked);
    }

    /// A client has published a message over the limits, which the reader skipped.
    pub fn handle_excess(&mut self) {
        self.context.stats.taken_messages += 1;
        self.context.stats.drop(DropReason::OverLimit, 1, 0);
    }

    /// A group's work queue has taken an acked message, unless there is an error.
    pub fn handle_group_has(&mut self, receipt: Receipt, error: Option<PublishError>) {
        let acked = &mut self.origin.in_flight.acked;
        acked.handle_group_has(&mut self.context, receipt, error);
    }

    /// Sends a trace message, which is forwarded like a message on this topic.
    pub fn handle_trace(&mut self, id: u64, topic: &[u8], now: Time) {
        let (owner, receiver) = (&mut self.owner, &mut self.receiver);
        let context = self.context.at(now);
        self.origin
            .handle_trace(context, owner, receiver, id, topic);
    }

    /// Whether a client may be read now. If not, [`Output::Client`] follows when it may.
    ///
    /// [`Output::Client`]: crate::output::Output::Client
    pub fn may_read(&mut self, client: ClientId) -> bool {
        if self.members.joining.holds(client) {
            self.context.publishers.pause(client);
            return false;
        }
        self.context.publishers.may_read(client)
    }

    /// Whether a client with a REQ, DEALER or REP socket may be read now. Only its own published
    /// messages can pause it.
    pub fn may_read_dealer(&mut self, client: ClientId) -> bool {
        !self.members.joining.holds(client) && self.context.publishers.may_read_dealer(client)
            || self.may_read(client)
    }

    /// Publishes the messages that were held back while this node may have lacked subscriptions, as
    /// after a pause. Does nothing until the wait for the members' answers is over.
    pub(super) fn resume(&mut self) {
        let flush = self.members.joining.flush();
        let has_passed = flush.is_some_and(|it| self.has_passed(it) != Some(false));
        let joining = &mut self.members.joining;
        let was_paused = joining.take_resumed();
        if was_paused || has_passed && !joining.is_paused() {
            joining.end_flush();
            let (context, origin) = (&mut self.context, &mut self.origin);
            origin.take_backlog(context, &mut self.owner, &mut self.receiver, was_paused);
            context.resume_publishers();
        }
    }
}
