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

/// The first number of a [`Message::Flush`] that a node sends outside the end of its drain. That
/// last flush is numbered by the version of the subscriptions, which never gets this high.
pub(crate) const FIRST_FLUSH: u64 = 1 << 63;

/// Reads the counter by which a named client's nodes share whether the client lacks last values.
/// Each change raises the counter by one, so that the latest state wins.
pub(crate) fn means_behind(counter: u64) -> bool {
    counter % 2 == 1
}

/// A message between two nodes about subscriptions or published messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Introduces the sending node to a peer, with all its subscriptions. The peer replies with
    /// [`Message::Answer`].
    Greeting {
        /// The sender's encoded entry in gossip's list of members.
        record: Vec<u8>,
        /// The version of the sender's set of subscriptions, which rises with each change of the
        /// set.
        version: u64,
        /// Whether the sender knows the receiver's subscriptions. If not, the receiver sends its
        /// own greeting.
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
        /// Whether the answering node has itself finished joining the mesh.
        joined: bool,
        /// The other nodes that the answering node knows. Empty if the greeting has shown that both
        /// know the same nodes.
        members: Vec<KnownMember>,
    },
    /// Changes of the sender's subscriptions since its last `Greeting` or `Interest`.
    Interest {
        /// The version of the sender's set of subscriptions after these changes.
        version: u64,
        /// The prefixes to which the sender has subscribed (`true`) or from which it has
        /// unsubscribed, in order.
        changes: Vec<Change>,
    },
    /// Origin → owner: messages on topics with one order, for the owner to forward. The second
    /// field has the stamp of each record in the batch. A record has no stamp if its entry is 0 or
    /// missing.
    Publish(Batch, Trailing<Stamp>),
    /// Published messages for the subscribers at the receiving node. For last values, the second
    /// field has the stamp that the owner has given each record of the batch.
    Deliver(Batch, Trailing<Stamp>),
    /// A piece of a large `Publish` or `Deliver`, which is split so that other messages can be sent
    /// in between.
    Part(Part),
    /// Owner → origin: these records have reached all nodes with matching subscribers, so the
    /// origin can forget them.
    Done {
        /// The origin's records that are done, each with the number of nodes that have received it.
        records: Vec<RecordAck>,
    },
    /// Asks the receiver to pause some of its publishers, because subscribers at the sender have
    /// full queues with the policy `block`. Each `Pause` replaces the sender's previous one.
    Pause {
        /// The publishers to pause, by the ids of their connections at the receiving node.
        publishers: Vec<u32>,
        /// Whether the subscribers' queues at the sender are so far over their limits that the
        /// receiver must also pause new publishers.
        is_full: bool,
    },
    /// For named clients that are connected to both the sender and the receiver: which node
    /// delivers to each, and which messages it has received.
    Clients(Vec<ClientState>),
    /// Owner → reader's node: one page of the last values that were requested, for example for a
    /// new subscriber.
    Page(Box<Page>),
    /// A merge has changed the values in these partitions, which the sender owns. The receiver's
    /// subscribers may lack the new values.
    Merged(PartitionSet),
    /// The sender's load, and the limits of its subscribers' queues. From these, the receiver
    /// decides whether its link to the sender is slow, and which messages it may then drop.
    Pace {
        /// Whether the sender is busy or has a slow link.
        pace: Pace,
        /// The size limits of the subscribers' queues at the sender, and what happens when they are
        /// full. `None` if the receiver has already been told.
        policies: Option<Vec<Policy>>,
    },
    /// Tells the receiver that the sender has dropped published messages for it at this point,
    /// because the link is too slow.
    Gap(Gap),
    /// Owner → origin: these records have reached all nodes with matching subscribers, except nodes
    /// that are reported dead. The origin can ack its publishers, but keeps the records until
    /// [`Message::Done`].
    Reached {
        /// The origin's records that only dead nodes still lack, each with the number of nodes that
        /// have received it.
        records: Vec<RecordAck>,
    },
    /// The sender has told its clients that their subscriptions are active before the receiver knew
    /// of those subscriptions. So the clients may have missed messages that were published at the
    /// receiver.
    Missed {
        /// How many milliseconds ago the sender first told a client that a subscription was active,
        /// although the receiver did not know of it yet.
        ago_ms: u64,
    },
    /// Asks the receiver to answer [`Message::Flushed`] after all published messages that it has
    /// queued for the sender. For example, a node asks this before it stops.
    Flush {
        /// Identifies this request, and is repeated in the answer. It is usually the version of the
        /// sender's set of subscriptions.
        version: u64,
    },
    /// Answers [`Message::Flush`]. It follows all published messages that were queued for the
    /// asking node when its request arrived.
    Flushed {
        /// The `version` of the [`Message::Flush`] that is answered.
        version: u64,
    },
    /// Origin → owner: answers [`Message::Reached`] if the origin has no room to keep its records
    /// until dead nodes return. The owner then ends its sessions with the dead nodes that lack
    /// messages.
    Overfull,
    /// After a change of the ring, asks the receiver to answer [`Message::Switched`] once it has
    /// finished publishing through the former owners. Until then, the sender holds back its
    /// messages for the new owners, so that each topic keeps one order.
    AskSwitched {
        /// Identifies this request, and is repeated in the answer. It rises with each new
        /// `AskSwitched` of the sender.
        number: u64,
        /// A hash of the sender's ring. The receiver answers once it has the same ring.
        ring: u64,
    },
    /// Answers [`Message::AskSwitched`]: the answering node has the same ring as the asking node,
    /// and the former owners have forwarded all messages that it has published through them.
    Switched {
        /// The number of the [`Message::AskSwitched`] that is answered.
        number: u64,
    },
    /// A topic's value is current again after a merge of copies at the sender. The message that had
    /// overwritten it has turned out to be a publisher's resend of an older message.
    Restored(Restored),
}

/// Reports that a topic's former value is current again. A merge of copies has shown that the
/// message which overwrote it was only a publisher's resend of an older message.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Restored {
    /// The name of the topic.
    pub name: Vec<u8>,
    /// The stamp under which subscribers have received the resent message that wrongly overwrote
    /// the topic's value.
    pub resend: Stamp,
    /// The stamp of the value that is current again. It is lower than the stamp of the resent
    /// message that had overwritten it.
    pub current: Stamp,
}

/// A change of a node's subscriptions: whether the prefix was added (`true`) or removed, and the
/// prefix.
pub(crate) type Change = (bool, Vec<u8>);

/// A node of the mesh, as listed in the answer to a greeting. From this list, the greeting node
/// learns of peers that it does not know yet.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct KnownMember {
    /// The id of the listed node's process.
    pub instance: Instance,
    /// The listed node's encoded entry in gossip's list of members.
    pub record: Vec<u8>,
    /// For how many milliseconds the listed node has accepted no messages. Without this, each
    /// joining node would start the timeout for a dead node anew, and pass that node on to the next
    /// one that joins.
    pub silent_ms: u32,
}

/// One part of a large link message that was cut up, so that small messages need not wait for all
/// of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// Whether this part completes the link message that was split.
    pub last: bool,
    /// This part's bytes of the link message that was split. They are sent as the second frame.
    pub body: Vec<Bytes>,
}

impl Encode for Part {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.last.encode(encoder)
    }
}

impl<Context> Decode<Context> for Part {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let last = bool::decode(decoder)?;
        let body = Vec::new();
        Ok(Self { last, body })
    }
}

/// Identifies one series of sequence numbers in the mesh: an origin, and one of its streams.
pub(crate) type OriginStream = (Instance, StreamId);

/// Tells an origin how many nodes have one of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct RecordAck {
    /// The origin's stream to which the acked record belongs.
    pub stream: StreamId,
    /// The sequence number of the record's last message.
    pub last: MessageSeq,
    /// How many nodes have received the record.
    pub receivers: u32,
}

/// How far a named client has received the messages of one stream of one origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Position {
    /// Identifies the latest record from which the client has received messages, by that record's
    /// last sequence number.
    pub last: MessageSeq,
    /// How many messages the client has received of the record that ends with the sequence number
    /// `last`.
    pub messages: u32,
}

/// A node's right to deliver to a named subscriber that is connected to several nodes. Of two such
/// rights, the one with the higher term wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Tenure {
    /// Rises each time that the right to deliver to the client is assigned anew.
    pub term: u64,
    /// The node that delivers to the named client, or `None` if the last such node has given up
    /// that right.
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
    /// Whether the sender asks the receiver to reply with its own `ClientState` for this client.
    pub asks: bool,
    /// Whether this is the reply to a `ClientState` in which the other node has asked for one
    /// (`asks`).
    pub answers: bool,
    /// How far the client has received the messages of each origin's streams. Only the streams in
    /// which that has changed since the sender's last `ClientState` are listed.
    pub received: Vec<(OriginStream, Position)>,
}

/// Describes the published messages that a node has dropped instead of sending them to a peer,
/// because the link to that peer is too slow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Gap {
    /// The number of dropped messages by prefix. Each message counts under the longest matching
    /// prefix among the receiver's subscriptions and queue rules. That suffices to tell which
    /// clients have missed it.
    pub counts: BTreeMap<Vec<u8>, u64>,
    /// The partitions in which messages with last values were dropped. The receiver reads the
    /// values of these partitions again.
    pub values_in: BTreeSet<PartitionId>,
}

/// Whether a node is busy or has a slow link. The node tells its peers after each change, so that
/// they can tell a slow link from a slow node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Pace {
    /// Whether the node's data thread is hardly ever idle. Delays may then be due to the node, so
    /// its links do not count as slow.
    pub is_busy: bool,
    /// Whether any link on which this node sends its messages to a peer is too slow for them.
    pub has_slow_link: bool,
    /// The connection ids of the PUB sockets at the sending node. Their messages may be dropped on
    /// a slow link. Empty unless the receiving node has reported such a link.
    pub lossy: Rc<BTreeSet<u32>>,
}

/// The size limit of a subscriber's queue for the topics with one prefix, and what happens when
/// that queue is full.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Policy {
    /// The prefix of the topics to which this policy applies. It is empty in the default policy,
    /// for topics without a rule.
    pub prefix: Vec<u8>,
    /// The most bytes that each subscriber's queue may hold for the topics of this policy.
    pub bytes: u64,
    /// What happens when a subscriber's queue is full.
    pub when_full: QueuePolicy,
}
