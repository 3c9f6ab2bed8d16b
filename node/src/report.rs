//! The JSON types of the HTTP API. Answers get new fields, but none is renamed or removed, because
//! scripts rely on them.
//!
//! Among the Rust types, only those that are `non_exhaustive` gain the new fields. The other types
//! ignore them.

mod backups;
mod clients;
#[doc(hidden)]
pub mod current;
mod differences;
mod findings;
mod groups;
mod jobs;
mod mesh;
mod queues;
mod rules;
mod services;
mod values;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
pub use zmesh_core::rules::{Difference, SettingValue};
pub use zmesh_core::stats::Amount;
pub(crate) use zmesh_data::report::EventKind;
#[doc(inline)]
pub use zmesh_data::report::{
    Disk, Edge, EdgeBacklog, EdgeWait, Edges, Endpoint, Endpoints, Event, Uplink,
};

pub use self::backups::{BackupNode, BackupPage, BackupPlan};
pub use self::differences::Differences;
pub use self::groups::Group;
pub use self::mesh::{
    Events, Explain, ExplainNode, Hop, LastDrop, Latency, Mesh, MeshNode, Overview, Reach,
    ReachAttempt, RequestStep, RequestTrace, Topic, Topics, Trace,
};
pub use self::queues::{
    Changed, DeadTask, DeadTasks, Frame, Queue, Queues, Retried, Tasks, WaitingTask, WaitingTasks,
};
pub use self::rules::{EffectiveSetting, EffectiveSettings};
pub use self::services::{Asked, Requests, Service, Services, Worker, WorkerTotals};
pub use self::values::{Deleted, Kept, Value, Values};

/// `GET /api/v1/members`: all members that the answering node knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Members {
    /// Sorted by name.
    pub members: Vec<Member>,
    /// The view hash of the answering node, as 16 hexadecimal digits.
    pub view_hash: String,
}

/// One member as the answering node knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// `alive`, `suspect`, `dead` or `left`.
    pub state: String,
    /// Whether it owns partitions in the answering node's view.
    pub in_view: bool,
    /// Whether it is the answering node itself.
    pub me: bool,
    /// NodeId in hexadecimal digits.
    pub id: String,
    /// Boot time in milliseconds since 1970.
    pub epoch: u64,
    /// How often the member refuted or changed its data since it started.
    pub incarnation: u64,
    /// `host:port` for clients and HTTP.
    pub client: String,
    /// `host:port` of its gossip socket.
    pub gossip: String,
    /// `host:port` for links.
    pub link: String,
    /// Its zone label.
    pub zone: String,
    /// Its weight on the ring.
    pub weight: u8,
    /// Smoothed round-trip time of probes in microseconds, once one was answered.
    pub rtt_us: Option<u64>,
    /// How far its data thread was behind when it last answered, in milliseconds.
    #[serde(default)]
    pub lag_ms: u64,
    /// Partitions it owns in the answering node's view.
    pub partitions: u32,
}

/// `GET /api/v1/ring`: how many partitions each member owns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ring {
    /// Number of partitions, a constant of the protocol.
    pub partitions: u32,
    /// The view hash of the answering node.
    pub view_hash: String,
    /// Sorted by name.
    pub owners: Vec<RingShare>,
}

/// The share of one member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RingShare {
    /// The member's name.
    pub name: String,
    /// Partitions owned.
    pub partitions: u32,
    /// The owned fraction of all partitions, 0 to 1.
    pub share: f64,
    /// Its weight.
    pub weight: u8,
}

/// `GET /api/v1/owner?topic=T`: the owner of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Owner {
    /// The topic as given.
    pub topic: String,
    /// Its partition.
    pub partition: u16,
    /// Name of the owner.
    pub owner: String,
    /// Names of the owner's successors on the ring, nearest first.
    pub successors: Vec<String>,
}

/// `GET /api/v1/node`: a summary of the answering node (`zmesh status`).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its cluster.
    pub cluster: String,
    /// Program version.
    pub version: String,
    /// `joining`, `ready` or `leaving`.
    pub state: String,
    /// `required`; `optional` if some connections without a key are accepted; or `off`.
    #[serde(default)]
    pub encryption: String,
    /// Seconds since start.
    pub uptime_seconds: f64,
    /// `host:port` for clients and HTTP.
    pub client: String,
    /// `host:port` of the gossip socket.
    pub gossip: String,
    /// `host:port` for links.
    pub link: String,
    /// The view hash.
    pub view_hash: String,
    /// Members in the view.
    pub view_size: u32,
    /// Partitions owned.
    pub partitions: u32,
    /// Connected clients.
    pub connections: u32,
    /// Distinct prefixes that its clients subscribe to.
    pub subscriptions: u32,
    /// Messages received from publishers since start.
    pub taken_messages: u64,
    /// Bytes received from publishers since start.
    pub taken_bytes: u64,
    /// Messages sent over links since start.
    pub forwarded_messages: u64,
    /// Messages sent to subscribers since start.
    pub delivered_messages: u64,
    /// Bytes sent to subscribers since start.
    pub delivered_bytes: u64,
    /// Dropped messages by reason since start.
    pub dropped_messages: BTreeMap<String, u64>,
    /// Connections closed by reason since start.
    pub closed_connections: BTreeMap<String, u64>,
    /// Bytes received from publishers that some interested node has not acked yet.
    pub undone_bytes: u64,
    /// The node's seeds, if none of them has ever let it join.
    #[serde(default)]
    pub silent_seeds: Vec<String>,
}

/// `GET /api/v1/connections`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Connections {
    /// Oldest first.
    pub connections: Vec<Connection>,
    /// The node's endpoints, as in `/api/v1/endpoints`; left out if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<Endpoint>,
}

/// One client connection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Connection {
    /// Number of the connection, unique for the life of the process.
    pub id: u64,
    /// The client's `host:port`.
    pub peer: String,
    /// ZeroMQ socket type of the client, such as `PUB`.
    pub socket_type: String,
    /// The address of its endpoint; none on the client port.
    #[serde(default)]
    pub endpoint: Option<String>,
    /// ZMTP version of the client, such as `3.1`.
    pub zmtp: String,
    /// `zmtp`, `websocket` or `http`. Older nodes leave it out.
    #[serde(default)]
    pub protocol: String,
    /// Seconds since it connected.
    pub age_seconds: f64,
    /// The client's name, from its key file in the clients folder or from its token.
    #[serde(default)]
    pub client: Option<String>,
    /// Whether the connection is encrypted.
    #[serde(default)]
    pub encrypted: bool,
    /// How many requests were denied, by the missing permission.
    #[serde(default)]
    pub denied: BTreeMap<String, u64>,
    /// The first 5 distinct topics, services or queues that were denied, by the missing permission.
    #[serde(default)]
    pub denied_names: BTreeMap<String, Vec<String>>,
    /// The name under which it is connected to several nodes (`$zmesh.client.NAME`).
    #[serde(default)]
    pub name: Option<String>,
    /// For a named subscriber: whether this node delivers its messages. If not, another node
    /// delivers, and this node stands by.
    #[serde(default)]
    pub delivers: bool,
    /// Subscriptions it holds.
    pub subscriptions: u32,
    /// Messages received from it, of any kind: published messages, requests, tasks and others.
    pub taken_messages: u64,
    /// Messages sent to it, of any kind.
    pub delivered_messages: u64,
    /// Messages dropped because its queue was full.
    pub dropped_messages: u64,
    /// Bytes of the dropped messages.
    #[serde(default)]
    pub dropped_bytes: u64,
    /// The dropped messages by reason.
    #[serde(default)]
    pub dropped_by_reason: BTreeMap<String, u64>,
    /// Seconds since the last drop.
    #[serde(default)]
    pub seconds_since_drop: Option<f64>,
    /// Messages that wait for it.
    pub queue_messages: u64,
    /// Bytes that wait for it.
    pub queue_bytes: u64,
    /// The policy when its queue is full, for topics without a rule.
    pub queue_policy: String,
    /// Seconds since its queue became full; unset if no part of it is full.
    pub full_for_seconds: Option<f64>,
    /// The parts of the client's queue: first the part for topics without a rule, then a part for
    /// each queue rule that has applied so far.
    #[serde(default)]
    pub queue: Vec<QueuePart>,
    /// Messages in the node's write buffer for its socket.
    #[serde(default)]
    pub unwritten_messages: u64,
    /// Bytes of the messages in the write buffer.
    #[serde(default)]
    pub unwritten_bytes: u64,
    /// Bytes of its published messages that some interested node has not acked yet.
    pub undone_bytes: u64,
    /// Whether the node has paused reading from it (back-pressure).
    pub paused: bool,
}

/// The part of a subscriber's queue that belongs to one rule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueuePart {
    /// The rule's prefix; empty for topics without a rule.
    pub prefix: String,
    /// What happens when this part is full.
    pub policy: String,
    /// The size at which this part is full, in bytes.
    pub limit_bytes: u64,
    /// Messages that wait.
    pub messages: u64,
    /// Bytes that wait.
    pub bytes: u64,
    /// Messages dropped because this part was full.
    pub dropped_messages: u64,
    /// Bytes of the dropped messages.
    pub dropped_bytes: u64,
    /// Seconds since the last drop.
    pub seconds_since_drop: Option<f64>,
    /// Seconds since this part became full; unset if it is not full.
    pub full_for_seconds: Option<f64>,
}

/// `GET /api/v1/drain`, and the answer to `POST /api/v1/drain`: the progress of a drain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Drain {
    /// Name of the node.
    pub node: String,
    /// `joining`, `ready`, `leaving`; at the end `drained`, or `cut_short` if the time ran out and
    /// something was left.
    pub state: String,
    /// A description of what the leaving node waits for.
    pub waits_for: String,
    /// Seconds since the drain began.
    pub seconds: f64,
    /// Seconds that the drain may take (`drain-timeout`).
    pub timeout_seconds: f64,
    /// Messages dropped since the drain began, by reason.
    pub dropped_messages: BTreeMap<String, u64>,
    /// Messages from this node's clients that some interested node has not acked yet.
    pub undone: Amount,
    /// Messages that other nodes have not acked yet, counted once for each of these nodes.
    pub unacked: Amount,
    /// Messages that wait for this node's subscribers.
    pub queued: Amount,
    /// Requests that wait here for a worker or for a reply.
    #[serde(default)]
    pub requests: u64,
    /// Tasks of work queues that no other node has yet.
    #[serde(default)]
    pub tasks: u64,
    /// Topics whose last values no other node has yet.
    #[serde(default)]
    pub topics: u64,
    /// Whether the node's disk has yet to sync changes.
    #[serde(default)]
    pub unsynced: bool,
    /// The nodes that the drain waits for.
    pub nodes: Vec<DrainNode>,
    /// The clients that the drain waits for; at most the 100 with the most bytes.
    pub clients: Vec<DrainClient>,
}

/// A node that a drain waits for. This can be the draining node itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DrainNode {
    /// Its name.
    pub name: String,
    /// Messages that this node must match against subscriptions, and has not reported as done.
    pub undone: Amount,
    /// Messages for its clients that it has not acked.
    pub unacked: Amount,
}

/// A client that a draining node waits for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DrainClient {
    /// Its `host:port`.
    pub peer: String,
    /// Its ZeroMQ socket type.
    pub socket_type: String,
    /// Messages that wait for it.
    pub queued: Amount,
}

/// `GET /api/v1/links`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Links {
    /// Sorted by peer name.
    pub links: Vec<Link>,
}

/// The link from the answering node to one peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Link {
    /// Name of the peer.
    pub peer: String,
    /// `up` or `down`.
    pub state: String,
    /// Client messages sent over the link since start: published messages, requests, replies and
    /// tasks.
    pub messages: u64,
    /// Bytes of these messages, plus the nodes' own messages about requests and tasks.
    pub bytes: u64,
    /// Bytes that wait to be sent.
    pub pending_bytes: u64,
    /// Prefixes that the peer's clients subscribe to.
    pub prefixes: u32,
    /// How often the link came up.
    pub sessions: u64,
    /// Round-trip time of the last ping over the link, in microseconds.
    #[serde(default)]
    pub rtt_us: Option<u64>,
}

/// `GET /api/v1/subscriptions`: the subscriptions of this node's clients.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subscriptions {
    /// Sorted by prefix; at most 10,000.
    pub subscriptions: Vec<Subscription>,
}

/// One prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subscription {
    /// The prefix; bytes that are not text are written as `\xff`.
    pub prefix: String,
    /// Number of connections that subscribe to it.
    pub connections: u32,
    /// Whether every member has acked the subscription.
    pub ready: bool,
}
