//! The messages between nodes about subscriptions and published messages.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;

use super::batch::Batch;
use super::partitions::PartitionSet;
use super::trailing::Trailing;
use super::values::Page;
use crate::mesh::Instance;
use crate::settings::QueuePolicy;
use crate::wire::{MessageSeq, PartitionId, Stamp, StreamId};

/// A message of publish/subscribe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// All subscriptions of the sender, which expects an answer.
    Greeting {
        /// The sender's membership record.
        record: Vec<u8>,
        /// The version of the subscriptions.
        version: u64,
        /// Whether the sender knows the receiver's subscriptions.
        knows: bool,
        /// The sender's subscribed prefixes. The list is shared by the greetings to all peers.
        prefixes: Rc<Vec<Vec<u8>>>,
        /// A hash of the members that the sender knows. If the receiver knows the same members, its
        /// answer need not list them.
        digest: Trailing<u64>,
    },
    /// The answer to a greeting.
    Answer {
        /// The version of the subscriptions in the greeting that is answered.
        version: u64,
        /// Whether the sender has joined the mesh itself.
        joined: bool,
        /// Other members that the sender knows.
        members: Vec<KnownMember>,
    },
    /// Changes of the sender's subscriptions since its last `Greeting` or `Interest`.
    Interest {
        /// The version after the changes.
        version: u64,
        /// Prefixes added (`true`) or removed, in order.
        changes: Vec<Change>,
    },
    /// Origin → owner: messages on topics with one order. The list has a stamp for each record,
    /// where 0 or a missing entry means none.
    Publish(Batch, Trailing<Stamp>),
    /// Messages for the receiver's clients. For last values, the list has each record's stamp in
    /// the owner's log.
    Deliver(Batch, Trailing<Stamp>),
    /// A part of a batch that is large.
    Part(Part),
    /// Reports to an origin that messages are done: all interested nodes have them.
    Done {
        /// The ack of each record.
        records: Vec<RecordAck>,
    },
    /// These publishers have to wait, because queues with the policy `block` are full. The list
    /// replaces the previous one.
    Pause {
        /// Numbers of the publishers' connections at the receiver.
        publishers: Vec<u32>,
        /// The queues are so far over their limits that new publishers have to wait, too.
        is_full: bool,
    },
    /// The state of named subscribers that are connected to both nodes.
    Clients(Vec<ClientState>),
    /// Last values for a new subscriber.
    Page(Box<Page>),
    /// A merge has changed the values in these partitions, which the sender owns. The receiver's
    /// subscribers may lack the new values.
    Merged(PartitionSet),
    /// The sender's load and queue policies, which peers need to handle slow links.
    Pace {
        /// Whether the sender is busy or has a slow link.
        pace: Pace,
        /// The policies of the sender's subscribers' queues, if they are new.
        policies: Option<Vec<Policy>>,
    },
    /// Takes the place of messages that were dropped, because the link is slow.
    Gap(Gap),
    /// Reports to an origin that only dead nodes lack messages. [`Message::Done`] follows.
    Reached {
        /// The ack of each record.
        records: Vec<RecordAck>,
    },
    /// The sender has confirmed subscriptions to its clients before the receiver knew them. So
    /// those clients may have missed messages from the receiver.
    Missed {
        /// How long ago the sender confirmed the first subscription that the receiver did not know.
        ago_ms: u64,
    },
    /// The sender is about to stop, and asks for [`Message::Flushed`].
    Flush {
        /// The version of the sender's subscriptions.
        version: u64,
    },
    /// Answers [`Message::Barrier`], after all published messages that the sender had queued for
    /// the receiver when the barrier arrived.
    Flushed {
        /// The `version` of the [`Message::Barrier`] that is answered.
        version: u64,
    },
    /// Answers [`Message::Reached`]: the origin has no room to keep records for dead nodes.
    Overfull,
    /// After a change of owners, the sender holds back messages on topics with one order until it
    /// gets [`Message::Switched`].
    AskSwitched {
        /// Rises with each question of the sender.
        number: u64,
        /// The digest of the sender's ring.
        ring: u64,
    },
    /// Answers [`Message::AskSwitched`]: the sender has the same ring, and former owners have
    /// finished all its messages.
    Switched {
        /// The number of the [`Message::AskSwitched`] that is answered.
        number: u64,
    },
    /// A merge at the sender has restored a value that a resend of an older message had replaced.
    Restored(Restored),
}

/// Reports that a merge has undone a publisher's resend, which had been taken for a new value. The
/// value that the resend had replaced is current again.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Restored {
    /// The name of the topic.
    pub name: Vec<u8>,
    /// The stamp with which subscribers have got the resend.
    pub resend: Stamp,
    /// The stamp of the restored value, which is lower than the stamp of the resend.
    pub current: Stamp,
}

/// A prefix that was added (`true`) or removed.
pub(crate) type Change = (bool, Vec<u8>);

/// A member, as the answer to a greeting lists it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct KnownMember {
    /// The member's process.
    pub instance: Instance,
    /// The member's membership record.
    pub record: Vec<u8>,
    /// For how many milliseconds the member has accepted nothing. Without this, nodes that join one
    /// after the other would keep naming a dead member to each other.
    pub silent_ms: u32,
}

/// One part of a large link message that was cut up, so that small messages need not wait for all
/// of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// Whether it is the last part.
    pub last: bool,
    /// A range of the encoded message, in a frame of its own.
    pub body: Vec<Bytes>,
}

impl Encode for Part {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.last.encode(encoder)
    }
}

impl<Context> Decode<Context> for Part {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (last, body) = (bool::decode(decoder)?, Vec::new());
        Ok(Self { last, body })
    }
}

/// One origin's part of a stream: the messages that this origin numbers together.
pub(crate) type OriginStream = (Instance, StreamId);

/// Tells an origin how many nodes have one of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct RecordAck {
    /// The record's stream.
    pub stream: StreamId,
    /// The sequence number of the record's last message.
    pub last: MessageSeq,
    /// How many nodes have received the record.
    pub receivers: u32,
}

/// How far a client has received the messages of one origin and partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Position {
    /// The last sequence number of a record.
    pub last: MessageSeq,
    /// How many messages of the record the client has received.
    pub messages: u32,
}

/// A node's right to deliver to a named subscriber that is connected to several nodes. Of two such
/// rights, the one with the higher term wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Tenure {
    /// Rises each time that the right to deliver to the client is assigned anew.
    pub term: u64,
    /// The node that delivers to the client, or `None` if that node has given up.
    pub node: Option<Instance>,
}

/// The sender's view of a named client that is connected to both the sender and the receiver.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ClientState {
    /// The client's name.
    pub name: Vec<u8>,
    /// Which node delivers to the client, as far as the sender knows.
    pub tenure: Tenure,
    /// For how long the client has been connected to the sender, in milliseconds.
    pub connected_ms: u64,
    /// Whether the sender expects an answer.
    pub asks: bool,
    /// Whether this state answers a state in which the receiver has set `asks`.
    pub answers: bool,
    /// How far the client has received the messages of each origin and partition. Only changed
    /// entries are listed.
    pub received: Vec<(OriginStream, Position)>,
}

/// Messages that a node has dropped instead of sending them here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Gap {
    /// The number of dropped messages by prefix. Each message counts under the longest matching
    /// prefix among the receiver's subscriptions and queue rules. That suffices to tell which
    /// clients have missed it.
    pub counts: BTreeMap<Vec<u8>, u64>,
    /// The partitions in which last values were dropped.
    pub values_in: BTreeSet<PartitionId>,
}

/// The load of a node, which it sends to its peers after each change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Pace {
    /// The node's data thread is hardly ever idle, so it may be slower than its links.
    pub is_busy: bool,
    /// One of the links that the node has dialed is slow.
    pub has_slow_link: bool,
    /// The sender's PUB sockets, whose messages may be dropped. Listed only if the receiver has a
    /// slow link.
    pub lossy: Rc<BTreeSet<u32>>,
}

/// The limit of subscribers' queues for the topics with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Policy {
    /// The prefix; empty for topics without a rule.
    pub prefix: Vec<u8>,
    /// The size of a queue.
    pub bytes: u64,
    /// What happens when the queue is full.
    pub when_full: QueuePolicy,
}
