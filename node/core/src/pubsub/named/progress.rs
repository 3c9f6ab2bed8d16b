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
use crate::pubsub::timers::{RECHECK_TENURE_AFTER, TICK};
use crate::wire::pubsub::{OriginStream, Position};
use crate::wire::{MessageSeq, PartitionId, PartitionSet, StreamId};

/// Writing to a named client stops while this many bytes lack a TCP ack. That limits duplicates if
/// this node fails: to these bytes, one segment, and acked bytes not yet reported to other nodes.
const WINDOW_BYTES: usize = 128 << 10;

/// The stream and the last sequence number of a record that is being delivered.
pub(crate) type Record = (OriginStream, MessageSeq);

/// Tracks which messages a named client has received, and which are queued or unacked here.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The reserved subscription, if any, that tells other nodes that the client is connected here.
    name: Option<Vec<u8>>,
    /// Whether this node delivers the client's messages now. Otherwise it stands by.
    is_active: bool,
    /// Another node has the right to deliver the client's messages.
    is_elsewhere: bool,
    /// Another node has taken over for good, because this node is about to stop.
    is_over: bool,
    /// The stream of the last message that arrived here for the client, and its position in it.
    latest: Option<(OriginStream, Position)>,
    /// The segments in the client's queue.
    waiting: VecDeque<Queued>,
    /// For each report of refused messages, by its queue position: the last of these messages.
    gap_ends: BTreeMap<u64, Queued>,
    /// The segments that were written to the client's socket and have no TCP ack yet.
    sent: VecDeque<Sent>,
    sent_bytes: usize,
    /// When the client's host last sent a TCP ack, or last had nothing to ack.
    acked_at: Time,
    pub(crate) received: Positions,
    /// The subscribed prefixes whose last values are all in the client's queue, but not all
    /// received yet. Each comes with the queue position behind its values.
    read: Vec<(Vec<u8>, u64)>,
    /// The subscribed prefixes whose last values the client has received over this connection.
    read_here: BTreeSet<Vec<u8>>,
    /// Whether the client lacks last values that were dropped, and this node must resend them.
    is_behind: bool,
    /// Messages before this position in the client's queue are at none of the client's other nodes.
    alone_until: u64,
    /// While another node delivers: the queue position of the latest message that the client had
    /// received at the last call of [`Progress::forget_old`].
    passed: u64,
    /// While another node delivers: the queue position of the latest message that was removed
    /// because the client had received it before an earlier one.
    overtaken_until: u64,
    /// When the client's queue was last searched for such messages.
    searched_at: Time,
    /// The partitions whose last values this node has sent the client since it took over delivery.
    written: PartitionSet,
    terms: Terms,
}

#[derive(Debug)]
struct Sent {
    /// The position that the segment had in the client's queue.
    at: u64,
    /// The segment's number, counting all segments written to this client connection.
    number: u64,
    bytes: usize,
    position: Option<(OriginStream, Position)>,
    /// The segment's partition, if its messages are last values.
    values_in: Option<PartitionId>,
}

/// Where a segment is in the client's queue, and where it ends in its stream.
#[derive(Debug)]
struct Queued {
    at: u64,
    stream: OriginStream,
    position: Position,
}

impl Queued {
    fn is_in(&self, received: &Positions) -> bool {
        received.get(self.stream) >= self.position
    }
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

    /// Removes and returns the subscription that tells other nodes that the client is connected.
    pub(super) fn take_name(&mut self) -> Option<Vec<u8>> {
        self.name.take()
    }

    /// Sets whether this node delivers to the client. Returns `true` if delivery starts now.
    pub(super) fn set_active(&mut self, is_active: bool) -> bool {
        let was_active = std::mem::replace(&mut self.is_active, is_active);
        is_active && !was_active
    }

    /// Stops delivering for good. Another node delivers the messages that still wait here.
    pub(super) fn hand_over(&mut self) {
        self.is_active = false;
        self.is_over = true;
        self.end_term();
    }

    pub(crate) fn set_alone_until(&mut self, position: u64) {
        self.alone_until = position;
    }

    /// The client's name for display, and whether this node delivers to the client.
    pub(crate) fn shown(&self) -> (Vec<u8>, bool) {
        let name = self.name.as_ref().map(|it| it[CLIENT.len()..].to_vec());
        (name.unwrap_or_default(), self.is_active)
    }

    /// Whether this node may write to the client now. `first` is the position of its queue's head.
    pub(crate) fn may_write(&self, first: Option<u64>, acks_late: bool) -> bool {
        let has_room = acks_late || self.sent_bytes < WINDOW_BYTES;
        (self.is_active || self.is_only_here(first)) && has_room
    }

    /// Whether only this node has the head of the client's queue, which is at position `first`.
    pub(crate) fn is_only_here(&self, first: Option<u64>) -> bool {
        first.is_some_and(|first| first < self.alone_until)
    }

    /// Whether the client's host has acked all written messages.
    pub(crate) fn has_acked_all(&self) -> bool {
        self.sent.is_empty()
    }

    /// For how long the client's host has sent no TCP ack while written messages await one.
    pub(crate) fn stuck_for(&self, now: Time) -> Time {
        if self.sent.is_empty() {
            Time::ZERO
        } else {
            now.saturating_sub(self.acked_at)
        }
    }

    /// Notes that `messages` more messages of `record` (`None` for system messages) have arrived
    /// for the client. Returns `false` if the client has them, or gets them from another node.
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

    /// Notes that the messages last passed to [`Self::admit`] are now at position `at` of the
    /// client's queue. `first` is the position of that queue's first entry.
    pub(crate) fn note_queued(&mut self, at: u64, first: Option<u64>) {
        // Stop tracking messages that have left the client's queue: a full queue may drop some.
        self.forget_before(first.unwrap_or(at));
        let latest = self.latest.map(|(stream, position)| Queued {
            at,
            stream,
            position,
        });
        self.waiting.extend(latest);
    }

    /// Notes that the report at position `gap` of the client's queue now includes the messages last
    /// passed to [`Self::admit`], which would have been at position `at`.
    pub(crate) fn note_refused(&mut self, gap: u64, at: u64) {
        if let Some((stream, position)) = self.latest {
            let end = Queued {
                at,
                stream,
                position,
            };
            self.gap_ends.insert(gap, end);
        }
    }

    /// How far the client has received a stream once it has the report at position `gap`, so that
    /// no other node repeats that report. `None` if other lanes have entries within the gap, which
    /// would count as received, too.
    fn take_gap_end(&mut self, gap: u64) -> Option<(OriginStream, Position)> {
        let end = self.gap_ends.remove(&gap)?;
        let has_messages = self.waiting.front().is_some_and(|it| it.at < end.at);
        let has_gaps = self.gap_ends.range(..end.at).next().is_some();
        (!has_messages && !has_gaps).then_some((end.stream, end.position))
    }

    /// Stops tracking the messages that the client's queue has refused or dropped, once there are
    /// many. `len` is the number of entries in that queue, and `holds` tells whether it still has
    /// the entry at a position.
    pub(crate) fn compact(&mut self, len: usize, holds: impl Fn(u64) -> bool) {
        if self.waiting.len() > 2 * len {
            self.waiting.retain(|it| holds(it.at));
            self.gap_ends.retain(|at, _| holds(*at));
        }
    }

    /// Counts the messages last passed to [`Self::admit`] as received by the client, without
    /// queuing them, because they are duplicates or outdated. A standby must not do so: its report
    /// would also cover earlier messages, which its connection may never have had.
    pub(crate) fn skip(&mut self) {
        let latest = if self.has_tenure() { self.latest } else { None };
        self.include(latest.into_iter().collect());
    }

    /// Counts each stream as received up to the given sequence number, because a page of last
    /// values for the client already reflects those messages.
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
        let waiting = self
            .waiting
            .iter_mut()
            .rev()
            .map(|it| (it.stream, &mut it.position));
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
        let next = self
            .waiting
            .front()
            .filter(|it| it.at == first || !self.is_active);
        let end = self.gap_ends.get(&first).or(next);
        let is_reported = end.is_some_and(|it| it.is_in(&self.received));
        is_reported && !self.is_only_here(Some(first))
    }

    /// Whether the entry at position `at` of the client's queue will not be written, because the
    /// client has already received its messages.
    pub(crate) fn will_skip(&self, at: u64) -> bool {
        let found = self
            .waiting
            .binary_search_by_key(&at, |it| it.at)
            .ok()
            .and_then(|index| self.waiting.get(index));
        found.is_some_and(|it| it.is_in(&self.received))
    }

    /// At a standby: stops tracking the received messages that wait behind one that the client has
    /// not received, and returns their queue positions in order.
    ///
    /// The delivering node may never get that message, if it was published just before that node's
    /// subscription was known. The received ones must not fill the queue behind it, or the policy
    /// `block` would stop their publishers. A search is costly, so it runs once a tick. It runs
    /// earlier if the client has received the middle one of the messages behind the last match.
    pub(crate) fn take_overtaking(&mut self, now: Time) -> Vec<u64> {
        let received = &self.received;
        let alone_until = self.alone_until;
        let is_done = |it: &Queued| it.at >= alone_until && it.is_in(received);
        let mut done = Vec::new();
        let overtaken = self
            .waiting
            .partition_point(|it| it.at < self.overtaken_until);
        let middle = self.waiting.get(overtaken.midpoint(self.waiting.len()));
        let is_due = middle.is_some_and(is_done) || now >= self.searched_at + TICK;
        if self.is_elsewhere && !self.is_active && is_due {
            self.searched_at = now;
            done.extend(self.waiting.iter().filter(|it| is_done(it)).map(|it| it.at));
            self.waiting.retain(|it| !is_done(it));
        }
        self.overtaken_until = self.overtaken_until.max(done.last().copied().unwrap_or(0));
        done
    }

    /// Whether the client has acked all written segments that were queued before position `until`.
    pub(crate) fn has_acked(&self, until: u64) -> bool {
        self.sent.front().is_none_or(|it| it.at >= until)
    }

    /// Notes that the segment at position `at` of the client's queue goes to the socket now.
    /// Returns it without the leading messages that the client has already received.
    pub(crate) fn send(&mut self, at: u64, number: u64, segment: Segment, now: Time) -> Segment {
        self.forget_before(at);
        let position = match self.waiting.front() {
            Some(next) if next.at == at => Some((next.stream, next.position)),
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

        let position = position.or_else(|| self.take_gap_end(at));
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

    /// Forgets the client's progress in the streams of gone origins that have nothing queued here.
    ///
    /// If another node delivers, also counts a queued message as received if the client had a later
    /// one at the previous call. No link delays a message that long, so the delivering node never
    /// got it, and will never report it.
    pub(crate) fn forget_old(&mut self, is_here: impl Fn(Instance) -> bool) {
        let waiting: BTreeSet<Instance> = self
            .waiting
            .iter()
            .map(
                |&Queued {
                     stream: (origin, _),
                     ..
                 }| origin,
            )
            .collect();
        self.received.retain(|(origin, stream)| {
            stream == StreamId::MARKS || is_here(origin) || waiting.contains(&origin)
        });
        if self.is_active {
            self.passed = 0;
            self.overtaken_until = 0;
            return;
        }

        let passed = self.passed;
        self.waiting
            .iter_mut()
            .take_while(|it| it.at < passed)
            .for_each(|it| it.position = Position::default());
        self.gap_ends = self.gap_ends.split_off(&passed);

        let received = self
            .waiting
            .iter()
            .rev()
            .find(|it| it.is_in(&self.received));
        self.passed = received.map_or(0, |it| it.at).max(self.overtaken_until);
    }

    fn forget_before(&mut self, first: u64) {
        while self.waiting.front().is_some_and(|it| it.at < first) {
            self.waiting.pop_front();
        }
        while let Some(gap) = self.gap_ends.first_entry().filter(|it| *it.key() < first) {
            gap.remove();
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

    /// Handles the client's TCP ack of all segments up to `number`. If the ack was late, returns
    /// the partitions of their last values: another node may have delivered newer ones first.
    pub(crate) fn handle_acked(&mut self, number: u64, now: Time) -> Vec<PartitionId> {
        let is_late = self.stuck_for(now) >= RECHECK_TENURE_AFTER;
        let mut late = Vec::new();
        while self.sent.front().is_some_and(|it| it.number <= number)
            && let Some(sent) = self.sent.pop_front()
        {
            self.acked_at = now;
            self.sent_bytes -= sent.bytes;
            if let Some((stream, position)) = sent.position {
                self.received.confirm(stream, position);
            }
            if is_late {
                late.extend(sent.values_in);
            }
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
mod tests;
