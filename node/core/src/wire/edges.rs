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

use std::convert::Infallible;

use bytes::{BufMut, Bytes};
use postcard::ser_flavors::Flavor;
use postcard::{DeserializerError, UnexpectedEnd};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use self::comparison::{Compare, Salt};
use self::custody::Custody;
pub(crate) use self::notices::{Contact, EdgeWaits, Fact, Notice, Profile, Published};
use self::waits::Wait;
pub(crate) use self::write_stamp::WriteStamp;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::wire::{MessageSeq, StreamId};

/// The newest version of the protocol between an edge and its hub.
pub const UPLINK_PROTOCOL: u16 = 5;

/// An edge sends this byte count in [`Frame::Delivered`] to tell the hub that a client which joins
/// a group has asked for notices. Older hubs ignore this count, whereas a new kind of frame would
/// make them end the uplink session.
pub(crate) const HAS_NOTICES: u64 = 0;

/// The most items that a list in a message of the uplink protocol may have. The limit is needed
/// because a decoded item can take far more memory than its encoding.
pub(crate) const MAX_ITEMS: usize = 8192;

/// The error code with which a hub postpones an edge's write of a value, because absent hub nodes
/// may have a newer value. It is sent instead of `timeout`, and the edge resends the write later.
pub(crate) const DEFERRED: &str = "deferred";

/// Identifies a series of published messages that reach a hub's node in order. So one sequence
/// number tells how much of the series the node has forwarded to an edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) origin: u64,
    pub(crate) stream: StreamId,
    /// The id of the publisher's connection at the origin, if the messages are sent directly. It is
    /// 0 if they pass through a partition's owner.
    pub(crate) publisher: u32,
}

/// A source of published messages, and the sequence number of its last message that a draining hub
/// node has forwarded to the edge.
pub(crate) type Passed = (Source, MessageSeq);

/// A hub tells an edge about at most this many of the consumer groups that want the edge's
/// messages.
pub(crate) const MAX_GROUPS: usize = 256;

/// How many bytes of published messages from its outbox an edge may have sent without an answer
/// from the hub. `cost_of` gives the size of each message.
pub(crate) const MESSAGE_WINDOW: usize = 1 << 20;

pub(crate) fn cost_of(message: &[u8]) -> usize {
    message.len() + 256
}

/// The id (origin and number) of an item in an outbox, which is a queue at an edge with data for
/// the hub.
pub(crate) type OutboxId = (u64, u64);

type DecodeError = DeserializerError<UnexpectedEnd, Infallible>;

/// One ZMTP message of an uplink.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Packet {
    Hello {
        protocol: u16,
        name: String,
        version: String,
    },
    Refused(String),
    /// Hub → edge: accepts the uplink, and states the hub's rules and limits for the edge. The hub
    /// repeats this packet when they change.
    Welcome(Terms),
    /// Edge → hub: a heartbeat with the time of the edge's clock. It also has the counts of the
    /// data that waits for the hub, if they have changed.
    Ping(u64, Option<Backlog>),
    /// Hub → edge: answers a `Ping`. The fields are the edge's time from that ping, the hub's
    /// current time, and the milliseconds since the hub's clock started or last jumped.
    Pong(u64, u64, u64),
    /// Edge → hub: the edge's node with this instance has gone, so its uplink sessions end.
    Gone(u64),
    /// Opens, resumes or closes an uplink session, or carries its data or acks. The fields are the
    /// instance of the edge's node, the number that this node has given the session, and the
    /// action.
    Session(u64, u64, Step),
    /// Edge → hub: the names that the edge would have if another of its nodes held the uplink. The
    /// hub does not list these names as separate edges.
    Aliases(#[serde(deserialize_with = "list")] Vec<String>),
    /// Edge → hub: the interval between the edge's pings. Sent only if it is not the default.
    Pings(Time),
    /// Hub → edge: this node of the hub is draining or has too many edges, so the edge should
    /// connect to another node. The edge treats both cases as a drain.
    Leaving,
    /// Edge → hub: tells a draining hub node, which has sent `Leaving`, whether another hub node
    /// has accepted the edge. Requests and tasks in progress still finish on the old connection.
    Moved(bool),
    /// Statistics on the data that waits at the sender to cross the uplink. The edge and the hub
    /// both send them when they change.
    Waits(#[serde(deserialize_with = "list")] Vec<Wait>),
    /// Edge → hub: whether the edge may have data that the hub lacks. Sent before the first uplink
    /// session opens and whenever the statement changes, since uplink version 3.
    Custody(Custody),
}

impl Packet {
    /// Decodes a packet. The payload of an uplink session is not copied, but shares the buffer
    /// `encoded`.
    pub(crate) fn decode(encoded: &Bytes) -> Result<Self, DecodeError> {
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
    /// Opens an uplink session. The edge never resends this, even on a new connection, so that two
    /// nodes of the hub cannot both get the session's data.
    Open(Kind),
    /// Continues an uplink session on a new connection. The hub answers with `Resume` or `Close`.
    Resume,
    Close,
    /// The bytes at `offset` in the byte stream of an uplink session. If `unpacked` is set, they
    /// are an LZ4 block that expands to that length.
    Data {
        offset: u64,
        unpacked: Option<u32>,
        bytes: Bytes,
    },
    Ack(u64),
    /// Hub → edge: the hub has detached the uplink session from this connection, which the edge
    /// seems to have given up. If the edge still uses the connection, it sends `Resume`.
    Moved,
    /// Closes a range of the uplink sessions of one edge node. This field is the first session
    /// number, and the enclosing [`Packet::Session`] has the last.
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
    /// An uplink session for published messages that takes over from one whose hub node is
    /// draining. The field identifies that former `Topics` session.
    NextTopics(Epoch),
    Messages,
}

/// Identifies an uplink session that carries an edge's published messages. Each new such session of
/// the edge has a higher epoch, whichever nodes it connects, so late messages of a former one can
/// be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// The random id of the edge, which is the same at all its nodes.
    pub(crate) edge: u64,
    pub(crate) number: u64,
}

/// The internal client that publishes the messages which arrive in an uplink session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Carrier {
    /// At a hub: the name of the edge's `[[client]]` rule. A newer uplink session replaces an older
    /// one only under the same rule, so that an edge cannot displace an edge with other rights.
    pub(crate) rule: String,
    pub(crate) epoch: Epoch,
    pub(crate) node: u64,
    pub(crate) client: u32,
}

/// One length-prefixed unit in the byte stream of an uplink session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// One or more whole ZMTP messages that clients have sent or are to receive.
    Messages(Bytes),
    /// Changes the sender's subscriptions. The sender waits for `Subscribed` before the next
    /// change.
    Subscribe {
        #[serde(deserialize_with = "list")]
        added: Vec<Bytes>,
        #[serde(deserialize_with = "list")]
        removed: Vec<Bytes>,
    },
    /// Confirms a `Subscribe`. It follows the last values that match the added prefixes. The flag
    /// is false if some of those values may be missing.
    Subscribed(bool),
    /// In an uplink session for topics: published messages were dropped at this point. In the
    /// uplink session of a client: the following get must end with an error, because the hub still
    /// lacks earlier writes of the edge.
    Gap,
    /// Edge → hub: a value that was written at the edge. The fields are its id in the outbox, the
    /// time of the write by the hub's clock, and the message.
    Write(OutboxId, WriteStamp, Bytes),
    /// Hub → edge: the next value for the edge is the edge's own write with this id. The hub sends
    /// only the id, because the edge already has the message.
    Echo(OutboxId),
    Written(OutboxId, Result<(), Failure>),
    /// Hub → edge: the time of the hub's clock. If values follow, their stamps are at most this
    /// time. If news of an added group follows, the edge uses the time to see whether that news has
    /// arrived late.
    Clock(u64),
    /// Edge → hub: all services that the sending node offers to the hub, each with the number of
    /// requests that it accepts at a time.
    Serve(#[serde(deserialize_with = "list")] Vec<(Bytes, u32)>),
    Request {
        id: Bytes,
        service: Bytes,
        body: Bytes,
    },
    Reply(Bytes, Result<Bytes, Failure>),
    Push(Bytes, #[serde(deserialize_with = "list")] Vec<OutboxTask>),
    Pushed(#[serde(deserialize_with = "list")] Vec<OutboxId>),
    /// Hub → edge: tasks for a worker at the edge. The edge reports with `Delivered` how many of
    /// these bytes it has passed to the worker.
    Tasks(Bytes),
    Delivered(u64),
    /// Edge → hub: the worker of this uplink session takes no more tasks from these queues. The hub
    /// answers `Idle` once the worker has no open work.
    Retire(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Idle,
    /// Hub → edge: the milliseconds since the hub's clock started or last jumped. The edge stamps
    /// its writes by that clock, and must not use a measurement of it from before then.
    Steady(u64),
    /// The uplink protocol version of the edge node that has opened this uplink session. It is
    /// needed because the nodes of one edge may run different versions. Since version 2, it is each
    /// session's first frame.
    Version(u16),
    /// A piece of a long frame, which is split so that frames of other queues or services can be
    /// sent in between. `lane` identifies the queue or service, and `missing` is the number of
    /// bytes still to come.
    Part {
        lane: u64,
        missing: u32,
        bytes: Bytes,
    },
    Compare(Compare),
    /// Edge → hub: a value that the edge sends again, with the time of its original write. The hub
    /// stores it only if the hub has lost all trace of the topic.
    Offer(OutboxId, WriteStamp, Bytes),
    /// Edge → draining hub node: the edge now uses another hub node for new traffic. This uplink
    /// session ends once its open requests, tasks or messages are finished.
    Move,
    /// Draining hub node → edge: answers `Move` in a worker's uplink session. Lists the id and the
    /// queue of each task that the worker still has. This hub node sends the worker no more tasks.
    Holding(#[serde(deserialize_with = "list")] Vec<((u64, u64), Bytes)>),
    /// Draining hub node → edge: answers `Move` with the sequence number of the last message that
    /// it has forwarded from each source. The edge passes the list to its next hub node, which
    /// skips the messages up to these numbers. The flag marks the list's last frame.
    Passed(#[serde(deserialize_with = "list")] Vec<Passed>, bool),
    /// The id, the service, the deadline and the body of a request that has a deadline.
    TimedRequest(Bytes, Bytes, Deadline, Bytes),
    /// Edge → hub: tasks for a queue, like `Push` but with their ages. The fields are the queue,
    /// the time of sending by the hub's clock if known, and each task with its age in milliseconds.
    AgedPush(
        Bytes,
        Option<u64>,
        #[serde(deserialize_with = "list")] Vec<(OutboxTask, u64)>,
    ),
    /// Edge → hub: a message from the edge's outbox, which the edge has already acked to its
    /// publisher. The fields are its id, the number of the same origin's
    /// [previous](OutboxTask::previous) message in the outbox, and the message.
    Publish(OutboxId, u64, Bytes),
    /// Edge → hub: changes the prefixes under which the hub sends only the edge's own topics. These
    /// are the topics of the comparison before the session's first `Follow`, which had this salt,
    /// and those of later writes. A `Subscribe` follows, and `Subscribed` confirms both. Since
    /// version 5.
    Follow {
        salt: Salt,
        #[serde(deserialize_with = "list")]
        added: Vec<Bytes>,
        #[serde(deserialize_with = "list")]
        removed: Vec<Bytes>,
    },
    /// Hub → edge: the hub has left out a topic under this prefix of `Follow`.
    Withheld(Bytes),
}

impl Frame {
    /// Decodes a frame without copying clients' messages.
    pub(crate) fn decode(encoded: &Bytes) -> Result<Self, DecodeError> {
        const MESSAGES: u8 = 0;
        match postcard::from_bytes(encoded) {
            Ok((MESSAGES, chunk)) => Ok(Self::Messages(encoded.slice_ref(chunk))),
            _ => postcard::from_bytes(encoded),
        }
    }
}

/// The deadline of a request that crosses an uplink: the milliseconds left when it was sent, and
/// the time of sending by the hub's clock. So the receiver can subtract the time in transit.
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
    /// The sequence number of the previous task that the same node has pushed into this outbox: see
    /// [`Entry::previous`](super::queues::Entry::previous).
    pub(crate) previous: u64,
    pub(crate) delay_ms: u64,
    /// The milliseconds since the task was pushed, or since its initial delay ended. It crosses the
    /// uplink only in [`Frame::AgedPush`].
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
    /// For each right, such as publishing or subscribing, the prefixes of the names for which the
    /// edge has it. The order is that of [`Right::ALL`](crate::settings::Right::ALL).
    pub(crate) rights: [Prefixes; 6],
    pub(crate) topics: Vec<HubRule>,
}

/// A topic rule of the hub, as sent to an edge. A rule with `notify-expiry` is listed twice,
/// because a new field would break older edges and the rules that edges have on their disks. A
/// feed is listed twice, too, but without `keep`.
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
    /// The number of tasks that wait at the edge to go to the hub.
    pub tasks: u64,
    /// The number of writes of last values that wait at the edge to go to the hub.
    pub values: u64,
    /// The number of the edge's tasks and writes that the hub does not accept.
    pub refused: u64,
}

/// An edge, as its hub knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEdge {
    /// The name that the edge gives itself.
    pub name: String,
    /// The name of the edge's `[[client]]` rule. Empty if it has none.
    pub client: String,
    /// The version of zmesh that the edge runs.
    pub version: String,
    /// The name of the hub's node that the edge was last connected to.
    pub node: String,
    /// The instance of the hub's node that the edge was last connected to.
    pub instance: u64,
    /// Whether the edge is connected now.
    pub is_online: bool,
    /// The time since the hub last heard from the edge.
    pub silence: Time,
    /// How much data waited at the edge to go to the hub, as last reported by the edge.
    pub backlog: Backlog,
    /// The names that the edge would have if another of its nodes held the uplink. The hub removes
    /// edges with these names from its list, because they are the same edge.
    pub aliases: Vec<String>,
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("its lengths are known")
}

/// Serializes `value` with postcard, and appends the bytes to `buffer`.
pub(crate) fn encode_into(buffer: &mut impl BufMut, value: &impl Serialize) {
    struct Append<B>(B);

    impl<B: BufMut> Flavor for Append<B> {
        type Output = ();
        type PushError = Infallible;
        type FinalizeError = Infallible;

        fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
            self.try_extend(&[byte])
        }

        fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
            self.0.put_slice(bytes);
            Ok(())
        }

        fn finalize(self) -> Result<(), Infallible> {
            Ok(())
        }
    }
    postcard::serialize_with_flavor(value, Append(buffer)).expect("its lengths are known")
}

pub(crate) fn encoded_bytes(value: &impl Serialize) -> usize {
    postcard::serialized_size(value).expect("its lengths are known")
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
