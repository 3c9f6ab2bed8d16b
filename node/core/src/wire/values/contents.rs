//! The last values of a partition, in the form in which a node sends its copy to another node. Any
//! subset of this data is a valid copy, and can be merged by itself.

use bincode::{Decode, Encode};

use super::{Ancestry, Appended, Fingerprint};
use crate::mesh::Instance;
use crate::wire::{Body, Frame, MessageSeq, Stamp};

/// The last values of a partition, as nodes send them to each other. It includes what a merge must
/// know about earlier messages, such as their sequence numbers and idempotency keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Contents {
    /// The partition's topics with their stored messages. A topic may also retain overwritten
    /// messages, in case a merge must restore them. It is then listed twice: first with the
    /// overwritten messages, then with the current ones.
    pub topics: Vec<TopicEntries>,
    /// For each origin, the highest sequence number that this copy of the partition has stored. See
    /// `FinishedIds::highest` for the encoding.
    pub finished: Vec<FinishedIds>,
    /// The idempotency keys of the acked messages that publishers may still resend.
    pub keys: Vec<Key>,
    /// The highest stamp of any topic that was removed from this copy without a trace. So the copy
    /// may no longer know of deletions up to this stamp.
    pub forgotten: Stamp,
    /// A field from earlier releases, in which this release sends 0. A received stamp means the
    /// same as `forgotten`: the copy may no longer know of deletions up to that stamp.
    pub converted: Stamp,
    /// The writes from which this copy descends. Only the first piece of a copy has them.
    pub ancestry: Appended<Ancestry>,
}

/// The stored messages and deletions of one topic with last values, as nodes send them to each
/// other.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct TopicEntries {
    /// The topic's name.
    pub name: Vec<u8>,
    /// For how long the topic has had no new message.
    pub silent_ms: u64,
    /// The stamp of the topic's newest message that was evicted or has expired, or 0 if there is
    /// none. A merge must not make an older message the topic's last value.
    pub forgotten: Stamp,
    /// The topic's stored messages and deletions, oldest first.
    pub entries: Vec<StoredEntry>,
    /// Identifies all messages that the topic has ever had in this copy.
    pub fingerprint: Appended<Fingerprint>,
}

/// One stored message of a topic with last values. The message is either a value, or a deletion of
/// the topic.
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

/// Tells the highest sequence number that a partition's copy has stored from one origin. The wire
/// format has a range, but only its end is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FinishedIds {
    /// The node that has assigned the sequence numbers.
    pub origin: Instance,
    /// The start of the range of sequence numbers. This release sends `last + 1`, and ignores the
    /// received value.
    pub first: MessageSeq,
    /// The highest sequence number that the partition's copy has stored from this origin.
    pub last: MessageSeq,
    /// How many milliseconds ago the partition last stored a message from this origin.
    pub age_ms: u64,
}

/// An idempotency key, with the id and stamp of the first message that was published with it. A
/// later message with the same key is a resend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Key {
    /// The idempotency key.
    pub key: u128,
    /// The node that received the first message with this idempotency key from the publisher.
    pub origin: Instance,
    /// The sequence number that the origin assigned to the first message with this idempotency key.
    pub number: MessageSeq,
    /// The stamp of the first message with this idempotency key. A resend of that message gets the
    /// same stamp.
    pub stamp: Stamp,
    /// How many milliseconds ago the first message with this idempotency key was stored.
    pub age_ms: u64,
    /// The stamp of the value that the message with this idempotency key has overwritten for good.
    /// It is 0 if the message has overwritten nothing, or if the old value is retained so that a
    /// merge can restore it.
    pub follows: Stamp,
}

impl FinishedIds {
    /// Encodes the highest sequence number that is stored from an origin, as the empty range from
    /// `last + 1` to `last`. The range is empty because release 0.2.0 would drop all stored
    /// messages whose numbers lie within it.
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
    /// Adds the contents of `next`, the following piece of the same partition's copy, to these
    /// contents.
    pub(crate) fn append(&mut self, next: Self) {
        self.topics.extend(next.topics);
        self.finished.extend(next.finished);
        self.keys.extend(next.keys);
        self.forgotten = self.forgotten.max(next.forgotten);
        self.converted = self.converted.max(next.converted);
    }
}
