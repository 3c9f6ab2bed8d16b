//! The contents of a copy on their way to another node. Any part of them is a valid copy.

use bincode::{Decode, Encode};

use crate::mesh::Instance;
use crate::wire::{Body, Frame};

/// The last values of a partition, and what is known about earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Contents {
    /// The topics. One with hidden entries is listed twice, first with those.
    pub topics: Vec<TopicEntries>,
    /// The [highest](FinishedIds::highest) number of each origin.
    pub finished: Vec<FinishedIds>,
    /// The acked messages that may be sent again.
    pub keys: Vec<Key>,
    /// Deletions up to this stamp may be forgotten.
    pub forgotten: u64,
    /// Counts as `forgotten`. This release sends 0.
    pub converted: u64,
}

/// The entries of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct TopicEntries {
    /// Its name.
    pub name: Vec<u8>,
    /// For how long it has been silent.
    pub silent_ms: u64,
    /// The stamp of its last entry that was evicted or has expired, or 0.
    pub forgotten: u64,
    /// Its entries, oldest first.
    pub entries: Vec<StoredEntry>,
}

/// A message of a topic, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct StoredEntry {
    /// The node that received it from the publisher.
    pub origin: Instance,
    /// Its sequence number at the origin.
    pub number: u64,
    /// Its stamp.
    pub stamp: u64,
    /// The message.
    pub message: Body,
}

/// A range of an origin's sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FinishedIds {
    /// The origin.
    pub origin: Instance,
    /// The first number.
    pub first: u64,
    /// The last number.
    pub last: u64,
    /// For how long the origin's ids have not been in use.
    pub age_ms: u64,
}

/// The first attempt to publish an acked message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Key {
    /// The idempotency key.
    pub key: u128,
    /// The origin of this attempt.
    pub origin: Instance,
    /// Its sequence number at the origin.
    pub number: u64,
    /// Its stamp.
    pub stamp: u64,
    /// How long ago it was stored.
    pub age_ms: u64,
    /// The stamp of the entry that it has displaced without hiding it, or 0.
    pub follows: u64,
}

impl FinishedIds {
    /// Names the highest number of an origin. The range is empty, because version 0.2.0 would drop
    /// the entries in it.
    pub(crate) fn highest(origin: Instance, last: u64, age_ms: u64) -> Self {
        Self {
            origin,
            first: last.saturating_add(1),
            last,
            age_ms,
        }
    }
}

impl Contents {
    /// Adds the next piece.
    pub(crate) fn append(&mut self, next: Self) {
        self.topics.extend(next.topics);
        self.finished.extend(next.finished);
        self.keys.extend(next.keys);
        self.forgotten = self.forgotten.max(next.forgotten);
        self.converted = self.converted.max(next.converted);
    }
}
