//! Messages between nodes about kept messages.

use bincode::{Decode, Encode};

use super::partitions::PartitionSet;
use crate::forward::{Header, Instance};
use crate::link::wire::{Body, Frame};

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

/// The kept messages of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Values {
    /// For how long the topic has been silent.
    pub silent_ms: u64,
    /// Its messages, oldest first.
    pub messages: Vec<Body>,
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

/// A part of the state of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct State {
    /// The partition.
    pub partition: u16,
    /// Whether this is the first part. It replaces what the receiver has.
    pub begins: bool,
    /// Whether the receiver is to store it as the replica. Otherwise, it has claimed the partition.
    pub is_replica: bool,
    /// The kept messages of some topics.
    pub topics: Vec<Values>,
    /// Records that some subscribers may not have yet, in the order of the log.
    pub unfinished: Vec<Logged>,
    /// Set in the last part.
    pub end: Option<End>,
}

/// The end of a partition's state.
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

/// A message from one node to another. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Owner → replica: a new stream of changes begins.
    Begin {
        /// Its number. Numbers of one owner rise.
        stream: u64,
    },
    /// Owner → replica: records to store.
    Replicate(Vec<Logged>),
    /// Owner → replica, or former owner → new owner: a partition.
    State(State),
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
    /// The answer, after the states of these partitions.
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
    pub(super) fn is_urgent(&self) -> bool {
        match self {
            Self::Incomplete(_)
            | Self::Superseded(_)
            | Self::Claim { .. }
            | Self::Elsewhere(_)
            | Self::Fetch(_) => true,
            Self::Begin { .. }
            | Self::Replicate(_)
            | Self::State(_)
            | Self::Finished(_)
            | Self::Replicated { .. }
            | Self::Claimed { .. } => false,
        }
    }

    /// The bodies in the second frame, in order.
    pub fn bodies(&self) -> impl Iterator<Item = &Body> + Clone {
        let (state, records) = match self {
            Self::State(state) => (Some(state), &state.unfinished[..]),
            Self::Replicate(records) => (None, &records[..]),
            _ => (None, &[][..]),
        };
        let topics = state.into_iter().flat_map(|state| &state.topics);
        let messages = topics.flat_map(|values| &values.messages);
        messages.chain(records.iter().map(|logged| &logged.record.body))
    }
}
