//! The wire format of uplinks, and what the members of a hub or an edge tell each other about them
//! (docs/protocol.md, "Uplinks"). All of it is encoded with postcard.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::mesh::Time;
use crate::names::Prefixes;

/// The newest version of this format.
pub const UPLINK_PROTOCOL: u16 = 1;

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
    /// The clock in the ping, and the hub's.
    Pong(u64, u64),
    /// This node of the edge has gone, with its sessions.
    Gone(u64),
    /// A node of the edge, and the number of its session.
    Session(u64, u64, Step),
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
}

/// What a session carries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Topics,
    Values,
    Requests,
    Outboxes,
    /// These stand for one client of the edge.
    Dealer,
    Req,
    Puller(Bytes),
}

/// The data of a session is a sequence of these, each after its length.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// Whole messages of clients, or for them.
    Messages(Bytes),
    /// The next change waits for `Subscribed`.
    Subscribe {
        added: Vec<Bytes>,
        removed: Vec<Bytes>,
    },
    /// It follows the last values of the new prefixes, and says whether these are complete.
    Subscribed(bool),
    /// Messages are missing here.
    Gap,
    /// A value with its stamp in the hub's time.
    Write(OutboxId, u64, Bytes),
    /// Stands for the message of a write, at its position among the values.
    Echo(OutboxId),
    Written(OutboxId, Result<(), Failure>),
    /// The hub's clock, which is ahead of the stamps of the next values.
    Clock(u64),
    /// All services of the node, with their credits.
    Serve(Vec<(Bytes, u32)>),
    Request {
        id: Bytes,
        service: Bytes,
        body: Bytes,
    },
    Reply(Bytes, Result<Bytes, Failure>),
    Push(Bytes, Vec<OutboxTask>),
    Pushed(Vec<OutboxId>),
    /// Messages for a worker. `Delivered` counts their bytes.
    Tasks(Bytes),
    Delivered(u64),
    /// The client takes no more tasks of these queues. `Idle` follows when it has finished.
    Retire(Vec<Bytes>),
    Idle,
}

/// The code and the text of a `$zmesh.error`.
pub(crate) type Failure = (String, String);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct OutboxTask {
    pub(crate) id: OutboxId,
    /// See [`Entry::previous`](super::queues::Entry::previous).
    pub(crate) previous: u64,
    pub(crate) delay_ms: u64,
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

/// A topic rule of the hub.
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
}

/// What an edge must know to work offline. Its disks have it, too.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) topics: Vec<HubRule>,
    /// The values that it has read from the hub, and those that it has written.
    pub(crate) kept: Prefixes,
    pub(crate) written: Prefixes,
}

/// A message between two members, since version 13 of links.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// Replaces the sender's last fact of this kind.
    Fact(Fact),
    /// Asks for all facts again.
    Repeat,
    ToHub(u64, Step),
    FromHub(u64, Step),
    /// How far the hub's clock is ahead, in nanoseconds.
    Offset(i64),
    /// Subscribers of these topics have missed messages.
    Gap(Prefixes),
    Edges(Vec<KnownEdge>),
    Forget(String),
}

/// A part of the state of an edge's node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// It holds the uplink, under this name of the edge.
    Uplink(Option<Box<(String, Terms)>>),
    /// The subscriptions and the services of its programs.
    Wanted(Prefixes),
    Offered(Vec<Bytes>),
    Backlog(Backlog),
    /// The topics and the values that it gets from the hub.
    Topics(Prefixes),
    Values(Prefixes),
    Profile(Option<Profile>),
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("its lengths are known")
}

/// The key of an edge's write at the hub. Its middle half carries the stamp to the owner.
pub(crate) fn stamped_key(key: u128, stamp: u64) -> u128 {
    key & !(u128::from(u64::MAX) << 32) | u128::from(stamp) << 32
}

pub(crate) fn stamp_in(key: u128) -> u64 {
    (key >> 32) as u64
}
