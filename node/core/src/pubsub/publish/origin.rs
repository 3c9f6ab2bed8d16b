//! The role of a publisher's node. It sends messages to all interested nodes, or to the owner of
//! their topic if that has one order for all publishers.

mod accumulating;
mod acked;
mod backlog;
mod guarded;
mod newcomer;
mod pacing;
mod replay;
mod storing;
mod topic_counts;
mod unheard;
mod unstored;

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

pub(crate) use self::acked::Acked;
pub(crate) use self::backlog::{Backlog, Waiting};
pub(crate) use self::guarded::Guarded;
use self::newcomer::Newcomer;
pub(crate) use self::replay::Replay;
pub(crate) use self::storing::Storing;
pub use self::storing::Unreceived;
pub(crate) use self::unheard::Unheard;
use super::accumulator::Accumulator;
use super::buffered::{Buffered, Messages};
use super::flight::Source;
use super::gather::{Gathered, may_join};
use super::in_flight::InFlight;
use super::outbox::New;
use super::owner::Owner;
use super::trace::NOBODY;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::is_reserved;
use crate::output::{Hop, Inner, Output};
use crate::pubsub::DropReason;
use crate::pubsub::context::Context;
use crate::pubsub::interest::groups::Groups;
use crate::pubsub::remote::batches::Addition;
use crate::pubsub::remote::slow_links;
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::subscribers::receiver::Receiver;
use crate::pubsub::system;
use crate::pubsub::timers::TICK;
use crate::settings::TopicOrder;
use crate::wire::values::Record;
use crate::wire::{Batch, Header, MessageSeq, Stamp, StreamId};

/// The state of this node as the origin of its publishers' messages.
///
/// Invariant: a publisher's messages on a topic with one order are numbered in the order in which
/// they were read. So are all its messages on topics without one order, taken together. Messages
/// that wait to form larger records count towards their publisher's budget.
#[derive(Debug, Default)]
pub(crate) struct Origin {
    pub(crate) groups: Groups,
    /// Published messages that are held back until this node knows the current subscriptions of its
    /// peers, as after a pause.
    pub(crate) backlog: Backlog,
    /// Collects the messages on topics with one order from the current read buffer, to group them
    /// by stream. It is empty between two inputs of the core.
    ordered: Gathered,
    /// The messages on topics with one order that wait to form larger records, for each publisher
    /// with a backlog.
    accumulators: BTreeMap<ClientId, Accumulator>,
    accumulated_messages: u64,
    /// Until this time, last values that ask for an ack are refused. They may have waited in their
    /// sockets during a pause of this node, and could replace later values.
    stale_until: Time,
    pub(crate) in_flight: InFlight,
    pub(crate) storing: Storing,
    pub(crate) unheard: Unheard,
    pub(crate) newcomer: Newcomer,
    pub(crate) replay: Replay,
    /// Whether last values that ask for an ack are refused. Set when the whole mesh stops, because
    /// no node is left to own them.
    pub(crate) refuses_values: bool,
}

impl Origin {
    /// A client has published messages. `spans` are their positions in the buffer.
    pub(crate) fn handle_publish(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
    ) {
        context.nodes.trim();
        context.clients.matcher.trim();
        let mut accumulator = self.take_accumulator(context, owner, receiver, client, spans);
        let charged = accumulator.as_ref().map_or(0, Accumulator::cost);
        let mut direct: Option<Messages<'_>> = None;
        let mut policies = 0;
        for span in spans {
            let topic = span.topic(chunk);
            if is_reserved(topic) {
                let bytes = span.range().len();
                context.stats.drop(DropReason::Reserved, 1, bytes);
                context.stats.taken_messages += 1;
                continue;
            }
            let stream = Self::stream_of(context, topic);
            if stream != StreamId::DIRECT {
                match &mut accumulator {
                    Some(accumulator) => {
                        self.accumulated_messages += 1;
                        accumulator.add(stream, topic, &chunk[span.range()], context.now);
                    }
                    None => self.ordered.add(stream, span.range()),
                }
                continue;
            }

            let previous_policies = policies;
            if context.slow_links.is_any() {
                policies = slow_links::policies_of(context, topic);
            }
            match &mut direct {
                Some(run)
                    if may_join(&run.range, &span.range()) && policies == previous_policies =>
                {
                    run.range.end = span.range().end;
                    run.count += 1;
                }
                _ => {
                    if let Some(run) = direct.replace(Messages::one(chunk, span.range())) {
                        self.publish(context, owner, receiver, client, run);
                    }
                }
            }
        }

        if let Some(run) = direct {
            self.publish(context, owner, receiver, client, run);
        }
        self.end_buffer(context, owner, receiver, chunk);

        if let Some(accumulator) = accumulator {
            context
                .publishers
                .charge_bytes(client, accumulator.cost() - charged);
            self.fill_window(context, owner, receiver, client, accumulator);
        } else if !self.ordered.is_empty() {
            self.send_gathered(context, owner, receiver, client, chunk, spans);
        }

        self.replay.note_unacked(spans.len());
        let mut grouped = self.groups.match_messages(&context.nodes, chunk, spans);
        if !grouped.is_empty() {
            pacing::name_publisher(context, client, &mut grouped);
            let publisher = (context.me, client.0);
            context.slow_links.note_shared(publisher, context.now);
            context.outputs.push_back(Output::Grouped(grouped));
        }
    }

    /// Sends neighbouring messages of a client to all interested nodes.
    fn publish(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        messages: Messages<'_>,
    ) {
        let source = Source::Client {
            client,
            acked_on: None,
            trace: None,
        };
        self.send_all(context, owner, receiver, source, messages);
    }

    /// Publishes a trace message: a probe that takes the same way as a message on `topic`, and that
    /// each node on the way reports.
    pub(crate) fn handle_trace(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        id: u64,
        topic: &[u8],
    ) {
        let Segment { bytes, .. } = system::trace(id, topic);
        let stream = Self::stream_of(context, topic);
        let range = 0..bytes.len();
        if stream == StreamId::DIRECT {
            let taken = Hop::Taken(Some(context.me));
            context.outputs.push_back(Output::Hop(id, taken));
            let source = Source::Client {
                client: NOBODY,
                acked_on: None,
                trace: Some(id),
            };
            self.send_all(
                context,
                owner,
                receiver,
                source,
                Messages::one(&bytes, range),
            );
        } else {
            let new = New {
                stream,
                client: NOBODY,
                count: 1,
                body: bytes.clone(),
                taken_at: context.now,
                acked_on: None,
            };
            let assigned = self.in_flight.assign(context, new);
            let taken = Hop::Taken(assigned.to);
            context.outputs.push_back(Output::Hop(id, taken));
            if let Some(target) = assigned.to {
                let record = Buffered::whole(context.me, assigned.header, &bytes);
                self.send_to_owner(context, owner, receiver, target, record, assigned.stamp);
            }
        }

        self.end_buffer(context, owner, receiver, &bytes);
    }

    /// The stream that carries a topic's messages, according to the topic's rule.
    pub(crate) fn stream_of(context: &mut Context, topic: &[u8]) -> StreamId {
        let Some(rule) = context.orders.rule_of(topic) else {
            return StreamId::DIRECT;
        };
        if rule.keep > 0 {
            return StreamId::values(context.partitions.of_topic(topic));
        }
        match rule.order {
            TopicOrder::Topic => StreamId::ordered(context.partitions.of_topic(topic)),
            TopicOrder::Publisher => StreamId::DIRECT,
        }
    }

    /// Sends messages of a client to all interested nodes.
    fn send_all(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        source: Source,
        messages: Messages<'_>,
    ) {
        let Messages {
            chunk,
            range,
            count,
        } = messages;
        let publisher = match source {
            Source::Client { client, .. } => client.0,
            Source::Stream { .. } => 0,
        };
        let header = Header {
            stream: StreamId::DIRECT,
            publisher,
            first: MessageSeq::FIRST + context.stats.taken_messages,
            count,
            messages: count,
            length: range.len() as u32,
        };
        context.stats.taken_messages += u64::from(count);
        context.stats.taken_bytes += range.len() as u64;
        owner.count_topics(context.limits.frames, count, chunk, range.clone());

        let record = Buffered {
            origin: context.me,
            header,
            chunk,
            range,
            stamp: None,
        };

        let served = owner.serve(context, receiver, &mut self.in_flight, source, record);
        assert!(
            served.is_ok(),
            "messages were found whole when they were taken"
        );
    }

    /// Passes a record on topics with one order to their owner `target`, which may be this node.
    fn send_to_owner(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        target: Instance,
        record: Buffered<'_>,
        stamp: Stamp,
    ) {
        let Buffered { header, chunk, .. } = record;
        let me = context.me;
        let in_flight = &mut self.in_flight;
        let is_value = header.stream.is_values();
        let stamp = is_value.then_some(stamp);
        if target == me && is_value {
            let origin = me;
            let body = chunk.slice(record.range).into();
            let append = Inner::AppendToLog(
                Record {
                    origin,
                    header,
                    body,
                },
                stamp,
            );
            context.outputs.push_back(Output::Inner(append));
        } else if target == me {
            let source = Source::Stream {
                origin: me,
                stream: header.stream,
            };
            let served = owner.serve(context, receiver, in_flight, source, record);
            invariant("messages were found whole when they were taken", || {
                served.is_ok()
            });
        } else if let Some(slot) = context.peers.find(target) {
            let mut addition = Addition::new(None, me, header);
            addition.stamp = stamp;
            context.send(slot, addition, chunk, &[record.range]);
        }
    }

    /// Ends the processing of the read buffer `chunk`: completes the outgoing batches that refer to
    /// its bytes. Then sends the records that were scheduled for their owners meanwhile.
    fn end_buffer(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        chunk: &Bytes,
    ) {
        receiver.end_buffer(context, chunk);
        context.close_batches(chunk);
        self.send_due(context, owner, receiver);
    }

    /// Sends each record that is scheduled for sending or resending to its owner, including records
    /// that get scheduled during this call.
    pub(crate) fn send_due(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
    ) {
        while let Some((target, record)) = self.in_flight.next_due() {
            let mut header = record.header;
            if record.acked_on.is_some() && header.stream.is_values() {
                header.set_resent(true);
            }
            let whole = Buffered::whole(context.me, header, &record.body);
            self.send_to_owner(context, owner, receiver, target, whole, record.stamp);
            receiver.end_buffer(context, &record.body);
            context.close_batches(&record.body);
        }
    }

    pub(crate) fn ordered_records(&self) -> u64 {
        self.ordered.records + self.accumulated_messages
    }
}
