//! The wire format of uplinks, and what the members of a hub or an edge tell each other about them
//! (docs/design/protocol.md, "Uplinks"). All of it is encoded with postcard.

pub(crate) mod clocks;
pub(crate) mod comparison;
pub(crate) mod custody;
pub(crate) mod guard;
mod notices;
pub(crate) mod offers;
pub mod waits;

use bytes::{BufMut, Bytes};
use postcard::ser_flavors::{Flavor, Size};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use self::comparison::Compare;
use self::custody::Custody;
pub(crate) use self::notices::{Contact, EdgeWaits, Fact, Notice, Profile, Published};
use self::waits::Wait;
use crate::mesh::Time;
use crate::names::Prefixes;

/// The newest version of this format.
pub const UPLINK_PROTOCOL: u16 = 3;

/// In [`Frame::Delivered`]: the member has notices. Earlier hubs ignore this number, but would end
/// the session at a new frame.
pub(crate) const HAS_NOTICES: u64 = 0;

/// The longest list in a frame. An item can take far more memory than it takes on the line.
pub(crate) const MAX_ITEMS: usize = 8192;

/// The stamp of a write that counts only if the hub has lost every trace of its topic.
pub(crate) const IF_LOST: u64 = 0;

/// This bit of a stamp says that the write must not be deferred, because the edge could lose it.
pub(crate) const URGENT: u64 = 1 << 63;

/// The code of a write that has failed with `timeout` while the hub's data may be missing.
pub(crate) const DEFERRED: &str = "deferred";

/// The origin, partition and publisher of some records, and the number of the last one.
pub(crate) type Passed = ((u64, u16, u32), u64);

/// An edge learns at most so many groups of its hub.
pub(crate) const MAX_GROUPS: usize = 256;

/// The cost of the stored messages that may wait for the hub's answer.
pub(crate) const MESSAGE_WINDOW: usize = 1 << 20;

pub(crate) fn cost_of(message: &[u8]) -> usize {
    message.len() + 256
}

/// The origin and the number of a task in an outbox.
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
    /// The hub repeats it when its rules change.
    Welcome(Terms),
    /// The edge's clock, and its backlog if that has changed.
    Ping(u64, Option<Backlog>),
    /// The clock in the ping, the hub's, and for how many milliseconds that has not stepped.
    Pong(u64, u64, u64),
    /// This node of the edge has gone, with its sessions.
    Gone(u64),
    /// A node of the edge, and the number of its session.
    Session(u64, u64, Step),
    /// See [`KnownEdge::aliases`].
    Aliases(#[serde(deserialize_with = "list")] Vec<String>),
    /// The time between the edge's pings, if that is not the default.
    Pings(Time),
    /// The hub's node drains, and the edge should connect to another one.
    Leaving,
    /// The answer: whether it has. It keeps this connection for its open work.
    Moved(bool),
    /// What waits at the sender, when that has changed.
    Waits(#[serde(deserialize_with = "list")] Vec<Wait>),
    /// From version 3 on: before the first session, and after each change.
    Custody(Custody),
}

impl Packet {
    /// The data of a session stays in its buffer.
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
    /// It is sent only once, so that no data reaches two nodes of the hub.
    Open(Kind),
    /// The hub answers with the same, or with `Close`.
    Resume,
    Close,
    /// With `unpacked`, the bytes are an LZ4 block of so many.
    Data {
        offset: u64,
        unpacked: Option<u32>,
        bytes: Bytes,
    },
    Ack(u64),
    /// The session has left this connection, which the edge seems to have given up. If that is
    /// wrong, the edge resumes it again.
    Moved,
    /// Closes the node's sessions from this number up to that of the packet.
    CloseFrom(u64),
}

/// What a session carries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Topics(Epoch),
    Values,
    Requests,
    Outboxes,
    /// These stand for one client of the edge.
    Dealer,
    Req,
    Puller(Bytes),
    /// It continues the session with this epoch at a node that leaves.
    NextTopics(Epoch),
    Messages,
}

/// Orders the sessions that carry the topics of one edge, whichever nodes they join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// A random id, which the nodes of the edge share.
    pub(crate) edge: u64,
    pub(crate) number: u64,
}

/// The internal client that publishes the topics of a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Carrier {
    /// The name of the edge's rule at a hub, so that it cannot fence an edge with other rights.
    pub(crate) rule: String,
    pub(crate) epoch: Epoch,
    pub(crate) node: u64,
    pub(crate) client: u32,
}

/// The data of a session is a sequence of these, each after its length.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// Whole messages of clients, or for them.
    Messages(Bytes),
    /// The next change waits for `Subscribed`.
    Subscribe {
        #[serde(deserialize_with = "list")]
        added: Vec<Bytes>,
        #[serde(deserialize_with = "list")]
        removed: Vec<Bytes>,
    },
    /// It follows the last values of the new prefixes, and says whether these are complete.
    Subscribed(bool),
    /// Messages are missing here. Before a get: the hub lacks earlier writes.
    Gap,
    /// A value with its stamp in the hub's time.
    Write(OutboxId, u64, Bytes),
    /// Stands for the message of a write, at its position among the values.
    Echo(OutboxId),
    Written(OutboxId, Result<(), Failure>),
    /// The hub's clock, which is ahead of the stamps of the next values, or dates new groups.
    Clock(u64),
    /// All services of the node, with their credits.
    Serve(#[serde(deserialize_with = "list")] Vec<(Bytes, u32)>),
    Request {
        id: Bytes,
        service: Bytes,
        body: Bytes,
    },
    Reply(Bytes, Result<Bytes, Failure>),
    Push(Bytes, #[serde(deserialize_with = "list")] Vec<OutboxTask>),
    Pushed(#[serde(deserialize_with = "list")] Vec<OutboxId>),
    /// Messages for a worker. `Delivered` counts their bytes.
    Tasks(Bytes),
    Delivered(u64),
    /// The client takes no more tasks of these queues. `Idle` follows when it has finished.
    Retire(#[serde(deserialize_with = "list")] Vec<Bytes>),
    Idle,
    /// For how many milliseconds the hub's clock has not stepped. Older measurements date no write.
    Steady(u64),
    /// The first frame of the edge, from version 2 on. Its nodes can have different versions.
    Version(u16),
    /// The next bytes of a long frame. Those of other lanes can come in between.
    Part {
        lane: u64,
        missing: u32,
        bytes: Bytes,
    },
    Compare(Compare),
    /// A write that counts as one with [`IF_LOST`], with the time at which it was first made.
    Offer(OutboxId, u64, Bytes),
    /// Another node gets the new work of this session. It ends when the old work is done.
    Move,
    /// The answer for a worker: its tasks with their queues. No others follow.
    Holding(#[serde(deserialize_with = "list")] Vec<((u64, u64), Bytes)>),
    /// The answer for topics: the records that have been sent, and whether the list ends here. The
    /// edge passes it on to the next node.
    Passed(#[serde(deserialize_with = "list")] Vec<Passed>, bool),
    /// The id, the service, the deadline and the body of a request that has a deadline.
    TimedRequest(Bytes, Bytes, Deadline, Bytes),
    /// `Push`, with the hub's time when it was sent, and the age of each task in milliseconds.
    AgedPush(
        Bytes,
        Option<u64>,
        #[serde(deserialize_with = "list")] Vec<(OutboxTask, u64)>,
    ),
    /// An acked message of the outbox, and the [previous](OutboxTask::previous) number there.
    Publish(OutboxId, u64, Bytes),
}

impl Frame {
    /// Messages stay in their buffer.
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
    /// See [`Entry::previous`](super::queues::Entry::previous).
    pub(crate) previous: u64,
    pub(crate) delay_ms: u64,
    /// The time since it was first due. Only [`Frame::AgedPush`] carries it.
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
    /// In the order of [`Right::ALL`](crate::settings::Right::ALL).
    pub(crate) rights: [Prefixes; 6],
    pub(crate) topics: Vec<HubRule>,
}

/// A topic rule of the hub. One with `notify-expiry` is listed twice, because lists of these are
/// also stored, and edges that do not know the key must read them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HubRule {
    pub(crate) prefix: String,
    pub(crate) has_one_order: bool,
    pub(crate) keep: u32,
    pub(crate) keep_for: Option<Time>,
    pub(crate) is_protected: bool,
}

/// What an edge has not moved to its hub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// Tasks that wait.
    pub tasks: u64,
    /// Writes of last values that wait.
    pub values: u64,
    /// Tasks and writes that the hub does not accept.
    pub refused: u64,
}

/// An edge, as its hub knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEdge {
    /// The name that it gives itself.
    pub name: String,
    /// The name of its `[[client]]` rule, or nothing.
    pub client: String,
    /// The version of its program.
    pub version: String,
    /// The name of the hub's node that it was last connected to.
    pub node: String,
    /// The instance of that node.
    pub instance: u64,
    /// Whether it still is.
    pub is_online: bool,
    /// The time since the last contact.
    pub silence: Time,
    /// Its backlog then.
    pub backlog: Backlog,
    /// The names that its other nodes would give it. It replaces the edges with these names.
    pub aliases: Vec<String>,
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("its lengths are known")
}

/// Appends a value to a buffer.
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

/// Decodes at most [`MAX_ITEMS`].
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

/// The key of an edge's write at the hub. Its middle half carries the stamp to the owner.
pub(crate) fn stamped_key(key: u128, stamp: u64) -> u128 {
    key & !(u128::from(u64::MAX) << 32) | u128::from(stamp) << 32
}

pub(crate) fn stamp_in(key: u128) -> u64 {
    (key >> 32) as u64
}
