//! The contents of a copy on their way to another node. Any part of them is a valid copy.

use bincode::{Decode, Encode};

use crate::mesh::Instance;
use crate::wire::{Body, Frame, MessageSeq, Stamp};

/// The last values of a partition, and the facts about earlier values that a merge needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Contents {
    /// The topics. A topic that hides overwritten entries for a later merge is listed twice, first
    /// with the hidden entries.
    pub topics: Vec<TopicEntries>,
    /// The highest stored sequence number of each origin: see [`FinishedIds::highest`].
    pub finished: Vec<FinishedIds>,
    /// The idempotency keys of the acked messages that publishers may still resend.
    pub keys: Vec<Key>,
    /// Deletions up to this stamp may be forgotten.
    pub forgotten: Stamp,
    /// The receiver treats this stamp like `forgotten`. This release sends 0.
    pub converted: Stamp,
}

/// The entries of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct TopicEntries {
    /// The topic's name.
    pub name: Vec<u8>,
    /// For how long the topic has had no new message.
    pub silent_ms: u64,
    /// The stamp of the topic's last entry that was evicted or has expired, or 0.
    pub forgotten: Stamp,
    /// The topic's entries, oldest first.
    pub entries: Vec<StoredEntry>,
}

/// A message of a topic, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct StoredEntry {
    /// The node that received the message from the publisher.
    pub origin: Instance,
    /// The message's sequence number at the origin.
    pub number: MessageSeq,
    /// The stamp that orders the entry among the topic's other entries.
    pub stamp: Stamp,
    /// The message.
    pub message: Body,
}

/// A range of an origin's sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FinishedIds {
    /// The node that has assigned the sequence numbers.
    pub origin: Instance,
    /// The first number.
    pub first: MessageSeq,
    /// The last number.
    pub last: MessageSeq,
    /// For how long the origin's ids have not been in use.
    pub age_ms: u64,
}

/// An idempotency key, with the first attempt to publish its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Key {
    /// The idempotency key.
    pub key: u128,
    /// The node that has received the first attempt from the publisher.
    pub origin: Instance,
    /// The sequence number of the first attempt at its origin.
    pub number: MessageSeq,
    /// The stamp of the first attempt, which a resend gets, too.
    pub stamp: Stamp,
    /// How long ago the first attempt was stored.
    pub age_ms: u64,
    /// The stamp of the entry that this message has overwritten, if that entry was not retained for
    /// a merge. Otherwise 0.
    pub follows: Stamp,
}

impl FinishedIds {
    /// Encodes an origin's highest sequence number as an empty range. Version 0.2.0 would drop the
    /// entries within a real range.
    pub(crate) fn highest(origin: Instance, last: MessageSeq, age_ms: u64) -> Self {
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
