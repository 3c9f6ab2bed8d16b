//! The JSON types with all fields of this version, which the node and the program `zmesh` use.
//!
//! A released type that is not `non_exhaustive` cannot gain fields. Instead, this module shadows it
//! with a type of the same name, and does the same for each type that contains it. The two versions
//! convert through JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
pub use zmesh_core::core::Move;

pub use super::clients::{Connection, Connections, Program};
pub use super::findings::{Finding, Level};
pub use super::jobs::{
    BlockedTopic, DeadTask, DeadTaskPart, DeadTasks, FailingTask, LongestJob, Paused, Queue,
    Queues, RunningTask, RunningTasks,
};
pub use super::*;

/// `GET /api/v1/mesh`: the overviews of all nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Mesh {
    /// Name of the node that answers.
    pub node: String,
    /// Its cluster.
    pub cluster: String,
    /// When the answer was built, in milliseconds since 1970.
    pub at_ms: u64,
    /// All members that the answering node knows, sorted by name.
    pub members: Vec<Member>,
    /// The live members, sorted by name.
    pub nodes: Vec<MeshNode>,
    /// Services of the mesh, sorted by name; at most 100, those with the most requests in flight.
    /// This includes services without workers that were requested.
    #[serde(default)]
    pub services: Vec<Service>,
    /// Work queues of the mesh, sorted by name; at most 100: first those that are paused or in an
    /// outage, then those that lack workers or a complete replica, then those with the most tasks.
    #[serde(default)]
    pub queues: Vec<Queue>,
    /// The latest events of all nodes, oldest first; at most 200.
    pub events: Vec<Event>,
    /// The settings that differ between members; at most 32, those of topics first.
    #[serde(default)]
    pub differences: Vec<Difference>,
    /// Its edges; at most 50 are listed.
    #[serde(default)]
    pub edges: Edges,
    /// The findings of the whole mesh, the worst first. Older nodes report none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<Finding>>,
    /// The setting `mute` of the answering node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mutes: Vec<String>,
}

/// The overview of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MeshNode {
    /// Its name.
    pub name: String,
    /// Why the node did not answer. If this is set, the fields other than `name` are empty.
    pub error: Option<String>,
    /// Its overview.
    pub overview: Option<Overview>,
}

/// `GET /api/v1/overview`: the state of one node, short enough to be requested from all nodes every
/// second.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Overview {
    /// A summary of the node.
    pub node: Node,
    /// Links that are up.
    pub links_up: u32,
    /// Names of the live members to which this node's link is down.
    pub links_down: Vec<String>,
    /// Bytes that wait for links.
    pub link_pending_bytes: u64,
    /// Bytes in subscribers' queues.
    pub queued_bytes: u64,
    /// Publishers that are paused now (back-pressure).
    pub publishers_throttled: u32,
    /// Subscribers that are stuck or a minute behind, or whose queue is full or dropped messages
    /// within the last minute; at most 10, those with the most bytes first.
    pub slow: Vec<Connection>,
    /// The topics of this node's publishers, the busiest first; at most 20.
    pub topics: Vec<Topic>,
    /// How long messages have taken from the publisher until all interested nodes had acked them,
    /// since the node's start.
    pub done: Latency,
    /// Requests at this node.
    #[serde(default)]
    pub requests: Requests,
    /// Tasks at this node.
    #[serde(default)]
    pub tasks: Tasks,
    /// The size of the committed tasks of its queues, without dead letters.
    #[serde(default)]
    pub tasks_bytes: u64,
    /// Its `tasks-budget`. Older nodes report none.
    #[serde(default)]
    pub tasks_limit_bytes: Option<u64>,
    /// Last values at this node.
    #[serde(default)]
    pub kept: Kept,
    /// The size of the last values that the node should hold, but has no memory for.
    #[serde(default)]
    pub kept_skipped_bytes: u64,
    /// What remains of the node's hand-offs and new replicas; unset if there are none.
    #[serde(default)]
    pub moving: Option<Move>,
    /// Its disk, if it has a `data-dir`.
    #[serde(default)]
    pub disk: Option<Disk>,
    /// The absent members whose data may be missing, or the seeds if the node has met nobody.
    #[serde(default)]
    pub missing: Vec<String>,
    /// The absent members whose disks may hold last copies, even if they are no longer awaited.
    #[serde(default)]
    pub absent_disks: Vec<String>,
    /// The node's seeds, if none of them is a live member other than itself.
    #[serde(default)]
    pub gone_seeds: Vec<String>,
    /// Its endpoints, those that are down first; at most 100.
    #[serde(default)]
    pub endpoints: Vec<Endpoint>,
    /// How many more endpoints it has.
    #[serde(default)]
    pub unlisted_endpoints: u32,
    /// Services that this node owns, the 50 with the most requests in flight. This field and the
    /// next two are left out in `/api/v1/mesh`, which has them for all nodes together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Service>,
    /// The outcomes of its clients' requests, for the 50 services that they use most.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<Asked>,
    /// Work queues that this node owns, the 50 busiest ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<Queue>,
    /// The latest events of this node, oldest first; at most 50.
    pub events: Vec<Event>,
    /// For each peer whose link is relayed, the name of the relay.
    #[serde(default)]
    pub links_relayed: BTreeMap<String, String>,
    /// The peers whose link has a round trip of 250 ms or more, or 1 MiB waiting.
    #[serde(default)]
    pub links_slow: Vec<String>,
    /// The resident memory of its process; only on Linux.
    #[serde(default)]
    pub memory_bytes: Option<u64>,
    /// The memory that it may use, if that is limited.
    #[serde(default)]
    pub memory_limit_bytes: Option<u64>,
    /// The processor time of its process since start; only on Linux.
    #[serde(default)]
    pub cpu_seconds: Option<f64>,
    /// For how long the node's TLS certificate is still valid; 0 if it has expired, unset if there
    /// is none.
    #[serde(default)]
    pub certificate_valid_seconds: Option<u64>,
    /// Whether the node refuses new clients because it has reached `max-connections`.
    #[serde(default)]
    pub at_max_connections: bool,
    /// Set if the node is part of an edge.
    #[serde(default)]
    pub uplink: Option<Uplink>,
    /// The node's own findings, the worst first; at most 50 of each name. Older nodes leave them
    /// out, and so does `/api/v1/mesh`, which has their union.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<Finding>>,
}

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
    /// Why a live member should own no data: `unreachable`, `disk_failing`, `flapping` or
    /// `weight_0`. With `in_view`, it owns data only because no other member can.
    #[serde(default)]
    pub standby: Option<String>,
}

/// `POST /api/v1/accept-loss`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AcceptedLoss {
    /// The members that were awaited until now.
    pub members: Vec<String>,
    /// The nodes that have not confirmed the change.
    pub silent: Vec<String>,
}

/// `POST /api/v1/forget`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Forgotten {
    /// The member that is removed.
    pub name: String,
    /// The nodes that have not confirmed the change.
    pub silent: Vec<String>,
}

/// `GET /api/v1/explain?topic=T`: where messages on a topic go, and why.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Explain {
    /// The topic as given.
    pub topic: String,
    /// The part of the topic that determines the partition.
    pub key: String,
    /// Its partition.
    pub partition: u16,
    /// Name of the owner.
    pub owner: String,
    /// Why this member is the owner, in words.
    pub why: String,
    /// Names of the owner's successors on the ring, nearest first.
    pub successors: Vec<String>,
    /// View hash of the answering node.
    pub view_hash: String,
    /// What each live node knows about the topic, sorted by name.
    pub nodes: Vec<ExplainNode>,
    /// The groups that collect the topic.
    #[serde(default)]
    pub groups: Vec<String>,
    /// How many clients follow the topic.
    #[serde(default)]
    pub followers: u64,
    /// Whether its last values are stored.
    #[serde(default)]
    pub kept: bool,
    /// Whether a work queue has the same name. Such a queue gets no published messages.
    #[serde(default)]
    pub work_queue: bool,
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
    /// Name of the member that relays the link, unless it is direct.
    #[serde(default)]
    pub relay: Option<String>,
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
    /// What the drain has abandoned. Only the final report counts this.
    #[serde(default)]
    pub abandoned: Abandoned,
    /// Whether tasks or values stay on the node's disk, because no other node could take them. Only
    /// the final report says this.
    #[serde(default)]
    pub on_disk: bool,
    /// With `on_disk`, the members that keep running, although they could not take that data.
    #[serde(default)]
    pub running_members: u64,
}

/// What a drain has stopped waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Abandoned {
    /// Tasks that the node's workers were still running. They may run again elsewhere.
    pub jobs: u64,
    /// Requests that get no reply.
    pub requests: u64,
    /// Edges that have not moved to another node.
    pub edges: u64,
}
