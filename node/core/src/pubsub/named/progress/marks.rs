//! The flags and counters, called marks, by which a named client's nodes tell each other about its
//! last values. A mark is reported like the client's position in a stream of messages, under a
//! reserved stream id.

use super::Progress;
use crate::mesh::Instance;
use crate::wire::pubsub::{OriginStream, Position, means_behind};
use crate::wire::{MessageSeq, PartitionId, StreamId, StreamKind};

/// The id of a counter that a named client's nodes share. The counter is odd while the client lacks
/// last values that the delivering node has dropped.
const BEHIND: OriginStream = (Instance(0), StreamId::MARKS);

/// The id of a number that a named client's nodes share. When the delivering node is about to stop,
/// it sets this to the number of its tenure, which is its right to deliver to the client.
const LEAVING: OriginStream = (Instance(1), StreamId::MARKS);

/// For each partition, a named client's nodes share a counter of late deliveries of last values.
/// Its id has the form of an origin's stream, where the origin is this number plus the partition's
/// number.
const FIRST_LATE: u64 = 2;

/// The id of the flag by which a node tells a named client's other nodes that the client has
/// received all last values of this prefix.
fn read_mark(prefix: &[u8]) -> OriginStream {
    let hash = blake3::hash(prefix);
    let number = hash.as_bytes().first_chunk().copied();
    (
        Instance(number.map_or(0, u64::from_le_bytes)),
        StreamId::MARKS,
    )
}

impl Progress {
    /// Notes that all last values for the subscription `prefix` are in the client's queue, before
    /// position `end`.
    pub(crate) fn note_read(&mut self, prefix: &[u8], end: u64) {
        self.read.push((prefix.to_vec(), end));
    }

    /// Records, also for the client's other nodes, each subscription whose last values have now all
    /// been written to the client and acked. `first` is the position of the first entry in the
    /// client's queue.
    pub(crate) fn confirm_read(&mut self, first: Option<u64>) {
        let unacked = self.sent.front().map(|it| it.at);
        let open = first.into_iter().chain(unacked).min();
        let is_done = |end: &u64| open.is_none_or(|open| *end <= open);
        for (prefix, _) in self.read.extract_if(.., |(_, end)| is_done(end)) {
            let position = Position {
                last: MessageSeq::FIRST,
                messages: 1,
            };
            self.received.confirm(read_mark(&prefix), position);
            self.read_here.insert(prefix);
        }
    }

    /// Removes and returns the subscribed prefixes whose last values were queued here, but not all
    /// received by the client. If this node stops delivering, they must be fetched again.
    pub(crate) fn take_unread(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.read)
            .into_iter()
            .map(|(prefix, _)| prefix)
            .collect()
    }

    /// Whether the client has received all last values of a subscription.
    pub(crate) fn has_read(&self, prefix: &[u8]) -> bool {
        self.received.get(read_mark(prefix)) != Position::default()
    }

    /// Forgets that the last values of `prefix` were queued for the client or received by it.
    pub(crate) fn forget_read(&mut self, prefix: &[u8]) {
        let mark = read_mark(prefix);
        self.read.retain(|(it, _)| it != prefix);
        self.read_here.remove(prefix);
        self.received.forget(mark);
    }

    /// Whether the client has received a prefix's last values over this connection, rather than at
    /// another node.
    pub(crate) fn has_read_here(&self, prefix: &[u8]) -> bool {
        self.read_here.contains(prefix)
    }

    /// Reports to the client's other nodes whether the client lacks last values.
    pub(crate) fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
        let last = self.marked(BEHIND);
        if means_behind(last) != is_behind {
            self.mark(BEHIND, last.saturating_add(1));
        }
    }

    /// Takes on the duty to resend dropped last values, if another node has reported that the
    /// client lacks some. Returns whether this duty is new to this node.
    pub(crate) fn take_over_missed(&mut self) -> bool {
        let is_reported = means_behind(self.marked(BEHIND));
        let is_new = is_reported && !self.is_behind;
        self.is_behind = is_reported;
        is_new
    }

    /// Sets whether another node has the right to deliver to the client.
    pub(crate) fn set_elsewhere(&mut self, is_elsewhere: bool) {
        self.is_elsewhere = is_elsewhere;
        self.is_behind &= !is_elsewhere;
    }

    /// Records for the client's other nodes that this node is about to stop. `term` is the number
    /// of this node's tenure. Returns `false` if that was already recorded.
    pub(crate) fn set_leaving(&mut self, term: u64) -> bool {
        let is_new = self.marked(LEAVING) < term;
        self.mark(LEAVING, term);
        is_new
    }

    /// Whether the node with the tenure numbered `term` has announced that it is about to stop.
    pub(crate) fn was_leaving(&self, term: u64) -> bool {
        self.marked(LEAVING) >= term
    }

    /// Notes that the segment just written to the client has last values of `partition`.
    pub(crate) fn note_written(&mut self, partition: PartitionId) {
        self.written.insert(partition);
        if let Some(sent) = self.sent.back_mut() {
            sent.values_in = Some(partition);
        }
    }

    /// Resets the set of partitions whose last values this node has written to the client, when
    /// this node takes over delivery. Partitions with unacked values stay in the set, because those
    /// values may still wait in the socket.
    pub(crate) fn forget_written(&mut self) {
        self.written = self.sent.iter().filter_map(|it| it.values_in).collect();
    }

    /// Reports to the other nodes that values of a partition were delayed in this node's socket,
    /// and may have reached the client after newer values.
    pub(super) fn mark_late(&mut self, partition: PartitionId) {
        let stream = (
            Instance(FIRST_LATE + u64::from(partition.get())),
            StreamId::MARKS,
        );
        self.mark(stream, self.marked(stream).saturating_add(1));
    }

    /// Checks another node's report of what the client has received. If an older value from that
    /// node may have arrived after a newer one from this node, returns the value's partition, whose
    /// current values the client must get again.
    pub(crate) fn reordered_partition(
        &self,
        stream: OriginStream,
        position: Position,
    ) -> Option<PartitionId> {
        let (origin, id) = stream;
        let partition = match id.kind() {
            StreamKind::Marks => {
                let number = origin.0.checked_sub(FIRST_LATE)?;
                u16::try_from(number).ok().map(PartitionId::new)
            }
            StreamKind::Values(it) => self.written.contains(it).then_some(it),
            _ => None,
        };
        partition.filter(|it| it.is_valid() && self.received.get(stream) < position)
    }

    pub(super) fn mark(&mut self, stream: OriginStream, number: u64) {
        let last = MessageSeq::new(number);
        self.received
            .confirm(stream, Position { last, messages: 1 });
    }

    /// The highest known value of a counter that the client's nodes share. `stream` is the
    /// counter's id.
    pub(super) fn marked(&self, stream: OriginStream) -> u64 {
        self.received.get(stream).last.get()
    }
}
