//! The ids of partitions, and of the streams in which an origin numbers its messages.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use zmesh_partition::{PARTITIONS, Partition};

use crate::memory::RadixKey;

/// This bit of a stream's id is set if the stream carries last values. The lower bits are the
/// number of the partition.
const VALUES: u16 = 1 << 14;

/// The number of a partition, as it appears in messages and on disks. Unlike a [`Partition`], it is
/// not validated, so a number from a peer can be out of range. An id that is out of range has no
/// owner.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Encode,
    Decode,
    Serialize,
    Deserialize,
)]
pub struct PartitionId(u16);

impl PartitionId {
    /// The id with this number.
    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    /// The partition of a topic.
    pub fn of_topic(topic: &[u8]) -> Self {
        Partition::of_topic(topic).into()
    }

    /// The partition's number.
    pub const fn get(self) -> u16 {
        self.0
    }

    pub(crate) fn index(self) -> usize {
        self.0.into()
    }

    /// Converts the id to a validated [`Partition`], or returns `None` if the id is out of range.
    pub(crate) fn checked(self) -> Option<Partition> {
        Partition::new(self.0)
    }

    pub(crate) fn is_valid(self) -> bool {
        self.checked().is_some()
    }

    /// The next partition. The first partition follows the last.
    pub(crate) fn wrapping_next(self) -> Self {
        Self((self.0 + 1) % PARTITIONS)
    }
}

impl From<Partition> for PartitionId {
    fn from(partition: Partition) -> Self {
        Self(partition.get())
    }
}

/// Identifies one of an origin's streams, each of which has its own sequence numbers. The id packs
/// a `StreamKind` into two bytes, because an origin stores and sorts an id for each message.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Encode,
    Decode,
    Serialize,
    Deserialize,
)]
pub struct StreamId(u16);

/// The decoded form of a [`StreamId`], which says which topics the stream carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamKind {
    /// The stream for those topics of a partition that have one order across all publishers, but
    /// store no last values.
    Ordered(PartitionId),
    /// The stream for those topics of a partition that store last values (the setting `keep`).
    Values(PartitionId),
    /// The stream for all topics that need no common order across publishers. Their messages go
    /// straight from the origin to the subscribers' nodes.
    Direct,
    /// A pseudo-stream without messages. The nodes of a named client tell each other how far the
    /// client has got in each stream. Under this id, they share counters and flags about the client
    /// in place of sequence numbers.
    Marks,
    /// An invalid stream id, which only a faulty peer would send.
    Unknown,
}

impl StreamId {
    /// The stream for all topics that need no common order across publishers, and so pass through
    /// no owner. Its messages are in the order in which the origin read them from the publishers.
    pub const DIRECT: Self = Self(u16::MAX);

    /// The id of a pseudo-stream without messages, under which the nodes of a named client share
    /// counters and flags about that client.
    pub(crate) const MARKS: Self = Self(u16::MAX - 1);

    /// The id that has this number on the wire.
    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    /// The stream for those topics of a partition that have one order across all publishers, but
    /// store no last values.
    pub const fn ordered(partition: PartitionId) -> Self {
        Self(partition.0)
    }

    /// The stream for those topics of a partition that store last values (the setting `keep`).
    pub const fn values(partition: PartitionId) -> Self {
        Self(partition.0 | VALUES)
    }

    /// The id's number on the wire.
    pub const fn get(self) -> u16 {
        self.0
    }

    pub(crate) fn kind(self) -> StreamKind {
        match self {
            Self::DIRECT => StreamKind::Direct,
            Self::MARKS => StreamKind::Marks,
            Self(..VALUES) => StreamKind::Ordered(self.partition()),
            _ if self.is_values() => StreamKind::Values(self.partition()),
            _ => StreamKind::Unknown,
        }
    }

    /// Whether the stream carries topics that store last values (the setting `keep`).
    pub(crate) fn is_values(self) -> bool {
        (VALUES..2 * VALUES).contains(&self.0)
    }

    /// The partition whose owner orders the stream's messages. If the stream belongs to no
    /// partition, like the direct stream, the result is an invalid partition id.
    pub(crate) fn partition(self) -> PartitionId {
        PartitionId(self.0 & !VALUES)
    }
}

impl RadixKey for PartitionId {
    fn to_bits(self) -> u16 {
        self.0
    }

    fn from_bits(bits: u16) -> Self {
        Self(bits)
    }
}

impl RadixKey for StreamId {
    fn to_bits(self) -> u16 {
        self.0
    }

    fn from_bits(bits: u16) -> Self {
        Self(bits)
    }
}

impl fmt::Debug for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_streams_with_an_owner_have_a_valid_partition() {
        let [first, last] = [0, PARTITIONS - 1].map(PartitionId);
        for (number, kind, has_owner) in [
            (0, StreamKind::Ordered(first), true),
            (0x3fff, StreamKind::Ordered(last), true),
            (0x4000, StreamKind::Values(first), true),
            (0x7fff, StreamKind::Values(last), true),
            (0x8000, StreamKind::Unknown, false),
            (0xfffe, StreamKind::Marks, false),
            (0xffff, StreamKind::Direct, false),
        ] {
            assert_eq!(StreamId(number).kind(), kind);
            assert_eq!(StreamId(number).partition().is_valid(), has_owner);
        }
    }
}
