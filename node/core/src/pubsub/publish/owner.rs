//! Matches messages against the subscriptions of all nodes, and sends each to the interested ones.
//! Origins do this for their publishers' messages, and owners for messages on topics with one
//! order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameError, FrameLimits, Item, Span, item_at};

use super::acked::MISSED;
use super::buffered::Buffered;
use super::flight::{Flight, Source};
use super::in_flight::InFlight;
use super::topics::Topics;
use crate::mesh::Time;
use crate::output::{Hop, Inner, Output};
use crate::peers::Slot;
use crate::pubsub::DropReason;
use crate::pubsub::context::{Context, SELF};
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::remote::batches::Addition;
use crate::pubsub::remote::slow_links::{self, Verdict};
use crate::pubsub::subscribers::receiver::{Receiver, Routed};
use crate::pubsub::system::{Mark, marked, subject};
use crate::wire::values::Record;
use crate::wire::{BadMessage, Batch, Header, Stamp, StreamId};

/// Matches published messages against the subscriptions of all nodes, and sends them to the
/// interested nodes. Also has the statistics of the busiest topics.
///
/// Invariant: for each interested node, the statistics count a message as either acked, dropped or
/// unacked.
#[derive(Debug)]
pub(crate) struct Owner {
    /// The message and byte rates by topic, for the list of the busiest topics.
    topics: Topics,
    /// The current record's messages, split into ranges that go to the same nodes. It is a field
    /// only to reuse the allocation.
    runs: Vec<Run>,
    slots: Vec<Slot>,
}

/// Neighbouring messages of a record that match the same nodes.
#[derive(Debug)]
struct Run {
    set: SetId,
    range: Range<usize>,
    messages: u32,
}

/// The messages of a record that one node wants.
#[derive(Debug, Default)]
struct Selection {
    ranges: Vec<Range<usize>>,
    messages: u32,
    bytes: usize,
}

impl Owner {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            topics: Topics::new(now),
            runs: Vec::new(),
            slots: Vec::new(),
        }
    }

    pub(crate) fn topics(&self) -> &Topics {
        &self.topics
    }

    pub(crate) fn handle_tick(&mut self, now: Time) {
        self.topics.tick(now);
    }

    /// An origin has sent messages to this node, as the owner of their topics.
    pub(crate) fn handle_batch(
        &mut self,
        context: &mut Context,
        receiver: &mut Receiver,
        in_flight: &mut InFlight,
        batch: &Batch,
        stamps: &[Stamp],
    ) -> Result<(), BadMessage> {
        context.nodes.trim();
        context.clients.matcher.trim();
        let origin = batch.origin;
        let mut stamps = stamps.iter().copied();
        let served = batch.for_each_record(|header, chunk, range| {
            let stream = header.stream;
            let stamp = stamps.next().filter(|it| *it > Stamp::ZERO);
            if stream == StreamId::DIRECT {
                return Err(FrameError::BadFlags);
            }
            if stream.is_values() {
                let body = chunk.slice(range).into();
                let append = Inner::AppendToLog(
                    Record {
                        origin,
                        header,
                        body,
                    },
                    stamp,
                );
                context.outputs.push_back(Output::Inner(append));
                return Ok(());
            }

            let source = Source::Stream { origin, stream };
            let record = Buffered {
                origin,
                header,
                chunk,
                range,
                stamp: None,
            };
            self.serve(context, receiver, in_flight, source, record)
        });

        let chunk = batch.chunk();
        receiver.end_buffer(context, &chunk);
        context.close_batches(&chunk);
        served
    }

    /// Matches a record's messages against the subscriptions of all nodes, sends each message to
    /// the interested nodes, and begins to track their acks.
    pub(crate) fn serve(
        &mut self,
        context: &mut Context,
        receiver: &mut Receiver,
        in_flight: &mut InFlight,
        source: Source,
        record: Buffered<'_>,
    ) -> Result<(), FrameError> {
        let Buffered {
            origin,
            header,
            chunk,
            range,
            stamp,
        } = record;

        let mark = self.match_messages(context, chunk, range.clone())?;
        count_unknown_interest(context, &header);
        let receivers = match (&self.runs[..], mark) {
            ([run], Some(Mark::Trace(id))) => {
                trace_served(context, id, run.set);
                0
            }
            ([run], Some(Mark::Acked(_))) => count_receivers(context, run.set),
            _ => 0,
        };

        let mut flight = Flight::new(source, &header, receivers, context.now);
        flight.is_awaited.set(mark.is_some());
        let sets = self.runs.iter().map(|run| run.set);
        flight.is_droppable = context.slow_links.is_any()
            && slow_links::must_not_wait(context, origin, &header, sets);

        let flight = Rc::new(flight);
        let whole = Routed {
            origin,
            header,
            chunk,
            ranges: std::slice::from_ref(&range),
            stamp,
        };
        match &self.runs[..] {
            [run] => self.route_whole(context, receiver, run.set, &flight, whole),
            _ => self.route_selections(context, receiver, &flight, whole),
        }

        while let Some(tally) = context.slow_links.take_dropped() {
            in_flight.release_batch(context, tally);
        }
        in_flight.begin_flight(context, flight);
        Ok(())
    }

    /// Adds a local publisher's record to the statistics of the busiest topics. Under load, only a
    /// random sample of the records is counted.
    pub(super) fn count_topics(
        &mut self,
        limits: FrameLimits,
        messages: u32,
        chunk: &Bytes,
        range: Range<usize>,
    ) {
        let topics = &mut self.topics;
        let weight = u64::from(topics.weight(messages));
        if weight == 0 {
            return;
        }

        let mut key: &[u8] = b"";
        let mut messages: u64 = 0;
        let mut bytes: u64 = 0;
        let counted = for_each_message(chunk, range, limits, |span| {
            let next = zmesh_partition::key(subject(span.topic(chunk)));
            if next != key && messages > 0 {
                topics.count(key, messages * weight, bytes * weight);
                messages = 0;
                bytes = 0;
            }
            key = next;
            messages += 1;
            bytes += span.range().len() as u64;
        });
        assert!(counted.is_ok(), "the messages were found whole");
        topics.count(key, messages * weight, bytes * weight);
    }

    /// Finds the interested nodes of each message, and stores the result in `runs`. If a message
    /// asks for an ack or is a trace, returns the deduplication key or trace id of the first such
    /// message.
    fn match_messages(
        &mut self,
        context: &mut Context,
        chunk: &Bytes,
        range: Range<usize>,
    ) -> Result<Option<Mark>, FrameError> {
        let runs = &mut self.runs;
        let nodes = &mut context.nodes;
        runs.clear();

        let mut mark = None;
        let mut last = None;
        for_each_message(chunk, range, context.limits.frames, |span| {
            let topic = span.topic(chunk);
            let (found, topic) = match marked(topic) {
                Some((found, subject)) => (Some(found), subject),
                None => (None, topic),
            };
            mark = mark.or(found);

            let set = nodes.find_next(topic, &mut last);
            let range = span.range();
            match runs.last_mut() {
                Some(run) if run.set == set => {
                    run.range.end = range.end;
                    run.messages += 1;
                }
                _ => runs.push(Run {
                    set,
                    range,
                    messages: 1,
                }),
            }
        })?;
        Ok(mark)
    }

    /// Sends the whole record to each node in `set`.
    fn route_whole(
        &mut self,
        context: &mut Context,
        receiver: &mut Receiver,
        set: SetId,
        flight: &Rc<Flight>,
        record: Routed<'_>,
    ) {
        self.slots.clear();
        self.slots.extend_from_slice(context.nodes.ids(set));
        for slot in &self.slots {
            route(context, receiver, *slot, flight, record);
        }
    }

    /// Sends each node only those messages of the record `whole` that match its subscriptions.
    /// `self.runs` must contain the result of matching that record.
    fn route_selections(
        &mut self,
        context: &mut Context,
        receiver: &mut Receiver,
        flight: &Rc<Flight>,
        whole: Routed<'_>,
    ) {
        let mut selections: BTreeMap<Slot, Selection> = BTreeMap::new();
        for run in &self.runs {
            for slot in context.nodes.ids(run.set) {
                let selection = selections.entry(*slot).or_default();
                selection.add(run.range.clone(), run.messages);
            }
        }
        for (slot, selection) in selections {
            let record = Routed {
                header: selection.header(whole.header),
                ranges: &selection.ranges,
                ..whole
            };
            route(context, receiver, slot, flight, record);
        }
    }
}

impl Selection {
    fn add(&mut self, range: Range<usize>, messages: u32) {
        self.messages += messages;
        self.bytes += range.len();
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
    }

    fn header(&self, whole: Header) -> Header {
        Header {
            messages: self.messages,
            length: self.bytes as u32,
            ..whole
        }
    }
}

/// Sends messages to one node.
fn route(
    context: &mut Context,
    receiver: &mut Receiver,
    slot: Slot,
    flight: &Rc<Flight>,
    record: Routed<'_>,
) {
    let Routed {
        origin,
        header,
        chunk,
        ranges,
        stamp,
    } = record;

    let messages = u64::from(header.messages);
    let bytes = header.length as usize;
    context.stats.routed_messages += messages;
    if slot == SELF {
        context.stats.acked_messages += messages;
        let delivered = receiver.deliver(context, record);
        return assert!(delivered.is_ok(), "messages are matched before");
    }
    let peer = context.peers.get_mut(slot);
    if !peer.is_member() {
        let reason = peer.loss();
        context.stats.drop(reason, messages, bytes);
        for range in ranges {
            context.note_drop(&chunk[range.clone()], reason);
        }
        flight.lose(reason);
        return;
    }

    let verdict = if flight.is_droppable {
        slow_links::choose_verdict(context, slot, &header, chunk, ranges)
    } else {
        Verdict::Wait
    };
    let policy = match verdict {
        Verdict::Wait => None,
        Verdict::Queue(policy) => Some(policy),
        Verdict::Dropped => return,
    };
    context.stats.unacked_messages += messages;
    context.stats.unacked_bytes += bytes;

    let mut addition = Addition::new(Some(flight), origin, header);
    addition.policy = policy;
    addition.stamp = stamp;
    context.send(slot, addition, chunk, ranges);
}

/// Counts messages as dropped, once for each living node whose subscriptions are unknown, because
/// its clients may have wanted them. Losses at a dead node are counted if that node returns.
fn count_unknown_interest(context: &mut Context, header: &Header) {
    let unknown = context
        .peers
        .awaited()
        .filter(|peer| peer.traffic.answers.is_missing())
        .count() as u64;
    if unknown > 0 {
        let messages = u64::from(header.messages);
        let bytes = header.length as usize;
        let messages = messages * unknown;
        let bytes = bytes * unknown as usize;
        context
            .stats
            .drop(DropReason::InterestUnknown, messages, bytes);
    }
}

/// How many nodes get a message, or [`MISSED`] if a living node's subscriptions are unknown.
fn count_receivers(context: &Context, set: SetId) -> u32 {
    if context
        .peers
        .awaited()
        .any(|peer| peer.traffic.answers.is_missing())
    {
        MISSED
    } else {
        context.nodes.ids(set).len() as u32
    }
}

/// Reports a step of the trace `id`: this node has matched the trace message, and sends it to the
/// nodes in `set`.
fn trace_served(context: &mut Context, id: u64, set: SetId) {
    let instance = |slot: &u32| match *slot {
        SELF => Some(context.me),
        slot => context.peers.get(slot).map(|peer| peer.instance()),
    };
    let to = context.nodes.ids(set).iter().filter_map(instance).collect();
    context.outputs.push_back(Output::Hop(id, Hop::Served(to)));
}

/// Parses the message that begins at offset `at`. Fails unless `buffer` contains the whole message.
#[inline]
pub(crate) fn message_at(
    buffer: &[u8],
    at: usize,
    limits: FrameLimits,
) -> Result<Span, FrameError> {
    match item_at(buffer, at, limits)? {
        Item::Message(span) => Ok(span),
        _ => Err(FrameError::BadFlags),
    }
}

/// Calls `each` for every message in a range of a buffer, which must hold whole messages.
pub(crate) fn for_each_message(
    chunk: &[u8],
    range: Range<usize>,
    limits: FrameLimits,
    mut each: impl FnMut(Span),
) -> Result<(), FrameError> {
    let mut at = range.start;
    let buffer = chunk.get(..range.end).ok_or(FrameError::BadFlags)?;
    while at < range.end {
        let span = message_at(buffer, at, limits)?;
        at = span.end as usize;
        each(span);
    }
    Ok(())
}
