//! Messages between nodes about kept messages.

mod contents;
mod page;

use bincode::{Decode, Encode};

pub use self::contents::{Contents, FinishedIds, Key, StoredEntry, TopicEntries};
pub use self::page::Page;
pub(crate) use self::page::{
    FIRST_GET, FIRST_REFRESH, FIRST_SNAPSHOT, RETIRED, SESSION_START, is_refresh,
};
use super::batch::Header;
use super::partitions::PartitionSet;
use super::{Body, Frame, Retired};
use crate::mesh::Instance;

/// Set in the number of a partition to mark the messages of topics with kept messages. They have
/// streams of their own.
pub const KEPT: u16 = 1 << 14;

/// The link version that has added [`Message::Delta`] and the messages after it.
pub(crate) const DELTA_PROTOCOL: u16 = 15;

/// No sequence number gets this high, so adding to one cannot overflow.
const HIGHEST: u64 = u64::MAX / 2;

/// Published messages of one publisher in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Record {
    /// The node that received them from the publisher.
    pub origin: Instance,
    /// Their partition, and their sequence numbers at the origin.
    pub header: Header,
    /// The messages.
    pub body: Body,
}

/// A record with its position in the log of its partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Logged {
    /// The number of its first message in the log.
    pub first: u64,
    /// The record.
    pub record: Record,
}

/// The last record that an owner has received from an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastRecord {
    /// The origin.
    pub origin: Instance,
    /// The sequence number of its last message.
    pub number: u64,
    /// How many nodes received the last finished record.
    pub receivers: u32,
}

/// The end of a partition's copy.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct End {
    /// Whether the sender was the owner until now.
    pub was_owner: bool,
    /// The term of the owner that wrote the records.
    pub term: u64,
    /// The number of the last message in the log.
    pub last: u64,
    /// The kept messages include those of all records up to this number.
    pub stored: u64,
    /// The last record of each origin.
    pub last_records: Vec<LastRecord>,
}

/// A record with its stamp. Its next messages have the next stamps.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Stamped {
    /// The stamp of its first message.
    pub stamp: u64,
    /// The record.
    pub logged: Logged,
}

/// A piece of a node's copy of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Part {
    /// The partition.
    pub partition: u16,
    /// Pieces count from 0.
    pub index: u32,
    /// The number that the owner repeats in its receipt. Without one, the sender is the owner, and
    /// the receiver is to store the replica.
    pub offer: Option<u64>,
    /// Entries and keys.
    pub contents: Contents,
    /// Records that some subscribers may not have yet, in the order of the log.
    pub unfinished: Vec<Stamped>,
    /// Set in the last piece.
    pub end: Option<End>,
}

/// What the receiver of a [`Message::Delta`] must already have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Basis {
    /// The topics and keys with this digest. The piece has none of them.
    Digest(Digest),
    /// The replica with all earlier changes. The piece has only the topics that have changed.
    Replica,
    /// The previous piece, whose last topic continues in the first topic of this one.
    Piece,
}

/// Identifies the topics and keys of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Digest {
    /// The hash of their names, ids and stamps.
    pub hash: u128,
    /// The longest silence of a topic with messages.
    pub silent_ms: u64,
}

/// Confirms that the owner and its replica have merged a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Receipt {
    /// The partition.
    pub partition: u16,
    /// The number of the offer.
    pub offer: u64,
    /// Whether the receiver has the replica. Otherwise, it can forget its copy.
    pub is_replica: bool,
}

/// A message from one node to another. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Owner → replica: a new stream of changes begins.
    Begin {
        /// Its number. Numbers of one owner rise.
        stream: u64,
    },
    /// No longer sent.
    Replicate(Retired),
    /// No longer sent.
    State(Retired),
    /// Owner → replica: all subscribers have the records of these partitions up to these numbers.
    Finished(Vec<(u16, u64)>),
    /// Replica → owner: how many records and partitions of the stream it has stored.
    Replicated {
        /// The stream.
        stream: u64,
        /// Their number.
        count: u64,
    },
    /// Replica → owner: a record does not follow the last one. Asks for the whole partition.
    Incomplete(u16),
    /// The sender, or a node that has claimed them from it, owns these partitions, since these
    /// terms.
    Superseded(Vec<(u16, u64)>),
    /// New owner → other nodes: asks for everything about these partitions.
    Claim {
        /// The term of the new owner, which is higher than all that it knows.
        term: u64,
        /// The partitions.
        partitions: PartitionSet,
    },
    /// The answer, after the copies of these partitions.
    Claimed {
        /// The term.
        term: u64,
        /// Partitions that the sender does not hand over, because its ring has another owner for
        /// them.
        refused: PartitionSet,
    },
    /// To an origin: the sender does not own this partition.
    Elsewhere(u16),
    /// Subscriber's node → all nodes: asks for kept messages.
    Fetch(Fetch),
    /// Owner → replica: records to store.
    Append(Vec<Stamped>),
    /// Owner → replica, or any node → owner: a copy.
    Merge(Part),
    /// Owner → nodes that have offered copies.
    Merged(Vec<Receipt>),
    /// Owner → former replica: another node gets the replicas of these partitions.
    Dismissed(PartitionSet),
    /// Owner → replica: asks it to sync everything so far. The numbers of such requests rise.
    Sync(u64),
    /// The answer, with the same number.
    Synced(u64),
    /// Node with parked copies → owner: asks for the topics that have ended in these partitions.
    AskFinished(PartitionSet),
    /// No longer sent.
    FinishedIds(Retired),
    /// Owner → draining node with a disk: there is no replica, so it must park what it releases.
    Park,
    /// No longer sent.
    Locate(Retired),
    /// No longer sent.
    Located(Retired),
    /// No longer sent.
    Poll(Retired),
    /// No longer sent.
    Held(Retired),
    /// To all nodes: the present stamp of the sender.
    Clock(u64),
    /// Entries for topics that the receiver has in a partition. Answers [`Message::AskFinished`].
    Overwritten(u16, Vec<TopicEntries>),
    /// Owner → all nodes: asks whether they have offered their copies of these partitions.
    AskOffered(u64, PartitionSet),
    /// The answer, with the same number. It follows the last of these copies.
    Offered(u64),
    /// A [`Message::Merge`] without what the receiver probably has.
    Delta(Basis, Box<Part>),
    /// The answer to an offer with a digest.
    Compared {
        /// The partition.
        partition: u16,
        /// The number of the offer.
        offer: u64,
        /// Whether the digest has matched. Otherwise, the whole copy must follow.
        is_equal: bool,
    },
    /// A part of [`Message::Claimed`] with this term. It follows the copies of these partitions.
    Granted(u64, PartitionSet),
    /// Owner → other nodes: operations wait for the copies of these partitions, or for their sync.
    Hurry(PartitionSet),
    /// New owner → other nodes: a reader of this prefix waits for the claim with this term.
    Search(u64, Vec<u8>),
    /// The answer: the sender's copies of these claimed partitions have no such topic.
    Searched(u64, Vec<u8>, PartitionSet),
    /// A [`Message::Synced`] that does not count for these partitions.
    SyncedExcept(u64, PartitionSet),
}

/// A request for the kept messages of topics with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fetch {
    /// Identifies the answer.
    pub id: u64,
    /// The prefix.
    pub prefix: Vec<u8>,
    /// The partitions that are still to be read.
    pub partitions: PartitionSet,
}

impl Message {
    /// Whether this message overtakes those with values. Otherwise, a node could not publish while
    /// it sends many values, because acks would come late.
    pub(crate) fn is_urgent(&self) -> bool {
        match self {
            Self::Incomplete(_)
            | Self::Superseded(_)
            | Self::Claim { .. }
            | Self::Locate { .. }
            | Self::Located { .. }
            | Self::Poll { .. }
            | Self::Held { .. }
            | Self::Elsewhere(_)
            | Self::Clock(_)
            | Self::AskOffered(..)
            | Self::Compared { .. }
            | Self::Hurry(_)
            | Self::Search(..)
            | Self::Searched(..)
            | Self::Fetch(_) => true,
            Self::Begin { .. }
            | Self::Replicate(_)
            | Self::State(_)
            | Self::Finished(_)
            | Self::Replicated { .. }
            | Self::Claimed { .. }
            | Self::Append(_)
            | Self::Merge(_)
            | Self::Merged(_)
            | Self::Dismissed(_)
            | Self::Sync(_)
            | Self::Synced(_)
            | Self::AskFinished(_)
            | Self::FinishedIds(..)
            | Self::Overwritten(..)
            | Self::Offered(_)
            | Self::Delta(..)
            | Self::Granted(..)
            | Self::SyncedExcept(..)
            | Self::Park => false,
        }
    }

    /// The bodies in the second frame, in order.
    pub fn bodies(&self) -> impl Iterator<Item = &Body> + Clone {
        let (topics, stamped): (&[TopicEntries], &[Stamped]) = match self {
            Self::Merge(piece) => (&piece.contents.topics, &piece.unfinished),
            Self::Delta(_, piece) => (&piece.contents.topics, &piece.unfinished),
            Self::Overwritten(_, topics) => (topics, &[]),
            Self::Append(records) => (&[], records),
            _ => (&[], &[]),
        };
        let entries = topics.iter().flat_map(|it| &it.entries);
        let records = stamped.iter().map(|it| &it.logged.record.body);
        entries.map(|it| &it.message).chain(records)
    }
}

impl Record {
    /// Its partition.
    pub(crate) fn partition(&self) -> u16 {
        self.header.partition & !KEPT
    }

    /// What takes its place in the log if it fails, so that the numbers of its origin have no gap.
    pub(crate) fn emptied(mut self) -> Self {
        (self.header.messages, self.header.length) = (0, 0);
        self.body = bytes::Bytes::new().into();
        self
    }

    /// Whether it has failed.
    pub(crate) fn is_empty(&self) -> bool {
        self.header.messages == 0
    }
}

impl Logged {
    /// Whether its numbers are consistent. Another node sent them, so they can be anything.
    pub(crate) fn is_sound(&self) -> bool {
        let header = &self.record.header;
        let is_number = |number| (1..=HIGHEST).contains(&number);
        header.count > 0 && is_number(header.first) && is_number(self.first)
    }
}

impl End {
    /// Whether its numbers leave room to count on.
    pub(crate) fn is_sound(&self) -> bool {
        let numbers = self.last_records.iter().map(|it| it.number);
        numbers.chain([self.last]).all(|it| it <= HIGHEST)
    }
}

/// Whether this is the number of a partition with that mark.
pub(crate) fn is_kept(partition: u16) -> bool {
    (KEPT..2 * KEPT).contains(&partition)
}
