//! The JSON types of answers about the whole mesh, which the answering node collects from the
//! others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    Asked, Connection, Endpoint, Event, Kept, Member, Node, Queue, Requests, Service, Tasks,
};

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
    /// Work queues of the mesh, sorted by name; at most 100: first those with tasks but without
    /// workers, then those without a complete replica, then those with the most tasks.
    #[serde(default)]
    pub queues: Vec<Queue>,
    /// The latest events of all nodes, oldest first; at most 200.
    pub events: Vec<Event>,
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
    /// Subscribers whose queue is full, or dropped messages within the last minute; at most 10,
    /// those with the most bytes first.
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
    /// Last values at this node.
    #[serde(default)]
    pub kept: Kept,
    /// Its disk, if it has a `data-dir`.
    #[serde(default)]
    pub disk: Option<super::Disk>,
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
}

/// A histogram of durations, since start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// Upper bounds of the buckets, in microseconds; the last bucket has none.
    pub bounds_us: Vec<u64>,
    /// The count of each bucket. There is one more count than there are bounds.
    pub counts: Vec<u64>,
}

impl Latency {
    /// Returns a quantile (`part`, 0 to 1) of the values since `earlier`, as the upper bound of its
    /// bucket in microseconds. `None` if there were no values. The last bound stands for all larger
    /// values.
    pub fn quantile_us(&self, earlier: &Self, part: f64) -> Option<u64> {
        let before = |index: usize| earlier.counts.get(index).copied().unwrap_or(0);
        let counts: Vec<u64> = self
            .counts
            .iter()
            .enumerate()
            .map(|(index, count)| count.saturating_sub(before(index)))
            .collect();
        let all: u64 = counts.iter().sum();
        if all == 0 {
            return None;
        }

        let mut left = (all as f64 * part).ceil().max(1.0) as u64;
        for (index, count) in counts.iter().enumerate() {
            if left <= *count {
                let last = self.bounds_us.len().checked_sub(1)?;
                return self.bounds_us.get(index.min(last)).copied();
            }
            left -= count;
        }
        None
    }
}

/// `GET /api/v1/topics`: the busiest topics of the answering node's publishers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Topics {
    /// The busiest first.
    pub topics: Vec<Topic>,
}

/// The traffic of one topic at the node of its publishers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Topic {
    /// The topic's key (its part before the first space), at most 64 bytes of it; bytes that are
    /// not text are written as `\xff`.
    pub topic: String,
    /// Its partition.
    pub partition: u16,
    /// Recent messages per second. Above a few thousand messages per second in total, this is an
    /// estimate.
    pub messages_per_second: f64,
    /// Recent bytes a second.
    pub bytes_per_second: f64,
}

/// `GET /api/v1/events`: the latest events, as the answering node saw them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Events {
    /// Oldest first.
    pub events: Vec<Event>,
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
}

/// What one node knows about a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ExplainNode {
    /// Its name.
    pub name: String,
    /// Why the node did not answer. If this is set, the fields other than `name` are empty.
    pub error: Option<String>,
    /// Name of the owner, as this node sees it.
    pub owner: String,
    /// Which messages stay in order: those of each `publisher`, or all of the `topic`.
    #[serde(default)]
    pub order: String,
    /// Name of the node that matches new messages and sends them to the subscribers' nodes.
    /// Normally that is this node. If the topic has a single order, it is the owner, or a successor
    /// while the link to the owner is down.
    #[serde(default)]
    pub sends_to: String,
    /// Its clients' subscriptions that match the topic, each with its group if there is one; at
    /// most 20.
    pub prefixes: Vec<String>,
    /// Number of its clients that subscribe to the topic.
    pub subscribers: u32,
    /// Their addresses, at most 20.
    pub clients: Vec<String>,
    /// The policy of their queues for this topic.
    pub queue_policy: String,
    /// Whether new messages of the partition wait until its old owner has finished.
    pub moving: bool,
    /// Messages of the partition from this node's clients that are not done.
    pub undone_messages: u64,
    /// The last message of the partition that was dropped here, if any.
    pub last_drop: Option<LastDrop>,
}

/// A message that was dropped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LastDrop {
    /// The reason, as in the metrics.
    pub reason: String,
    /// Seconds since then.
    pub seconds_ago: f64,
}

/// `POST /api/v1/trace?topic=T`: the path of a trace message, which clients do not receive.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Trace {
    /// The topic as given.
    pub topic: String,
    /// Its partition.
    pub partition: u16,
    /// The id of the trace, in hexadecimal digits.
    pub id: String,
    /// Whether all interested nodes have acked the message.
    pub done: bool,
    /// How long that took, in microseconds, by the origin's clock.
    pub done_us: Option<u64>,
    /// Its stages, sorted by time. Each time is from the node's own clock.
    pub hops: Vec<Hop>,
    /// Nodes that could not be asked, with the reason.
    pub errors: BTreeMap<String, String>,
}

/// One stage of a trace message.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hop {
    /// The node.
    pub node: String,
    /// `taken`, `served`, `delivered` or `done`.
    pub what: String,
    /// Microseconds since 1970 by the node's clock.
    pub at_us: u64,
    /// For `taken`, the owner. For `served`, the nodes that the message was sent to.
    pub to: Vec<String>,
    /// With `delivered`: how many clients subscribe to the topic.
    pub clients: u32,
}

/// `GET /api/v1/request?id=ID`: the steps of a request, as far as the nodes remember them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RequestTrace {
    /// Its id.
    pub id: String,
    /// Sorted by time. Each time is from the node's own clock.
    pub steps: Vec<RequestStep>,
    /// Nodes that did not answer, and why.
    pub errors: BTreeMap<String, String>,
}

/// One step of a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RequestStep {
    /// The node.
    pub node: String,
    /// `asked` (sent to the owner), `waits` (for a worker), `given` (to a worker's node), `handed`
    /// (to the worker), `answered` (by it), and at the end `done` or an error code.
    pub what: String,
    /// Microseconds since 1970 by the node's clock.
    pub at_us: u64,
    /// How many attempts came before this attempt.
    pub attempt: u8,
    /// For `asked`, the owner, or the node itself if it needs no owner. For `given`, the worker's
    /// node.
    pub to: String,
}

/// `POST /api/v1/reach`: whether the answering node can reach the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reach {
    /// The answering node.
    pub node: String,
    /// The attempts for each address of each other live member.
    pub attempts: Vec<ReachAttempt>,
}

/// One attempt to reach an address of a member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReachAttempt {
    /// Name of the member.
    pub peer: String,
    /// `client`, `gossip` or `link`.
    pub port: String,
    /// The advertised `host:port`.
    pub address: String,
    /// The error, if it failed.
    pub error: Option<String>,
    /// How long it took, in milliseconds.
    pub ms: u64,
}
