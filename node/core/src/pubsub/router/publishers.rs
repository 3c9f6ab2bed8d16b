//! Handles the messages of this node's publishers, and decides when the node must stop reading from
//! a publisher.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{FlushProgress, Router};
use crate::mesh::{ClientId, Time};
use crate::output::{PublishError, Receipt};
use crate::peers::Sessions;
use crate::pubsub::publish::origin::{Acked, Waiting};
use crate::pubsub::remote::joining::OpenFlush;
use crate::pubsub::{DropReason, MessageParts};

impl Router {
    /// Routes messages that a client has published. `spans` are the positions of these messages in
    /// the read buffer `chunk`.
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
        let context = &mut self.context;
        let owner = &mut self.owner;
        let receiver = &mut self.receiver;
        self.origin
            .handle_publish(context, owner, receiver, client, chunk, spans);
    }

    /// Publishes a message for which the client wants an ack. The outcome follows as
    /// `Inner::Published` or `Inner::Unpublished` with the same `id`. `key` is the message's
    /// idempotency key.
    pub fn handle_acked_publish(
        &mut self,
        sessions: &mut Sessions,
        client: ClientId,
        id: Bytes,
        key: u128,
        parts: MessageParts<'_>,
        now: Time,
    ) {
        if self.context.at(now).has_stood_still() {
            self.handle_timeout(sessions, now);
        }
        let (topic, rest) = parts;
        let acked = Acked {
            id,
            key,
            topic: Bytes::copy_from_slice(topic),
            rest: Bytes::copy_from_slice(rest),
            read_at: self.context.now,
        };

        if self.members.joining.may_be_skipped() && !self.members.joining.is_paused() {
            self.origin.hold(Waiting::Acked(client, acked));
            match self.members.joining.flush() {
                Some(_) => self.members.joining.await_flush(client),
                None => self.begin_flush(),
            }
            return;
        }
        if self.members.joining.holds(client) {
            return self.origin.hold(Waiting::Acked(client, acked));
        }
        let context = &mut self.context;
        let owner = &mut self.owner;
        let receiver = &mut self.receiver;
        self.origin
            .handle_acked_publish(context, owner, receiver, client, acked);
    }

    /// Counts a published message as dropped, because it was too large or had too many frames. The
    /// driver has already skipped its bytes.
    pub fn handle_excess(&mut self) {
        self.context.stats.taken_messages += 1;
        self.context.stats.drop(DropReason::OverLimit, 1, 0);
    }

    /// Notes that the work queue of one group has accepted an acked message, or has refused it with
    /// `error`. `receipt` identifies the message. The publisher gets its answer once the message
    /// waits for no other group or node.
    pub fn handle_group_has(&mut self, receipt: Receipt, error: Option<PublishError>) {
        let acked = &mut self.origin.in_flight.acked;
        acked.handle_group_has(&mut self.context, receipt, error);
    }

    /// Sends a trace: a probe that takes the same route as a message on `topic`. Each node on that
    /// route reports the trace, and no subscriber receives it.
    pub fn handle_trace(&mut self, id: u64, topic: &[u8], now: Time) {
        let owner = &mut self.owner;
        let receiver = &mut self.receiver;
        let context = self.context.at(now);
        self.origin
            .handle_trace(context, owner, receiver, id, topic);
    }

    /// Whether the driver may read more messages from a publisher's socket now. If not,
    /// [`Output::Client`](crate::output::Output::Client) follows when the driver may continue.
    pub fn may_read(&mut self, client: ClientId) -> bool {
        if self.members.joining.holds(client) {
            self.context.publishers.pause(client);
            return false;
        }
        self.context.publishers.may_read(client)
    }

    /// Whether the driver may read from a client's REQ, DEALER or REP socket now. Back-pressure
    /// stops such a client only for messages that it has published itself, not for those of other
    /// publishers.
    pub fn may_read_dealer(&mut self, client: ClientId) -> bool {
        // Keep reading while a flush is under way. A value that waited in its socket would get too
        // late a stamp, and could replace a later value. Writes from edges already have a stamp.
        let joining = &self.members.joining;
        let reads_ahead =
            !joining.is_paused() && !client.is_internal() && self.origin.backlog.has_room();
        let is_held = joining.holds(client) && !reads_ahead;

        if !is_held && self.context.publishers.may_read_dealer(client) {
            return true;
        }
        self.may_read(client)
    }

    /// Publishes the messages that were held back because this node may have missed subscriptions
    /// of other nodes, for example during a pause. Does nothing while this node still waits for the
    /// peers' answers that bring it up to date.
    pub(super) fn resume(&mut self) {
        if self.members.joining.take_resumed() {
            let was_paused = true;
            self.release(self.origin.backlog.len(), was_paused);
        }

        while let Some(flush) = self.members.joining.flush()
            && self.flush_progress(flush.id) != FlushProgress::Waiting
            && !self.members.joining.is_paused()
        {
            let count = if self.members.joining.may_be_skipped() {
                flush.covered
            } else {
                self.origin.backlog.len()
            };
            let was_paused = false;
            self.release(count, was_paused);
        }
    }

    /// Publishes the first `count` entries of the backlog, and begins a flush for the others.
    fn release(&mut self, count: usize, was_paused: bool) {
        self.members.joining.end_flush();
        let context = &mut self.context;
        self.origin.take_backlog(
            context,
            &mut self.owner,
            &mut self.receiver,
            count,
            was_paused,
        );
        context.resume_publishers();

        if self.origin.backlog.len() > 0 {
            self.begin_flush();
        }
    }

    /// Requests a flush for all messages that are held back now.
    fn begin_flush(&mut self) {
        let flush = OpenFlush {
            id: self.request_flush(),
            covered: self.origin.backlog.len(),
        };
        self.members
            .joining
            .begin_flush(flush, self.origin.backlog.clients());
    }
}
