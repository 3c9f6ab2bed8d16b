//! Messages between nodes about last values.

mod contents;
mod fetch_id;
mod history;
mod page;
mod read;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

pub use self::contents::{Contents, FinishedIds, Key, StoredEntry, TopicEntries};
pub use self::fetch_id::{FetchId, FetchKind};
pub use self::history::{Ancestry, Appended, Epoch, Fingerprint, Version};
pub(crate) use self::page::RETIRED;
pub use self::page::{LastHeard, Page};
pub(crate) use self::read::{CURSOR_BYTES, CursorText};
pub use self::read::{Cursor, Found, Read, Start, is_start_of};
use super::batch::Header;
use super::partitions::PartitionSet;
use super::{Body, Flag, Frame, Retired};
use crate::mesh::Instance;
use crate::wire::{
    LogSeq, MessageSeq, OfferSeq, PartitionId, ReplicationSeq, Stamp, SyncSeq, Term,
};

/// The highest sequence number that is accepted from a peer. Real numbers never get this high, and
/// the limit ensures that additions to a received number cannot overflow.
const HIGHEST: u64 = u64::MAX / 2;

/// Identifies a message within its partition, by its origin and the sequence number that the origin
/// has assigned.
pub(crate) type Id = (Instance, MessageSeq);

/// Published messages of one publisher in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Record {
    /// The node that received the messages from the publisher.
    pub origin: Instance,
    /// The partition of the messages, and their sequence numbers at the origin.
    pub header: Header,
    /// The published messages, one after the other in one buffer.
    pub body: Body,
}

/// A record with its position in the log of its partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Logged {
    /// The sequence number that the record's first message has in the partition's log.
    pub first: LogSeq,
    /// The record.
    pub record: Record,
}

/// Identifies the last record that a partition's owner has received from one origin. The owner uses
/// it to recognise and ack records that the origin resends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastRecord {
    /// The node that has received the record from its publisher.
    pub origin: Instance,
    /// The sequence number that the origin has assigned to the record's last message.
    pub number: MessageSeq,
    /// The number of subscribers' nodes that received the origin's most recently delivered record.
    /// The owner reports this count in its ack to the origin.
    pub receivers: u32,
}

/// The state of a partition's log of last values. A node sends its copy of a partition in pieces,
/// and adds this state to the last piece.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct End {
    /// Whether the node that sends this copy of the partition was the partition's owner until now.
    pub was_owner: bool,
    /// The term of the owner that wrote the partition's log. Each new owner has a higher term.
    pub term: Term,
    /// The position of the last message in the partition's log.
    pub last: LogSeq,
    /// The position in the partition's log up to which the messages have been applied to the last
    /// values in this copy.
    pub stored: LogSeq,
    /// For each origin, the last record that the partition's log has received, so that resent
    /// records can be recognised.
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

/// One of the pieces in which a node sends its copy of a partition's last values to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The partition.
    pub partition: PartitionId,
    /// The index of this piece among the pieces in which the partition's copy is sent, from 0.
    pub index: u32,
    /// If a node sends its copy to the partition's owner: a number for this transfer, which the
    /// owner repeats in its confirmation ([`Receipt`]). `None` if the owner sends the copy to its
    /// replica.
    pub offer: Option<OfferSeq>,
    /// The values and idempotency keys in this piece.
    pub contents: Contents,
    /// Records that some subscribers may not have yet, in the order of the log.
    pub unfinished: Vec<Stamped>,
    /// The state of the partition's log. It is set only in the last piece of a copy, and so marks
    /// the copy's end.
    pub end: Option<End>,
}

impl Encode for Part {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        (self.partition, self.index, self.offer).encode(to)?;
        (&self.contents, &self.unfinished, &self.end).encode(to)?;
        let ancestry = &self.contents.ancestry.0;
        let mut fingerprints = self.contents.topics.iter().map(|it| it.fingerprint.0);
        if *ancestry == Ancestry::default()
            && fingerprints.clone().all(|it| it == Fingerprint::EMPTY)
        {
            return Ok(());
        }
        (true, ancestry).encode(to)?;
        fingerprints.try_for_each(|it| it.encode(to))
    }
}

impl Decode<Frame> for Part {
    fn decode<D: Decoder<Context = Frame>>(from: &mut D) -> Result<Self, DecodeError> {
        let (partition, index, offer, contents, unfinished, end) = Decode::decode(from)?;
        let mut part = Self {
            partition,
            index,
            offer,
            contents,
            unfinished,
            end,
        };
        if Flag::decode(from)?.0 {
            part.contents.ancestry.0 = Decode::decode(from)?;
            for topic in &mut part.contents.topics {
                topic.fingerprint.0 = Decode::decode(from)?;
            }
        }
        Ok(part)
    }
}

bincode::impl_borrow_decode_with_context!(Part, Frame);

/// Says which data a [`Message::Delta`] leaves out of a partition's copy. The receiving node must
/// already have that data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Basis {
    /// The partition's copy is sent without any topics and idempotency keys. The receiving node
    /// must already have the same ones, which it checks with this digest.
    Digest(Digest),
    /// Only the partition's changed topics are sent. The receiving node must already be the
    /// replica, and have all of the owner's earlier changes.
    Replica,
    /// A topic's messages are split between two pieces of a partition's copy, and this piece
    /// continues the topic. The receiving node must have the previous piece.
    Piece,
}

/// A summary of the last values and idempotency keys in a partition. Two nodes use it to check
/// whether their copies are equal, without sending the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Digest {
    /// A hash of the topic names, message ids, stamps and idempotency keys in a partition's copy.
    pub hash: u128,
    /// The milliseconds since the least recently updated topic of the partition got its last
    /// message. Topics without values do not count.
    pub silent_ms: u64,
}

/// Confirms to a node that the copy of a partition that it has sent is now merged at both the owner
/// and the owner's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Receipt {
    /// The partition.
    pub partition: PartitionId,
    /// Identifies the confirmed copy, by the number that its node gave it when sending it to the
    /// owner.
    pub offer: OfferSeq,
    /// Whether the node that gets this confirmation is the partition's replica. If it is not, it
    /// can forget its copy of the partition.
    pub is_replica: bool,
}

/// A message between nodes about last values. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Owner → replica: the owner starts replicating to this node anew. The replica's acks count
    /// the changes from this message on.
    Begin {
        /// Identifies this run of replication, and is repeated in the replica's acks. The owner
        /// uses a higher number each time that it starts anew.
        stream: ReplicationSeq,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Replicate(Retired),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    State(Retired),
    /// Owner → replica: for each listed partition, the position in its log up to which the messages
    /// have reached all subscribers. A new owner need not publish those again.
    Finished(Vec<(PartitionId, LogSeq)>),
    /// Replica → owner: acks the changes received since the owner's [`Message::Begin`].
    Replicated {
        /// Repeats the number from the owner's last [`Message::Begin`], so that the owner can
        /// ignore acks from an earlier run of replication.
        stream: ReplicationSeq,
        /// How many changes the replica has received since the owner's [`Message::Begin`], whether
        /// it has stored or refused them. A change is one record or one whole copy of a partition.
        count: u64,
    },
    /// Replica → owner: asks for a whole copy of this partition, for example because records are
    /// missing.
    Incomplete(PartitionId),
    /// Tells a former owner that other nodes have taken over these partitions. Each partition comes
    /// with the term of its new owner.
    Superseded(Vec<(PartitionId, Term)>),
    /// New owner → other nodes: announces that the sender takes over these partitions, and asks the
    /// other nodes for their copies of them.
    Claim {
        /// The new owner's term, which fences off former owners. It is higher than every term that
        /// the new owner has seen.
        term: Term,
        /// The partitions that the sender takes over.
        partitions: PartitionSet,
    },
    /// Any node → new owner: the final answer to a [`Message::Claim`]. The answering node has sent
    /// its copies of the claimed partitions ahead of this message.
    Claimed {
        /// The term of the claim that is answered.
        term: Term,
        /// The claimed partitions that the answering node does not hand over, because its ring does
        /// not name the claiming node as their owner.
        refused: PartitionSet,
    },
    /// Any node → origin: refuses the origin's messages for this partition, usually because the
    /// refusing node does not own it. The origin must send them again.
    Elsewhere(PartitionId),
    /// Subscriber's node → all nodes: asks for last values.
    Fetch(Fetch),
    /// Owner → replica: newly published records, which the replica must append to the logs of their
    /// partitions.
    Append(Vec<Stamped>),
    /// Owner → replica, or any node → owner: a piece of a partition's copy, to be merged.
    Merge(Part),
    /// Owner → a node that has sent it copies of partitions: confirms that both the owner and its
    /// replica have merged these copies.
    Merged(Vec<Receipt>),
    /// Owner → former replica: another node is now the replica of these partitions.
    Dismissed(PartitionSet),
    /// Asks a peer to write the last values that it has received to its disk. An owner sends this
    /// to its replica, and any node to a peer to which it sends copies. The number rises with each
    /// request.
    Sync(SyncSeq),
    /// Answers the [`Message::Sync`] with this number: the answering node has written the received
    /// last values to its disk.
    Synced(SyncSeq),
    /// Node with parked copies → owner: asks which topics of these partitions are deleted, evicted
    /// or expired, so that the node can drop their parked values.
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
    /// Owner → node with parked copies: answers [`Message::AskFinished`] with a partition's
    /// deleted, evicted and expired topics. The receiver ignores topics that are not in its parked
    /// copy.
    Overwritten(PartitionId, Vec<TopicEntries>),
    /// New owner → a node that has not answered a claim in time: asks that node to confirm once it
    /// has sent its copies of these partitions. The term identifies the claim.
    AskOffered(Term, PartitionSet),
    /// Any node → new owner: answers the [`Message::AskOffered`] with this term. The node has now
    /// sent its copies of all partitions that the owner has asked about.
    Offered(Term),
    /// A piece of a partition's copy, as in [`Message::Merge`], but without data that the receiver
    /// probably has already. The [`Basis`] says which data is left out.
    Delta(Basis, Box<Part>),
    /// Owner → a node that has sent a digest in place of its copy of a partition: says whether the
    /// owner's copy has the same data.
    Compared {
        /// The partition.
        partition: PartitionId,
        /// Identifies the compared digest, by the number that its node gave it when sending it to
        /// the owner.
        offer: OfferSeq,
        /// Whether the digest matches the owner's copy of the partition. If it does not, the other
        /// node must send its whole copy.
        is_equal: bool,
    },
    /// Any node → new owner: a partial answer to the claim with this term. The node has sent its
    /// copies of these partitions, so the owner need no longer wait for it to serve them.
    Granted(Term, PartitionSet),
    /// Owner → other nodes: asks them to give these partitions priority when they send copies or
    /// write to disk, because clients' reads or writes wait for these partitions.
    Hurry(PartitionSet),
    /// New owner → a node that is still sending its copies for the claim with this term: asks which
    /// of these copies have no topic with this prefix. The owner can answer a read of the prefix
    /// without waiting for such copies.
    Search(Term, Vec<u8>),
    /// Answers [`Message::Search`]: the sender's copies of these partitions have no topic with the
    /// prefix.
    Searched(Term, Vec<u8>, PartitionSet),
    /// Answers the [`Message::Sync`] with this number: the answering node has written the received
    /// last values to its disk, except for those of these partitions.
    SyncedExcept(SyncSeq, PartitionSet),
    /// Follower's node → owner: asks for a topic's messages after a cursor.
    Read(Read),
    /// Owner → follower's node: answers the [`Message::Read`] with this id.
    Found(u64, Found),
}

/// A request for the last values of topics with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fetch {
    /// The id of this request. The page that answers the request has the same id.
    pub id: FetchId,
    /// The prefix of the wanted topics.
    pub prefix: Vec<u8>,
    /// The partitions whose last values the requesting node still needs.
    pub partitions: PartitionSet,
}

impl Message {
    /// Whether this message may overtake the records and copies of partitions that are queued for
    /// the same peer. If control messages such as claims waited behind a large transfer, acks would
    /// be late and publishing would stall.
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
            | Self::Read(_)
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
            | Self::Found(..)
            | Self::Park => false,
        }
    }

    /// The clients' payloads in this message. On a link, they are sent in this order in a frame of
    /// their own, after the frame with the other fields.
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
        let page = match self {
            Self::Found(_, Found::Page(page)) => Some(page),
            _ => None,
        };
        entries.map(|it| &it.message).chain(records).chain(page)
    }
}

impl Record {
    /// The record's partition.
    pub(crate) fn partition(&self) -> PartitionId {
        self.header.stream.partition()
    }

    /// Removes the messages from a record that the owner refuses to store. The empty record still
    /// enters the partition's log, so that the sequence numbers of its origin have no gap.
    pub(crate) fn emptied(mut self) -> Self {
        self.header.messages = 0;
        self.header.length = 0;
        self.body = bytes::Bytes::new().into();
        self
    }

    /// Whether the record has no messages, because the owner has refused to store them. Such a
    /// record only prevents a gap in its origin's sequence numbers.
    pub(crate) fn is_empty(&self) -> bool {
        self.header.messages == 0
    }
}

impl Logged {
    /// Validates a record from a peer. It must span at least one sequence number, and its first
    /// numbers at the origin and in the log must be neither 0 nor high enough to overflow.
    pub(crate) fn is_sound(&self) -> bool {
        let header = &self.record.header;
        let is_number = |number| (1..=HIGHEST).contains(&number);
        header.count > 0 && is_number(header.first.get()) && is_number(self.first.get())
    }
}

impl End {
    /// Validates the state of a log that a peer has sent: its sequence numbers must be low enough
    /// that adding to them cannot overflow.
    pub(crate) fn is_sound(&self) -> bool {
        self.last_records
            .iter()
            .map(|it| it.number.get())
            .chain([self.last.get()])
            .all(|it| it <= HIGHEST)
    }
}
