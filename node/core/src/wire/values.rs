//! Messages between nodes about last values.

mod contents;
mod fetch_id;
mod page;

use bincode::{Decode, Encode};

pub use self::contents::{Contents, FinishedIds, Key, StoredEntry, TopicEntries};
pub use self::fetch_id::{FetchId, FetchKind};
pub(crate) use self::page::RETIRED;
pub use self::page::{LastHeard, Page};
use super::batch::Header;
use super::partitions::PartitionSet;
use super::{Body, Frame, Retired};
use crate::mesh::Instance;
use crate::wire::{
    LogSeq, MessageSeq, OfferSeq, PartitionId, ReplicationSeq, Stamp, SyncSeq, Term,
};

/// The link version that has added [`Message::Delta`] and the messages after it.
pub(crate) const DELTA_PROTOCOL: u16 = 15;

/// No sequence number gets this high, so adding to one cannot overflow.
const HIGHEST: u64 = u64::MAX / 2;

/// Identifies a message in its partition: its origin, and its sequence number there.
pub(crate) type Id = (Instance, MessageSeq);

/// Published messages of one publisher in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Record {
    /// The node that received the messages from the publisher.
    pub origin: Instance,
    /// The partition of the messages, and their sequence numbers at the origin.
    pub header: Header,
    /// The messages.
    pub body: Body,
}

/// A record with its position in the log of its partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Logged {
    /// The number of the record's first message in the log.
    pub first: LogSeq,
    /// The record.
    pub record: Record,
}

/// The last record that an owner has received from an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastRecord {
    /// The node that has received the record from its publisher.
    pub origin: Instance,
    /// The sequence number of the record's last message.
    pub number: MessageSeq,
    /// How many nodes received the origin's last completely delivered record.
    pub receivers: u32,
}

/// The state of a partition's log, which the last piece of a copy carries.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct End {
    /// Whether the sender was the owner until now.
    pub was_owner: bool,
    /// The term of the owner that wrote the records.
    pub term: Term,
    /// The number of the last message in the log.
    pub last: LogSeq,
    /// The copy's values include all records of the log up to this number.
    pub stored: LogSeq,
    /// The last record of each origin.
    pub last_records: Vec<LastRecord>,
}

/// A record with the stamp of its first message. Each further message has the next higher stamp.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Stamped {
    /// The stamp of the record's first message.
    pub stamp: Stamp,
    /// The record, with its position in the log.
    pub logged: Logged,
}

/// A piece of a node's copy of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Part {
    /// The partition.
    pub partition: PartitionId,
    /// The position of this piece in the copy, from 0.
    pub index: u32,
    /// If the copy is offered to the owner: the number that the owner repeats in its [`Receipt`].
    /// `None` if the owner sends the copy to its replica.
    pub offer: Option<OfferSeq>,
    /// The values and idempotency keys in this piece.
    pub contents: Contents,
    /// Records that some subscribers may not have yet, in the order of the log.
    pub unfinished: Vec<Stamped>,
    /// The state of the log. Only the last piece of a copy has it.
    pub end: Option<End>,
}

/// The data that the receiver of a [`Message::Delta`] must already have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Basis {
    /// The piece omits all topics and idempotency keys. The receiver's own copy must have this
    /// digest.
    Digest(Digest),
    /// The receiver must have the replica with all earlier changes. The piece has only the topics
    /// that have changed.
    Replica,
    /// The receiver must have the previous piece, whose last topic continues in this piece.
    Piece,
}

/// A summary of a copy's topics and idempotency keys, to check whether two nodes have the same
/// copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Digest {
    /// The hash of the names, ids and stamps in the copy.
    pub hash: u128,
    /// The longest time for which a topic with values has had no new message.
    pub silent_ms: u64,
}

/// Confirms that the owner and its replica have merged a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Receipt {
    /// The partition.
    pub partition: PartitionId,
    /// The number under which the receiver has offered its copy.
    pub offer: OfferSeq,
    /// Whether the receiver has the replica. Otherwise, it can forget its copy.
    pub is_replica: bool,
}

/// A message from one node to another. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Owner → replica: a new stream of changes begins.
    Begin {
        /// The number of the stream. Each new stream of an owner has a higher number.
        stream: ReplicationSeq,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Replicate(Retired),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    State(Retired),
    /// Owner → replica: all subscribers have the records of these partitions up to these numbers.
    Finished(Vec<(PartitionId, LogSeq)>),
    /// Replica → owner: acks the changes received since the owner's [`Message::Begin`].
    Replicated {
        /// The number of the owner's stream of changes.
        stream: ReplicationSeq,
        /// How many records and copies of partitions the replica has received in this stream,
        /// including those that it has refused.
        count: u64,
    },
    /// Replica → owner: asks for a whole copy of this partition, for example because records are
    /// missing.
    Incomplete(PartitionId),
    /// Tells a former owner that these partitions have a new owner, with the term of each.
    Superseded(Vec<(PartitionId, Term)>),
    /// New owner → other nodes: asks for their copies of these partitions.
    Claim {
        /// The term of the new owner, which is higher than all that it knows.
        term: Term,
        /// The partitions that the sender takes over.
        partitions: PartitionSet,
    },
    /// Answers [`Message::Claim`], after the sender's copies of the claimed partitions.
    Claimed {
        /// The term of the claim that is answered.
        term: Term,
        /// Partitions that the sender does not hand over, because its ring has another owner for
        /// them.
        refused: PartitionSet,
    },
    /// To an origin: the sender does not own this partition.
    Elsewhere(PartitionId),
    /// Subscriber's node → all nodes: asks for last values.
    Fetch(Fetch),
    /// Owner → replica: records to store.
    Append(Vec<Stamped>),
    /// Owner → replica, or any node → owner: a piece of a partition's copy, to be merged.
    Merge(Part),
    /// Owner → a node that has offered copies: the owner and its replica have merged them.
    Merged(Vec<Receipt>),
    /// Owner → former replica: another node gets the replicas of these partitions.
    Dismissed(PartitionSet),
    /// Owner → replica: asks to write all changes so far to the disk. Each such request has a
    /// higher number.
    Sync(SyncSeq),
    /// Replica → owner: the [`Message::Sync`] with this number is complete.
    Synced(SyncSeq),
    /// Node with parked copies → owner: asks for the deleted, evicted and expired topics in these
    /// partitions.
    AskFinished(PartitionSet),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    FinishedIds(Retired),
    /// Owner → draining node with a disk: the owner has no replica, so the receiver must leave the
    /// values that it hands off on its disk.
    Park,
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Locate(Retired),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Located(Retired),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Poll(Retired),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Held(Retired),
    /// To all nodes: the current reading of the clock with which the sender stamps values.
    Clock(Stamp),
    /// Answers [`Message::AskFinished`] with a partition's deleted, evicted and expired topics. The
    /// receiver merges only those that it has.
    Overwritten(PartitionId, Vec<TopicEntries>),
    /// Owner → a node that has not answered the claim with this term in time: asks whether it has
    /// sent its copies of these partitions by now.
    AskOffered(Term, PartitionSet),
    /// Answers the [`Message::AskOffered`] with this term: all requested copies are sent.
    Offered(Term),
    /// A [`Message::Merge`] that omits the data that the receiver probably has.
    Delta(Basis, Box<Part>),
    /// Owner → a node that has offered only the digest of its copy: says whether the owner has the
    /// same data.
    Compared {
        /// The partition.
        partition: PartitionId,
        /// The number under which the receiver has offered its copy.
        offer: OfferSeq,
        /// Whether the digest has matched. Otherwise, the whole copy must follow.
        is_equal: bool,
    },
    /// A partial answer to the claim with this term: the sender has sent its copies of these
    /// partitions.
    Granted(Term, PartitionSet),
    /// Owner → other nodes: asks to send or sync these partitions first, because reads or writes
    /// wait for them.
    Hurry(PartitionSet),
    /// New owner → other nodes: asks which partitions of the claim with this term have no topic
    /// with this prefix. A reader need not wait for those.
    Search(Term, Vec<u8>),
    /// Answers [`Message::Search`]: the sender's copies of these partitions have no topic with the
    /// prefix.
    Searched(Term, Vec<u8>, PartitionSet),
    /// Like [`Message::Synced`], but these partitions are not on the disk yet.
    SyncedExcept(SyncSeq, PartitionSet),
}

/// A request for the last values of topics with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fetch {
    /// An id that the answering page repeats.
    pub id: FetchId,
    /// The prefix of the wanted topics.
    pub prefix: Vec<u8>,
    /// The partitions that are still to be read.
    pub partitions: PartitionSet,
}

impl Message {
    /// Whether this message may overtake queued records and copies. Without that, acks would come
    /// late, and publishing would stall while a node sends many values.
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
    /// The record's partition.
    pub(crate) fn partition(&self) -> PartitionId {
        self.header.stream.partition()
    }

    /// Removes the messages of a refused record. The empty record stays in the log, so that its
    /// origin's numbers have no gap.
    pub(crate) fn emptied(mut self) -> Self {
        (self.header.messages, self.header.length) = (0, 0);
        self.body = bytes::Bytes::new().into();
        self
    }

    /// Whether the record was refused, and only holds its place in the log.
    pub(crate) fn is_empty(&self) -> bool {
        self.header.messages == 0
    }
}

impl Logged {
    /// Whether the record's numbers are consistent. Another node sent them, so they can be
    /// anything.
    pub(crate) fn is_sound(&self) -> bool {
        let header = &self.record.header;
        let is_number = |number| (1..=HIGHEST).contains(&number);
        header.count > 0 && is_number(header.first.get()) && is_number(self.first.get())
    }
}

impl End {
    /// Whether the received numbers are low enough that adding to them cannot overflow.
    pub(crate) fn is_sound(&self) -> bool {
        let numbers = self.last_records.iter().map(|it| it.number.get());
        numbers.chain([self.last.get()]).all(|it| it <= HIGHEST)
    }
}
