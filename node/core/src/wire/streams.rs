//! The ids of partitions, and of the streams in which an origin numbers its messages.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};
use zmesh_partition::{PARTITIONS, Partition};

use crate::memory::RadixKey;

/// The bit of a stream's id that marks last values. The lower bits are the partition.
const VALUES: u16 = 1 << 14;

/// A partition as messages and disks name it. Unlike a [`Partition`], an id can be out of range,
/// because another node may have sent it. No node owns such an id.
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

    /// The partition in the ring, or `None` if the id is out of range.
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

/// Names the messages that an origin numbers together. The id is a [`StreamKind`] in two bytes,
/// because an origin stores and sorts an id for each message.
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

/// The meaning of a [`StreamId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamKind {
    /// The topics of a partition that have one order for all publishers, but no `keep`.
    Ordered(PartitionId),
    /// The topics of a partition that have `keep`.
    Values(PartitionId),
    /// All topics without an order of their own. Their messages pass no owner.
    Direct,
    /// A stream without messages. Nodes use its positions to report on a named client.
    Marks,
    /// An id that no correct node sends.
    Unknown,
}

impl StreamId {
    /// The stream of all topics that have no order of their own. Its messages are in the order in
    /// which the origin read them.
    pub const DIRECT: Self = Self(u16::MAX);

    /// The id of [`StreamKind::Marks`].
    pub(crate) const MARKS: Self = Self(u16::MAX - 1);

    /// The id that has this number on the wire.
    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    /// The stream of a partition's topics that have one order for all publishers, but no `keep`.
    pub const fn ordered(partition: PartitionId) -> Self {
        Self(partition.0)
    }

    /// The stream of a partition's topics that have `keep`.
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

    /// Whether the stream carries topics with `keep`.
    pub(crate) fn is_values(self) -> bool {
        (VALUES..2 * VALUES).contains(&self.0)
    }

    /// The partition whose owner orders the stream. For a stream without an owner, the result is
    /// out of range.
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
