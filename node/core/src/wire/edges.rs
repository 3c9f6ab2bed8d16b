//! The wire format of uplinks, and what the members of a hub or an edge tell each other about them
//! (docs/design/protocol.md, "Uplinks"). All of it is encoded with postcard.

pub(crate) mod clocks;
pub(crate) mod comparison;
pub(crate) mod custody;
pub(crate) mod guard;
mod notices;
pub(crate) mod offers;
pub mod waits;
mod write_stamp;

use bytes::{BufMut, Bytes};
use postcard::ser_flavors::{Flavor, Size};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use self::comparison::Compare;
use self::custody::Custody;
pub(crate) use self::notices::{Contact, EdgeWaits, Fact, Notice, Profile, Published};
use self::waits::Wait;
pub(crate) use self::write_stamp::WriteStamp;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::wire::{MessageSeq, StreamId};

/// The newest version of the protocol between an edge and its hub.
pub const UPLINK_PROTOCOL: u16 = 3;

/// A special byte count in [`Frame::Delivered`], which tells the hub that a group's member has
/// asked for notices. Older hubs ignore this count, whereas a new kind of frame would end their
/// uplink session.
pub(crate) const HAS_NOTICES: u64 = 0;

/// The most items in a decoded list. The limit is needed because an item can take far more memory
/// than its encoding.
pub(crate) const MAX_ITEMS: usize = 8192;

/// The error code that replaces `timeout` for an edge's write while the hub's data may be missing.
/// The edge resends the write later.
pub(crate) const DEFERRED: &str = "deferred";

/// The messages that reach a hub's node in the order of their sequence numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) origin: u64,
    pub(crate) stream: StreamId,
    /// The publisher's connection in the direct stream, and 0 in other streams.
    pub(crate) publisher: u32,
}

/// The last message of a source that a leaving hub node has forwarded.
pub(crate) type Passed = (Source, MessageSeq);

/// An edge learns at most this many groups of its hub.
pub(crate) const MAX_GROUPS: usize = 256;

/// How many bytes of stored messages an edge may send before the hub answers, as counted by
/// `cost_of`.
pub(crate) const MESSAGE_WINDOW: usize = 1 << 20;

pub(crate) fn cost_of(message: &[u8]) -> usize {
    message.len() + 256
}

/// The id (origin and number) of an item in an outbox, which is a queue at an edge with data for
/// the hub.
pub(crate) type OutboxId = (u64, u64);

/// One ZMTP message of an uplink.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Packet {
    Hello {
        protocol: u16,
        name: String,
        version: String,
    },
    Refused(String),
    /// Hub → edge: accepts the uplink. The hub repeats this packet when its rules change.
    Welcome(Terms),
    /// The edge's clock, and its backlog if that has changed.
    Ping(u64, Option<Backlog>),
    /// Hub → edge: the clock from the ping, the hub's clock, and the milliseconds since the hub's
    /// clock last jumped.
    Pong(u64, u64, u64),
    /// Edge → hub: the edge's node with this instance has gone, so its uplink sessions end.
    Gone(u64),
    /// Opens, continues or closes an uplink session. The fields are the instance of the edge's
    /// node, the session's number there, and the action.
    Session(u64, u64, Step),
    /// Edge → hub: the names under which the edge's other nodes would connect.
    Aliases(#[serde(deserialize_with = "list")] Vec<String>),
    /// The time between the edge's pings, if that is not the default.
    Pings(Time),
    /// The hub's node drains, and the edge should connect to another one.
    Leaving,
    /// Edge → hub: answers `Leaving` with whether another hub node has accepted the edge. Work in
    /// progress is finished on this connection.
    Moved(bool),
    /// Statistics on the data that waits for the uplink at the sender. Sent when they change.
    Waits(#[serde(deserialize_with = "list")] Vec<Wait>),
    /// Edge → hub: whether the edge may have data that the hub lacks. Sent before the first uplink
    /// session and after each change, from version 3 on.
    Custody(Custody),
}

impl Packet {
    /// Decodes a packet without copying the data of a session.
    pub(crate) fn decode(encoded: &Bytes) -> postcard::Result<Self> {
        const SESSION: u8 = 6;
        const DATA: u8 = 3;
        match postcard::from_bytes(encoded) {
            Ok((SESSION, node, number, DATA, offset, unpacked, bytes)) => {
                let bytes = encoded.slice_ref(bytes);
                let step = Step::Data {
                    offset,
                    unpacked,
                    bytes,
                };
                Ok(Self::Session(node, number, step))
            }
            _ => postcard::from_bytes(encoded),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Opens an uplink session. The edge never repeats this step, so that the session's data cannot
    /// reach two nodes of the hub.
    Open(Kind),
    /// Continues an uplink session on a new connection. The hub answers with `Resume` or `Close`.
    Resume,
    Close,
    /// Bytes of the session's stream. If `unpacked` is set, they are an LZ4 block that expands to
    /// that length.
    Data {
        offset: u64,
        unpacked: Option<u32>,
        bytes: Bytes,
    },
    Ack(u64),
    /// Hub → edge: the hub has detached the uplink session from this connection, which the edge
    /// seems to have given up. If the edge still uses the connection, it sends `Resume`.
    Moved,
    /// Closes several uplink sessions of an edge's node: from this number up to the session number
    /// in the packet.
    CloseFrom(u64),
}

/// The kind of traffic in a session of an uplink.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Topics(Epoch),
    Values,
    Requests,
    Outboxes,
    /// The traffic of one DEALER socket at the edge.
    Dealer,
    Req,
    Puller(Bytes),
    /// Continues the published messages of the `Topics` session with this epoch, whose hub node is
    /// leaving.
    NextTopics(Epoch),
    Messages,
}

/// Orders the successive uplink sessions that carry one edge's published messages, even if they
/// connect different nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// A random id, which the nodes of the edge share.
    pub(crate) edge: u64,
    pub(crate) number: u64,
}

/// The internal client that publishes the messages which arrive in an uplink session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Carrier {
    /// At a hub: the name of the edge's client rule, so that an edge cannot displace the session of
    /// an edge with other rights.
    pub(crate) rule: String,
    pub(crate) epoch: Epoch,
    pub(crate) node: u64,
    pub(crate) client: u32,
}

/// One length-prefixed unit in the byte stream of an uplink session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// Whole messages of clients, or for them.
    Messages(Bytes),
    /// Changes the sender's subscriptions. The sender waits for `Subscribed` before the next
    /// change.
    Subscribe {
        #[serde(deserialize_with = "list")]
        added: Vec<Bytes>,
        #[serde(deserialize_with = "list")]
        removed: Vec<Bytes>,
    },
    /// Confirms a `Subscribe`, after the last values of the new prefixes. The flag says whether
    /// those values are complete.
    Subscribed(bool),
    /// Published messages were dropped at this point of the uplink session. Before a client's get,
    /// the frame instead says that the hub still lacks earlier writes of the edge.
    Gap,
    /// Edge → hub: a value that was written at the edge, with its id and its stamp in the hub's
    /// time.
    Write(OutboxId, WriteStamp, Bytes),
    /// Hub → edge: stands for the edge's own write with this id in the sequence of values, so that
    /// the message need not be sent back.
    Echo(OutboxId),
    Written(OutboxId, Result<(), Failure>),
    /// Hub → edge: the time of the hub's clock. Before values, it is an upper bound for their
    /// stamps. Before a change of the hub's groups, it lets the edge see whether that news was
    /// delayed.
    Clock(u64),
    /// Edge → hub: all services that the sending node offers, each with its credit.
    Serve(#[serde(deserialize_with = "list")] Vec<(Bytes, u32)>),
    Request {
        id: Bytes,
        service: Bytes,
        body: Bytes,
    },
    Reply(Bytes, Result<Bytes, Failure>),
    Push(Bytes, #[serde(deserialize_with = "list")] Vec<OutboxTask>),
    Pushed(#[serde(deserialize_with = "list")] Vec<OutboxId>),
    /// Tasks for a worker at the edge. The edge confirms their bytes with `Delivered`.
    Tasks(Bytes),
    Delivered(u64),
    /// The client takes no more tasks of these queues. `Idle` follows when the client has finished.
    Retire(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Idle,
    /// The milliseconds since the hub's clock last jumped. The edge must not stamp writes with an
    /// older measurement of that clock.
    Steady(u64),
    /// The uplink version of the sending edge node, because the nodes of one edge may run different
    /// versions. It is the first frame of each uplink session from version 2 on.
    Version(u16),
    /// The next bytes of a long frame. Frames of other lanes (queues or services) can come in
    /// between.
    Part {
        lane: u64,
        missing: u32,
        bytes: Bytes,
    },
    Compare(Compare),
    /// Edge → hub: a value that the hub stores only if it has lost the topic, with the time of the
    /// original write.
    Offer(OutboxId, WriteStamp, Bytes),
    /// Edge → hub: another hub node gets the new work. This uplink session ends when its work in
    /// progress is done.
    Move,
    /// Answers `Move` in a worker's session: the tasks that the worker has, with their queues. No
    /// further tasks follow.
    Holding(#[serde(deserialize_with = "list")] Vec<((u64, u64), Bytes)>),
    /// Answers `Move` in a session for published messages: the last forwarded sequence number of
    /// each publisher, and whether this frame ends the list. The edge passes the list to the next
    /// hub node.
    Passed(#[serde(deserialize_with = "list")] Vec<Passed>, bool),
    /// The id, the service, the deadline and the body of a request that has a deadline.
    TimedRequest(Bytes, Bytes, Deadline, Bytes),
    /// `Push`, with the hub's time when it was sent, and the age of each task in milliseconds.
    AgedPush(
        Bytes,
        Option<u64>,
        #[serde(deserialize_with = "list")] Vec<(OutboxTask, u64)>,
    ),
    /// Edge → hub: a message that the edge has stored and acked. The fields are its id, the number
    /// of the [previous](OutboxTask::previous) stored message of its origin, and the message.
    Publish(OutboxId, u64, Bytes),
}

impl Frame {
    /// Decodes a frame without copying clients' messages.
    pub(crate) fn decode(encoded: &Bytes) -> postcard::Result<Self> {
        const MESSAGES: u8 = 0;
        match postcard::from_bytes(encoded) {
            Ok((MESSAGES, chunk)) => Ok(Self::Messages(encoded.slice_ref(chunk))),
            _ => postcard::from_bytes(encoded),
        }
    }
}

/// The time that a request had left when it was sent, and the hub's time then.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Deadline {
    pub(crate) sent: Option<u64>,
    pub(crate) left_ms: u32,
}

/// The code and the text of a `$zmesh.error`.
pub(crate) type Failure = (String, String);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct OutboxTask {
    pub(crate) id: OutboxId,
    /// The number of the origin's previous task in this outbox: see
    /// [`Entry::previous`](super::queues::Entry::previous).
    pub(crate) previous: u64,
    pub(crate) delay_ms: u64,
    /// The time since the task was first due. Only [`Frame::AgedPush`] carries it.
    #[serde(skip)]
    pub(crate) age_ms: u64,
    pub(crate) body: Bytes,
}

/// The hub's rules and limits for an edge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Terms {
    pub(crate) protocol: u16,
    pub(crate) node: String,
    pub(crate) message_bytes: usize,
    pub(crate) frames: usize,
    pub(crate) subscriptions: usize,
    /// The permitted prefixes for each right, in the order of
    /// [`Right::ALL`](crate::settings::Right::ALL).
    pub(crate) rights: [Prefixes; 6],
    pub(crate) topics: Vec<HubRule>,
}

/// A topic rule of the hub. The option `notify-expiry` is encoded by listing the rule twice,
/// because a new field would break stored lists and older edges.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HubRule {
    pub(crate) prefix: String,
    pub(crate) has_one_order: bool,
    pub(crate) keep: u32,
    pub(crate) keep_for: Option<Time>,
    pub(crate) is_protected: bool,
}

/// Counts of the data that an edge has not yet moved to its hub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// The number of tasks that wait at the edge.
    pub tasks: u64,
    /// The number of written values that wait at the edge.
    pub values: u64,
    /// Tasks and writes that the hub does not accept.
    pub refused: u64,
}

/// An edge, as its hub knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEdge {
    /// The name that the edge gives itself.
    pub name: String,
    /// The name of the edge's `[[client]]` rule. Empty if it has none.
    pub client: String,
    /// The version of the edge's program.
    pub version: String,
    /// The name of the hub's node that the edge was last connected to.
    pub node: String,
    /// The process of the hub to which the edge was last connected.
    pub instance: u64,
    /// Whether the edge is connected now.
    pub is_online: bool,
    /// The time since the last contact.
    pub silence: Time,
    /// The edge's backlog at the last contact.
    pub backlog: Backlog,
    /// The names under which the edge's other nodes would connect. This entry replaces entries with
    /// those names.
    pub aliases: Vec<String>,
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("its lengths are known")
}

/// Encodes a value at the end of a buffer.
pub(crate) fn encode_into(buffer: &mut impl BufMut, value: &impl Serialize) {
    struct Append<B>(B);

    impl<B: BufMut> Flavor for Append<B> {
        type Output = ();

        fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
            self.try_extend(&[byte])
        }

        fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
            self.0.put_slice(bytes);
            Ok(())
        }

        fn finalize(self) -> postcard::Result<()> {
            Ok(())
        }
    }
    postcard::serialize_with_flavor(value, Append(buffer)).expect("its lengths are known")
}

pub(crate) fn encoded_bytes(value: &impl Serialize) -> usize {
    postcard::serialize_with_flavor(value, Size::default()).expect("its lengths are known")
}

/// Decodes a list, and fails if it has more than [`MAX_ITEMS`] items.
fn list<'a, D: Deserializer<'a>, T: Deserialize<'a>>(from: D) -> Result<Vec<T>, D::Error> {
    struct List<T>(Vec<T>);

    impl<'a, T: Deserialize<'a>> Visitor<'a> for List<T> {
        type Value = Vec<T>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(formatter, "at most {MAX_ITEMS} items")
        }

        fn visit_seq<A: SeqAccess<'a>>(mut self, mut items: A) -> Result<Vec<T>, A::Error> {
            while let Some(item) = items.next_element()? {
                if self.0.len() == MAX_ITEMS {
                    return Err(Error::invalid_length(MAX_ITEMS + 1, &self));
                }
                self.0.push(item);
            }
            Ok(self.0)
        }
    }
    from.deserialize_seq(List(Vec::new()))
}
