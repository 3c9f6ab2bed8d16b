//! Follows which messages a client has received, if it is connected to several nodes. Every node
//! describes a message by its position in the stream of its origin, so that they can compare.

mod marks;
mod terms;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zmesh_zmtp::frames::WIDEST;

use self::terms::Terms;
use super::positions::Positions;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::names::CLIENT;
use crate::pubsub::publish::owner::message_at;
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::timers::RECHECK_TENURE_AFTER;
use crate::wire::pubsub::{OriginStream, Position};
use crate::wire::{MessageSeq, PartitionId, PartitionSet, StreamId};

/// Writing to a named client stops while this many bytes lack a TCP ack. If the node fails, only
/// these bytes, one more segment and bytes whose ack it had not reported yet can arrive twice.
const WINDOW_BYTES: usize = 128 << 10;

/// The stream and the last sequence number of a record that is being delivered.
pub(crate) type Record = (OriginStream, MessageSeq);

/// Tracks which messages a named client has received, and which are queued or unacked here.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The prefix that announces the client to other nodes, while it is announced.
    name: Option<Vec<u8>>,
    /// Whether this node delivers the client's messages now. Otherwise it stands by.
    is_active: bool,
    /// Another node has the right to deliver the client's messages.
    is_elsewhere: bool,
    /// Another node has taken over for good, because this node is about to stop.
    is_over: bool,
    /// The place of the latest message for the client in its origin's numbering.
    latest: Option<(OriginStream, Position)>,
    /// For each queued segment: its position in the queue, and its place in its origin's numbering.
    waiting: VecDeque<(u64, OriginStream, Position)>,
    /// Written messages that the client's host has not acked.
    sent: VecDeque<Sent>,
    sent_bytes: usize,
    /// When the host last acked something, or had nothing to ack.
    acked_at: Time,
    pub(crate) received: Positions,
    /// Subscriptions whose last values are all queued, but not all received, and the position of
    /// the queue after these messages.
    read: Vec<(Vec<u8>, u64)>,
    /// Subscriptions whose last values this connection has received.
    read_here: BTreeSet<Vec<u8>>,
    /// This node knows which values the client lacks, and has reported that it lacks some.
    is_behind: bool,
    /// No other node has the messages before this position of the queue.
    alone_until: u64,
    /// While another node delivers: the queue position of the latest message that the client had
    /// received at the last call of [`Progress::forget_old`].
    passed: u64,
    /// The partitions of the values that this node has written since it took over.
    written: PartitionSet,
    terms: Terms,
}

#[derive(Debug)]
struct Sent {
    /// The segment's position in the queue.
    at: u64,
    /// The number of the segment on its connection.
    number: u64,
    bytes: usize,
    position: Option<(OriginStream, Position)>,
    /// The segment's partition, if it has values.
    values_in: Option<PartitionId>,
}

impl Progress {
    pub(crate) fn new(name: &[u8]) -> Self {
        Self {
            name: Some(name.to_vec()),
            ..Self::default()
        }
    }

    pub(crate) fn name(&self) -> Option<&[u8]> {
        self.name.as_deref()
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    pub(crate) fn is_elsewhere(&self) -> bool {
        self.is_elsewhere
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Takes the client's announced name, when this node stops announcing it.
    pub(super) fn take_name(&mut self) -> Option<Vec<u8>> {
        self.name.take()
    }

    /// Sets whether this node delivers. Returns whether it begins to.
    pub(super) fn set_active(&mut self, is_active: bool) -> bool {
        !std::mem::replace(&mut self.is_active, is_active) && is_active
    }

    /// Stops delivering for good. Another node delivers the messages that still wait here.
    pub(super) fn hand_over(&mut self) {
        (self.is_active, self.is_over) = (false, true);
        self.end_term();
    }

    pub(crate) fn set_alone_until(&mut self, position: u64) {
        self.alone_until = position;
    }

    /// The client's name, and whether this node delivers.
    pub(crate) fn shown(&self) -> (Vec<u8>, bool) {
        let name = self.name.as_ref().map(|it| it[CLIENT.len()..].to_vec());
        (name.unwrap_or_default(), self.is_active)
    }

    /// Whether messages may be written now. `first` is the position of the queue's first entry.
    pub(crate) fn may_write(&self, first: Option<u64>, acks_late: bool) -> bool {
        let has_room = acks_late || self.sent_bytes < WINDOW_BYTES;
        (self.is_active || self.is_only_here(first)) && has_room
    }

    /// Whether no other node has the queue's first entry, at this position.
    pub(crate) fn is_only_here(&self, first: Option<u64>) -> bool {
        first.is_some_and(|first| first < self.alone_until)
    }

    /// Whether the client's host has acked all written messages.
    pub(crate) fn has_acked_all(&self) -> bool {
        self.sent.is_empty()
    }

    /// For how long the host has acked nothing although it should.
    pub(crate) fn stuck_for(&self, now: Time) -> Time {
        match self.sent.is_empty() {
            true => Time::ZERO,
            false => now.saturating_sub(self.acked_at),
        }
    }

    /// Notes the place of the next messages of `record` in their origin's numbering. System
    /// messages have no record. Returns `false` if the client no longer needs the messages.
    pub(crate) fn admit(&mut self, record: Option<Record>, messages: u64) -> bool {
        let Some((stream, last)) = record else {
            self.latest = None;
            return true;
        };
        let before = match self.latest {
            Some((of, position)) if of == stream && position.last == last => position.messages,
            _ => 0,
        };
        let messages = before + messages as u32;
        let position = Position { last, messages };
        self.latest = Some((stream, position));
        !self.is_over && self.received.get(stream) < position
    }

    /// Notes that the messages of the last `admit` are at position `at` of the queue. `first` is
    /// the position of the queue's first entry.
    pub(crate) fn queued(&mut self, at: u64, first: Option<u64>) {
        // Stop tracking messages before the queue's first entry, which the queue may have dropped.
        self.forget_before(first.unwrap_or(at));
        let latest = self.latest.map(|(stream, position)| (at, stream, position));
        self.waiting.extend(latest);
    }

    /// Forgets the stream positions of messages that the queue refused or dropped, if there are
    /// many. `len` is the number of entries in the queue, and `holds` returns whether one is at a
    /// queue position.
    pub(crate) fn compact(&mut self, len: usize, holds: impl Fn(u64) -> bool) {
        if self.waiting.len() > 2 * len {
            self.waiting.retain(|(at, ..)| holds(*at));
        }
    }

    /// Counts the messages of the last `admit` as received without queuing them, because they are
    /// duplicates or outdated.
    pub(crate) fn skip(&mut self) {
        self.include(self.latest.into_iter().collect());
    }

    /// Notes that a page of last values includes all messages up to these sequence numbers.
    pub(crate) fn cover(&mut self, streams: &[(OriginStream, MessageSeq)]) {
        let messages = u32::MAX;
        let position = |(stream, last): &(OriginStream, MessageSeq)| {
            let last = *last;
            (*stream, Position { last, messages })
        };
        self.include(streams.iter().map(position).collect());
    }

    /// Counts each stream as received up to the given position. If messages of a stream are still
    /// queued or unacked, that takes effect only when the client has received them.
    fn include(&mut self, mut positions: BTreeMap<OriginStream, Position>) {
        let waiting = self.waiting.iter_mut().rev();
        let waiting = waiting.map(|(_, of, position)| (*of, position));
        let sent = self.sent.iter_mut().rev().flat_map(|it| &mut it.position);
        for (stream, before) in waiting.chain(sent.map(|(of, position)| (*of, position))) {
            if positions.is_empty() {
                return;
            }
            if let Some(position) = positions.remove(&stream) {
                *before = position.max(*before);
            }
        }
        for (stream, position) in positions {
            self.received.confirm(stream, position);
        }
    }

    /// Whether the client has already received the queue's first entry, at position `first`. System
    /// messages have no sequence number: while this node does not deliver, they count as received
    /// together with the next numbered message.
    pub(crate) fn is_received(&mut self, first: u64) -> bool {
        self.forget_before(first);
        let next = self.waiting.front();
        let is_reported = next.is_some_and(|(at, stream, position)| {
            (*at == first || !self.is_active) && self.received.get(*stream) >= *position
        });
        is_reported && !self.is_only_here(Some(first))
    }

    /// Whether the entry at this position of the queue will be left out, because the client has
    /// received it.
    pub(crate) fn will_skip(&self, at: u64) -> bool {
        let found = self.waiting.binary_search_by_key(&at, |it| it.0).ok();
        let found = found.and_then(|index| self.waiting.get(index));
        found.is_some_and(|(_, stream, position)| self.received.get(*stream) >= *position)
    }

    /// Whether the client's host has acked the written messages before this position of the queue.
    pub(crate) fn has_acked(&self, until: u64) -> bool {
        self.sent.front().is_none_or(|it| it.at >= until)
    }

    /// Notes that the segment at queue position `at` is written. Returns the segment without the
    /// leading messages that the client has already received.
    pub(crate) fn send(&mut self, at: u64, number: u64, segment: Segment, now: Time) -> Segment {
        self.forget_before(at);
        let position = match self.waiting.front() {
            Some((next, stream, position)) if *next == at => Some((*stream, *position)),
            _ => None,
        };
        if position.is_some() {
            self.waiting.pop_front();
        }
        let segment = match position {
            Some((stream, position)) => self.without_received(segment, stream, position),
            None => segment,
        };
        if self.sent.is_empty() {
            self.acked_at = now;
        }
        let bytes = segment.bytes.len();
        self.sent_bytes += bytes;
        self.sent.push_back(Sent {
            at,
            number,
            bytes,
            position,
            values_in: None,
        });
        segment
    }

    /// Forgets the streams of processes that have gone and have no messages in the queue.
    ///
    /// While this node stands by, it also gives up messages if the client had received a later one
    /// at the last call: the node that delivers never got them, and will not report them. The time
    /// between two calls is longer than a message can be delayed on a link.
    pub(crate) fn forget_old(&mut self, is_here: impl Fn(Instance) -> bool) {
        let waiting = self.waiting.iter().map(|(_, (origin, _), _)| *origin);
        let waiting: BTreeSet<Instance> = waiting.collect();
        self.received.retain(|(it, stream)| {
            stream == StreamId::MARKS || is_here(it) || waiting.contains(&it)
        });
        if self.is_active {
            self.passed = 0;
            return;
        }
        let passed = self.passed;
        let missed = self.waiting.iter_mut().take_while(|(at, ..)| *at < passed);
        missed.for_each(|(.., position)| *position = Position::default());
        let mut latest = self.waiting.iter().rev();
        let received = latest.find(|(_, of, position)| self.received.get(*of) >= *position);
        self.passed = received.map_or(0, |(at, ..)| *at);
    }

    fn forget_before(&mut self, first: u64) {
        while self.waiting.front().is_some_and(|(at, ..)| *at < first) {
            self.waiting.pop_front();
        }
    }

    fn without_received(
        &self,
        segment: Segment,
        stream: OriginStream,
        position: Position,
    ) -> Segment {
        let known = self.received.get(stream);
        let start = position.messages.saturating_sub(segment.messages);
        if known.last != position.last || known.messages <= start {
            return segment;
        }
        let received = (known.messages - start).min(segment.messages);
        let mut at = 0;
        for _ in 0..received {
            match message_at(&segment.bytes, at, WIDEST) {
                Ok(span) => at = span.end as usize,
                Err(_) => return segment,
            }
        }
        Segment {
            bytes: segment.bytes.slice(at..),
            messages: segment.messages - received,
        }
    }

    /// The client's host has acked all segments up to `number`. Returns the partitions of values
    /// that have taken so long that another node may have delivered later ones.
    pub(crate) fn handle_acked(&mut self, number: u64, now: Time) -> Vec<PartitionId> {
        let (is_late, mut late) = (self.stuck_for(now) >= RECHECK_TENURE_AFTER, Vec::new());
        while self.sent.front().is_some_and(|it| it.number <= number)
            && let Some(sent) = self.sent.pop_front()
        {
            self.acked_at = now;
            self.sent_bytes -= sent.bytes;
            if let Some((stream, position)) = sent.position {
                self.received.confirm(stream, position);
            }
            late.extend(sent.values_in.filter(|_| is_late));
        }
        invariant(
            "a named client's window is empty when its host has acked everything",
            || !self.sent.is_empty() || self.sent_bytes == 0,
        );
        late.iter().for_each(|it| self.mark_late(*it));
        late
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::ClientId;
    use crate::pubsub::Stats;
    use crate::pubsub::subscribers::clients::Clients;
    use crate::pubsub::subscribers::lane::LaneId;
    use crate::pubsub::system::event;
    use crate::settings::{QueueConfig, QueuePolicy};

    const STREAM: OriginStream = (Instance(1), StreamId::new(7));
    const NOW: Time = Time::ZERO;

    fn segment(messages: u32) -> Segment {
        let one = event(b"a", b"b").bytes;
        Segment {
            bytes: one.repeat(messages as usize).into(),
            messages,
        }
    }

    /// Queues messages of a record, unless the client has received them.
    fn push(progress: &mut Progress, at: u64, last: u64, messages: u64) -> bool {
        let is_new = progress.admit(Some((STREAM, MessageSeq::new(last))), messages);
        if is_new {
            progress.queued(at, Some(0));
        }
        is_new
    }

    #[test]
    fn the_rest_of_a_record_is_sent_if_another_node_has_sent_its_beginning() {
        let mut progress = Progress::new(b"$client.a");
        assert!(push(&mut progress, 0, 9, 2) && push(&mut progress, 1, 9, 3));
        let position = |messages| Position {
            last: MessageSeq::new(9),
            messages,
        };
        progress.received.learn(STREAM, position(1));
        assert!(!progress.is_received(0));
        assert_eq!(progress.send(0, 1, segment(2), NOW), segment(1));
        progress.received.learn(STREAM, position(4));
        assert!(!progress.is_received(1));
        assert_eq!(progress.send(1, 2, segment(3), NOW), segment(1));
        progress.handle_acked(1, NOW);
        assert_eq!(progress.received.after(0, 9).0, [(STREAM, position(4))]);
        progress.handle_acked(2, NOW);
        assert_eq!(progress.received.after(0, 9).0, [(STREAM, position(5))]);
        assert!(!push(&mut progress, 2, 9, 0) && push(&mut progress, 2, 10, 1));
    }

    #[test]
    fn a_message_that_came_under_another_number_is_reported_with_the_ones_before_it() {
        let mut progress = Progress::new(b"$client.a");
        push(&mut progress, 0, 1, 1);
        progress.send(0, 1, segment(1), NOW);
        progress.admit(Some((STREAM, MessageSeq::new(2))), 1);
        progress.skip();
        assert_eq!(progress.received.get(STREAM), Position::default());
        progress.handle_acked(1, NOW);
        assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(2));
        progress.admit(Some((STREAM, MessageSeq::new(3))), 1);
        progress.skip();
        assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(3));
    }

    #[test]
    fn a_node_sends_only_a_little_ahead_of_the_acks() {
        let mut progress = Progress::new(b"$client.a");
        assert!(!progress.may_write(None, false));
        progress.is_active = true;
        let mut number = 0;
        while progress.may_write(None, false) {
            number += 1;
            progress.send(number, number, segment(1000), NOW);
        }
        assert!(number as usize <= WINDOW_BYTES / segment(1000).bytes.len() + 1);
        progress.handle_acked(1, NOW);
        assert!(progress.may_write(None, false));
    }

    #[test]
    fn last_values_are_received_when_the_host_has_acked_all_of_them() {
        let mut progress = Progress::new(b"$client.a");
        progress.note_read(b"a", 2);
        progress.confirm_read(Some(0));
        progress.send(0, 1, segment(1), NOW);
        progress.send(1, 2, segment(1), NOW);
        progress.handle_acked(1, NOW);
        progress.confirm_read(None);
        assert!(!progress.has_read(b"a"));
        progress.handle_acked(2, NOW);
        progress.confirm_read(None);
        assert!(progress.has_read(b"a"));
        progress.forget_read(b"a");
        assert!(!progress.has_read(b"a"));
    }

    #[test]
    fn last_values_of_a_node_that_delivers_no_longer_must_be_read_again() {
        let mut progress = Progress::new(b"$client.a");
        progress.note_read(b"a", 2);
        assert_eq!(progress.take_unread(), [b"a"]);
        progress.confirm_read(None);
        assert!(!progress.has_read(b"a"));
    }

    #[test]
    fn messages_covered_by_last_values_count_as_received_after_earlier_queued_ones() {
        let mut progress = Progress::new(b"$client.a");
        let other = (Instance(1), StreamId::new(8));
        push(&mut progress, 0, 4, 1);
        progress.cover(&[(STREAM, MessageSeq::new(9)), (other, MessageSeq::new(5))]);
        // A former owner sends an older page.
        progress.cover(&[(STREAM, MessageSeq::new(3))]);
        assert_eq!(progress.received.get(STREAM), Position::default());
        assert_eq!(progress.received.get(other).last, MessageSeq::new(5));
        progress.send(0, 1, segment(1), NOW);
        progress.handle_acked(1, NOW);
        assert_eq!(progress.received.get(STREAM).last, MessageSeq::new(9));
    }

    #[test]
    fn the_positions_of_messages_that_a_full_queue_refused_are_forgotten() {
        let (id, lane) = (ClientId(1), LaneId::default());
        let queue = QueueConfig {
            bytes: 1,
            policy: QueuePolicy::DropNewest,
        };
        let mut clients = Clients::new(queue);
        clients.open(id);
        clients.set_name(id, b"$client.a");
        let held = clients.hold(segment(1), lane);
        for last in 1..100 {
            clients.set_record(Some((STREAM, MessageSeq::new(last))));
            clients.push(id, &held, lane, &mut Stats::default(), NOW);
        }
        let progress = clients.progress(id);
        assert!(progress.is_some_and(|it| it.waiting.len() <= 2));
    }
}
