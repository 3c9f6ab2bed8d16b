//! Published messages that some interested node does not have yet.
//!
//! [`InFlight`] knows who waits for these messages: publishers that want an ack or need their
//! budget back, and origins that sent the messages here because this node owns their topics.

mod owners;

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use super::acked::AckedPublishing;
use super::flight::{Flight, Source, Stage, Tally};
use super::hand_off::HandOff;
use super::outbox::{Assigned, New, Outbox, Undone};
use super::trace::trace_of;
use crate::memory::prefetch;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::{Hop, Inner, Output, Receipt};
use crate::pubsub::context::{Context, EXEMPT_SHARE};
use crate::stats::Amount;
use crate::wire::pubsub::RecordAck;
use crate::wire::{Stamp, StreamId};

/// The published messages that this node has sent as their origin or owner, and that some
/// interested node has yet to ack.
///
/// Invariant: a message of a local client is in `outbox` or counts in `direct` until it is done.
/// Its share of the budgets is given back exactly once.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Messages on topics with one order, until their owner reports them as done.
    outbox: Outbox,
    hand_off: HandOff,
    pub(crate) acked: AckedPublishing,
    direct: Direct,
    /// Increases whenever the preferred owner of a partition may have changed.
    ring_version: u64,
    /// The records to send before the core finishes its current input, each with the owner that
    /// gets it.
    due: VecDeque<(Instance, Undone)>,
    /// Whether an origin has reported that it has no room to keep the messages that only dead nodes
    /// lack. This node, as the owner of their topics, must then drop them by ending its sessions to
    /// the dead nodes.
    is_overfull: bool,
}

/// Counts the unacked messages that this node has sent straight to the interested nodes, rather
/// than to an owner.
#[derive(Clone, Copy, Debug, Default)]
struct Direct {
    /// The number of messages from this node's clients, on topics without one order, that some
    /// interested node has yet to ack.
    messages: u64,
    bytes: usize,
    /// The number of records that some living node has yet to ack. Messages whose publisher is
    /// connected here and has asked for an ack do not count.
    unasked: u64,
    /// The cut-off time that [`InFlight::mark`] has set: a drain waits for the messages that were
    /// in flight then.
    marked_at: Option<Time>,
    /// How many of the records in `unasked` were in flight at `marked_at`.
    marked: u64,
}

impl InFlight {
    pub(crate) fn set_clock_start(&mut self, stamp: Stamp) {
        self.outbox.set_clock_start(stamp);
    }

    /// Hints that a record of this stream is about to be numbered or finished.
    pub(crate) fn prefetch(&self, stream: StreamId) {
        self.outbox.prefetch(stream);
    }

    /// Gives sequence numbers to a record on topics with one order, charges it to its publisher's
    /// budget, and chooses the owner to send it to. Keeps the record until that owner reports it as
    /// done.
    pub(crate) fn assign(&mut self, context: &mut Context, new: New) -> Assigned {
        context.stats.taken_messages += u64::from(new.count);
        context.stats.taken_bytes += new.body.len() as u64;
        let publishers = &mut context.publishers;
        publishers.count_taken(new.client, new.count.into());
        publishers.charge(new.client, new.body.len());
        let stream = new.stream;
        let desired = || owners::desired(context, &self.hand_off, stream);
        self.outbox.add(new, self.ring_version, desired)
    }

    /// Handles an owner's report that all interested nodes have a record from this node. Forgets
    /// the record, frees its publisher's budget, and answers a publisher that waits for an ack.
    pub(crate) fn finish(&mut self, context: &mut Context, ack: RecordAck) {
        let RecordAck {
            stream,
            last,
            receivers,
        } = ack;
        let (record, may_move) = self.outbox.remove_done(stream, last);
        if let Some(record) = record {
            let count = u64::from(record.header.count);
            context.stats.done_messages += count;
            let took = context.now.saturating_sub(record.taken_at);
            context.stats.done_times.observe(took, count);
            if let Some(id) = trace_of(&record, context.limits.frames) {
                context.outputs.push_back(Output::Hop(id, Hop::Done));
            }
            self.release_publisher(context, &record, receivers);
        }

        if may_move {
            self.review_owner(context, stream);
            self.hand_off.review_streams(context, &self.outbox);
        }
    }

    /// Exempts records on topics with one order from their publishers' budgets, as far as memory
    /// allows, because their owners may wait for a stalled or slow node. Applies to the records
    /// published no later than `since`, if `applies_to` accepts their owner and publisher.
    pub(crate) fn exempt(
        &mut self,
        context: &mut Context,
        since: Time,
        applies_to: impl Fn(Instance, ClientId) -> bool,
    ) {
        let max_bytes = context.limits.node_budget / EXEMPT_SHARE;
        let exempt = self.outbox.exempt(since, max_bytes, applies_to);
        discharge(context, exempt);
    }

    /// Begins to track messages that have just been queued for all interested nodes. They stay in
    /// flight until the last node has acked them.
    pub(crate) fn begin_flight(&mut self, context: &mut Context, flight: Rc<Flight>) {
        if !flight.is_acked_publish() {
            self.direct.unasked += 1;
        }
        if self.is_marked(&flight) {
            self.direct.marked += 1;
        }
        self.answer_if_due(context, &flight);
        if Rc::strong_count(&flight) > 1 {
            if let Source::Client { client, .. } = flight.source {
                self.direct.messages += flight.messages;
                self.direct.bytes += flight.bytes;
                context.publishers.count_taken(client, flight.messages);
                if flight.budget_acks.get() > 0 {
                    context.publishers.charge(client, flight.bytes);
                    flight.charged.set(true);
                    if context.publishers.is_half_used(client) {
                        flight.is_awaited.set(true);
                        context.ask_for_acks();
                    }
                }
            }
            return;
        }

        if let Source::Client { client, .. } = flight.source {
            context.publishers.count_taken(client, flight.messages);
        }
        if let Some(flight) = Rc::into_inner(flight) {
            count_done(context, &flight);
        }
    }

    /// Updates the records of a batch that a peer has acked, or never will. For records that wait
    /// for no other node, frees their publishers' budgets and sends the acks that are due.
    pub(crate) fn release_batch(&mut self, context: &mut Context, tally: Tally) {
        let mut resumed = Vec::new();
        let at = context.now.saturating_sub(tally.put_off);
        for flight in &tally.flights {
            prefetch(&**flight);
        }

        for flight in &tally.flights {
            if let Source::Stream { origin, stream } = flight.source
                && origin == context.me
            {
                self.prefetch(stream);
            }
        }

        for flight in tally.flights {
            flight.done_at.set(flight.done_at.get().max(at));
            if !tally.exempt {
                flight.count_budget_ack(&mut context.publishers, &mut resumed);
            }
            flight.close(tally.excused);
            self.answer_if_due(context, &flight);
            if let Some(flight) = Rc::into_inner(flight) {
                if matches!(flight.source, Source::Client { .. }) {
                    self.direct.messages -= flight.messages;
                    self.direct.bytes -= flight.bytes;
                }
                count_done(context, &flight);
            }
        }

        context.wake(resumed);
    }

    /// Lets the answers to these messages' publishers go ahead without the ack of a node that is
    /// considered dead.
    pub(crate) fn excuse(&mut self, context: &mut Context, flights: Vec<Rc<Flight>>) {
        for flight in flights {
            flight.excuse();
            self.answer_if_due(context, &flight);
        }
    }

    /// Once all living interested nodes have a record, notifies the waiting sender: a local
    /// publisher that asked for an ack, or the origin that sent the record to this owner.
    fn answer_if_due(&mut self, context: &mut Context, flight: &Flight) {
        let Some((last, stage)) = flight.advance() else {
            return;
        };

        let is_first = last == Stage::Sent;
        let receivers = flight.receivers();
        if is_first && !flight.is_acked_publish() {
            self.direct.unasked -= 1;
        }
        if is_first && self.is_marked(flight) {
            self.direct.marked -= 1;
        }

        match flight.source {
            Source::Client {
                acked_on: Some(partition),
                ..
            } if is_first => {
                self.acked.discharge(partition, flight.bytes);
                let receipt = (StreamId::DIRECT, flight.number);
                self.acked.handle_published(context, receipt, receivers);
            }
            Source::Client { .. } => {}
            // Report last values to their origin as done even if dead nodes lack them, because the
            // owner's log preserves their order. Otherwise the origin would keep them, and its
            // resend could replace a later value.
            Source::Stream { origin, stream } if stream.is_values() => {
                let record = RecordAck {
                    stream,
                    last: flight.number,
                    receivers,
                };
                context.outputs.push_back(Output::Inner(match stage {
                    Stage::Done => Inner::MarkDelivered(origin, record),
                    _ => Inner::MarkReached(origin, record),
                }));
                if is_first && !context.mesh.defers_acks() {
                    self.report_done(context, origin, record);
                }
            }
            Source::Stream { origin, stream } => {
                let record = RecordAck {
                    stream,
                    last: flight.number,
                    receivers,
                };
                match stage {
                    Stage::Done => self.report_done(context, origin, record),
                    _ => self.report_reached(context, origin, record),
                }
            }
        }
    }

    fn report_reached(&mut self, context: &mut Context, origin: Instance, record: RecordAck) {
        if origin == context.me {
            self.handle_reached(context, origin, record);
        } else if let Some(peer) = context.peers.by_instance_mut(origin)
            && peer.is_member()
        {
            peer.traffic.due.queue_reached(record);
            context.outputs.push_back(Output::Link(origin));
        }
    }

    /// Handles an owner's report that only dead nodes lack a record, and lets its publisher
    /// continue. This node keeps the record: if those nodes return, a new owner must send it to
    /// them before newer records. If there is no room to keep it, tells the owner to give up on the
    /// dead nodes.
    pub(crate) fn handle_reached(
        &mut self,
        context: &mut Context,
        owner: Instance,
        record: RecordAck,
    ) {
        let RecordAck {
            stream,
            last,
            receivers,
        } = record;
        let max_bytes = context.limits.node_budget / EXEMPT_SHARE;
        match self.outbox.mark_reached(stream, last, max_bytes) {
            Some(record) => self.release_publisher(context, &record, receivers),
            None if !self.outbox.has(stream, last) => {}
            None if owner == context.me => self.handle_overfull(),
            None => {
                if let Some(peer) = context.peers.by_instance_mut(owner) {
                    peer.traffic.due.queue_overfull();
                    context.outputs.push_back(Output::Link(owner));
                }
            }
        }
    }

    /// Notes an origin's report that it has no room to keep the records that only dead nodes lack.
    /// At the next tick, this node ends its sessions to the dead nodes that have unacked messages.
    pub(crate) fn handle_overfull(&mut self) {
        self.is_overfull = true;
    }

    /// Whether an origin has reported since the last call that it has no room for the records that
    /// dead nodes lack.
    pub(crate) fn take_overfull(&mut self) -> bool {
        std::mem::take(&mut self.is_overfull)
    }

    fn release_publisher(&mut self, context: &mut Context, record: &Undone, receivers: u32) {
        let header = record.header;
        let bytes = record.body.len();
        if let Some(partition) = record.acked_on {
            self.acked.discharge(partition, bytes);
            let receipt = (header.stream, header.last());
            self.acked.handle_published(context, receipt, receivers);
        }
        if !record.exempt {
            discharge(context, [(ClientId(header.publisher), bytes)]);
        }
    }

    /// As the owner of a record's topics, tells its origin that the record is delivered, so that
    /// the origin can forget it.
    pub(crate) fn report_done(
        &mut self,
        context: &mut Context,
        origin: Instance,
        record: RecordAck,
    ) {
        if origin == context.me {
            self.finish(context, record);
        } else if let Some(peer) = context.peers.by_instance_mut(origin)
            && peer.is_member()
            && peer.traffic.due.queue_done(record)
        {
            context.outputs.push_back(Output::Link(origin));
        }
    }

    /// Copies the records that owners have yet to report as done out of their read buffers, so that
    /// those large buffers can be freed.
    pub(crate) fn compact(&mut self) {
        self.outbox.compact();
    }

    /// The number of messages from this node's clients that some interested node has yet to ack.
    pub(crate) fn undone_messages(&self) -> u64 {
        self.outbox.undone_messages() + self.direct.messages
    }

    /// The count and bytes of local clients' messages in flight, by the owner of their topics.
    /// Topics without one order count under `me`. Leaves out the messages that, according to their
    /// owner, only dead nodes lack.
    pub(crate) fn undone_by_owner(&self, me: Instance) -> BTreeMap<Instance, Amount> {
        let mut undone = BTreeMap::<Instance, Amount>::new();
        for (target, record) in self
            .outbox
            .undone()
            .filter(|(_, record)| !record.is_reached)
        {
            let amount = undone.entry(target).or_default();
            amount.add(record.header.count.into(), record.body.len());
        }
        if self.direct.messages > 0 {
            let amount = undone.entry(me).or_default();
            amount.add(self.direct.messages, self.direct.bytes);
        }
        undone
    }

    /// The number of partitions whose new messages wait here for a change of owner.
    pub(crate) fn moving(&self) -> usize {
        self.outbox.moving()
    }

    /// The number of this node's messages in flight in `stream`, and whether new ones wait for a
    /// change of owner. `StreamId::DIRECT` stands for all topics without one order.
    pub(crate) fn stream_status(&self, stream: StreamId) -> (u64, bool) {
        match stream {
            StreamId::DIRECT => (self.direct.messages, false),
            _ => self.outbox.stream_status(stream),
        }
    }

    /// Marks the messages that are in flight now, so that a drain can wait for just these.
    pub(crate) fn mark(&mut self, now: Time) {
        self.direct.marked_at = Some(now);
        self.direct.marked = self.direct.unasked;
    }

    fn is_marked(&self, flight: &Flight) -> bool {
        Some(flight.taken_at) <= self.direct.marked_at && !flight.is_acked_publish()
    }

    /// Whether a living node lacks a message that was in flight at [`InFlight::mark`].
    pub(crate) fn has_marked(&self) -> bool {
        let mut undone = self
            .outbox
            .undone()
            .filter(|(_, record)| !record.is_reached);
        self.direct.marked > 0
            || undone.any(|(_, record)| Some(record.taken_at) <= self.direct.marked_at)
    }

    /// Whether no message is in flight. With `ignores_acked`, messages whose publisher has asked
    /// for an ack do not count.
    pub(crate) fn is_drained(&self, ignores_acked: bool) -> bool {
        let mut undone = self
            .outbox
            .undone()
            .filter(|(_, record)| !record.is_reached);
        self.direct.unasked == 0
            && (ignores_acked || self.direct.messages == 0)
            && undone.all(|(_, record)| ignores_acked && record.acked_on.is_some())
    }

    /// Whether owners have changed, and this node still waits for some other node to switch to the
    /// new owners. That node may still send messages on topics with one order to a former owner.
    pub(crate) fn is_handing_off(&self) -> bool {
        self.hand_off().is_waiting()
    }

    /// Whether the acked message that `receipt` identifies waits if the work queue of a group is
    /// full, instead of failing.
    pub(crate) fn is_patient(&self, receipt: Receipt) -> bool {
        self.acked.is_patient(receipt)
    }
}

/// Frees the budget that some records took, and wakes the publishers that may continue. Each item
/// is a record's publisher and its length in bytes.
fn discharge(context: &mut Context, messages: impl IntoIterator<Item = (ClientId, usize)>) {
    let mut resumed = Vec::new();
    for (client, bytes) in messages {
        context.publishers.discharge(client, bytes, &mut resumed);
    }
    context.wake(resumed);
}

/// Adds a local client's record to the statistics of completed messages and their latency. Called
/// once each interested node has acked the record, or never will.
fn count_done(context: &mut Context, flight: &Flight) {
    let Source::Client { trace, .. } = flight.source else {
        return;
    };
    context.stats.done_messages += flight.messages;
    let took: Time = flight.done_at.get().saturating_sub(flight.taken_at);
    context.stats.done_times.observe(took, flight.messages);
    if let Some(id) = trace {
        context.outputs.push_back(Output::Hop(id, Hop::Done));
    }
}
