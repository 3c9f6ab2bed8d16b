//! What clients have sent and received. The JSON form has the same fields, and may omit any.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{Cancellations, Death, Edges, FailoverSubscriber, Fault, Follower};

/// The time of the harness, from any beginning.
pub type Time = std::time::Duration;
/// One process of a node. A restart gives a new one.
pub type Node = u32;
/// One connection of a client.
pub type Client = u64;
/// A position in one of the lists of a [`History`].
pub type Id = u32;

/// A whole run. Messages, writes and tasks are in the order in which they were first sent.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct History {
    /// Messages on topics without `keep`.
    pub messages: Vec<Sent>,
    /// Their subscribers.
    pub subscribers: Vec<Subscriber>,
    /// Those that outlive their connections.
    pub failover_subscribers: Vec<FailoverSubscriber>,
    /// Values and deletions.
    pub writes: Vec<Write>,
    /// Their subscribers.
    pub watchers: Vec<Watcher>,
    /// The complete gets, in the order in which they have ended.
    pub gets: Vec<Get>,
    /// The clients that read a topic from a cursor.
    pub followers: Vec<Follower>,
    /// Tasks, and each message once for each of its groups.
    pub tasks: Vec<Task>,
    /// The pauses of queues.
    pub pauses: Vec<Pause>,
    /// Requests.
    pub requests: Vec<Request>,
    /// What the harness has done to nodes, network and clients.
    pub faults: Vec<Fault>,
    /// What has ended with nodes. Without an entry, nothing may be lost.
    pub deaths: Vec<Death>,
    /// The meshes and their faults, if the run has a hub with edges.
    pub edges: Option<Edges>,
    /// The setting of all nodes.
    pub min_copies: u8,
    /// The `absence` of all groups, if a rule sets it.
    pub absence: Option<Time>,
    /// The cuts that have had no other fault beside them: their beginning, and the smaller side.
    pub minorities: Vec<(Time, Vec<Node>)>,
    /// How long a message can be on its way without a fault.
    pub transit: Time,
    /// How long a link needs to carry the reports about one finished task.
    pub report_time: Time,
    /// By how much clocks can differ that were compared, because readings age on their way.
    pub clock_error: Time,
    /// From then on, there are no faults, and all workers run and succeed.
    pub quiet_from: Option<Time>,
}

/// Something that a client has sent.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Sent {
    /// Its topic, queue or service.
    pub name: String,
    /// Whether its topic has one order for all publishers.
    pub is_ordered: bool,
    /// With edges: whether its name is `local`, so that it stays in its mesh.
    pub is_local: bool,
    /// The connection of the first attempt.
    pub client: Client,
    /// The nodes of all attempts.
    pub nodes: Vec<Node>,
    /// The time of the first attempt.
    pub at: Time,
    /// The time of the last attempt, if there were several.
    pub resent: Option<Time>,
    /// Whether the client expects an ack, a reply or an error.
    pub wants_answer: bool,
    /// The first ack.
    pub acked: Option<Time>,
    /// The first answer of any kind since the last attempt.
    pub answered: Option<Time>,
    /// When the connection of the last attempt has ended without that.
    pub abandoned: Option<Time>,
}

/// A connection that receives messages.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Subscriber {
    /// Its node.
    pub node: Node,
    /// All that it has had.
    pub subscriptions: Vec<Subscription>,
    /// Its messages, in order.
    pub received: Vec<(Id, Time)>,
    /// The sum of its `$zmesh.dropped` reports, if its queue is small enough to overflow.
    pub dropped: u64,
    /// Whether it reads so slowly that its queue can hold messages of any age.
    pub is_slow: bool,
    /// With edges: when it has got reports that an uplink may have lost messages.
    pub gaps: Vec<Time>,
}

/// The interest of a subscriber in a prefix.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Subscription {
    /// The beginning of the topics.
    pub prefix: String,
    /// When the subscriber has got `$zmesh.ready`.
    pub ready: Option<Time>,
    /// When it has unsubscribed or lost its connection.
    pub until: Option<Time>,
}

/// A value or a deletion.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Write {
    /// Its attempts and answers.
    pub sent: Sent,
    /// Whether it is a deletion.
    pub deletes: bool,
}

/// A connection that receives values.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Watcher {
    /// Its node.
    pub node: Node,
    /// The beginning of the topics that it subscribes to.
    pub prefix: String,
    /// When it has subscribed.
    pub from: Time,
    /// When it has lost its connection.
    pub until: Option<Time>,
    /// The prefixes of the topics whose `keep` is above 1.
    pub histories: Vec<String>,
    /// The received values and deletions, in order.
    pub changes: Vec<Change>,
}

/// A value or a deletion that a subscriber has received.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Change {
    /// When it has arrived.
    pub at: Time,
    /// The longest time that it can have waited in the queue of a subscriber that did not read.
    pub waited: Time,
    /// Its topic.
    pub topic: String,
    /// Its write. Deletions look alike, and have none.
    pub value: Option<Id>,
}

/// A get that has ended without an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Get {
    /// With edges: the node that has answered.
    pub node: Node,
    /// The beginning of the topics that it has asked for.
    pub prefix: String,
    /// When it was sent.
    pub at: Time,
    /// When it has ended.
    pub ended: Time,
    /// The last value of each topic that has one.
    pub values: BTreeMap<String, Id>,
}

/// A task, or the message of a group.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Task {
    /// Its attempts and answers. Tasks with the same name and client keep their order.
    pub sent: Sent,
    /// How long no worker may get it.
    pub delay: Time,
    /// In a group: the node of a member, and since when it has been subscribed. It is `None` if the
    /// ack has counted the group.
    pub member: Option<(Node, Time)>,
    /// When that member has gone, if the group has none at the first attempt.
    pub absent_since: Option<Time>,
    /// Whether the order holds across workers, as with `sticky`.
    pub is_sticky: bool,
    /// Whether its group may drop it: it has never had a member, or not all have a credit.
    pub may_expire: bool,
    /// Whether it matches several prefixes of its group, each with ids of its own.
    pub has_several_queues: bool,
    /// Its deliveries, in order.
    pub deliveries: Vec<Delivery>,
    /// The period that the progress reports of its first worker cover.
    pub held: Option<(Time, Time)>,
    /// When a worker has first sent `done`, or an operator has purged it.
    pub finished: Option<Time>,
    /// The times of each `done`. Without this list, workers finish a returning task at once.
    pub dones: Option<Vec<Time>>,
    /// The attempts to cancel it. One that succeeds also makes it `finished`.
    pub cancellations: Cancellations,
    /// When its first worker has rejected it, before any redelivery.
    pub rejected: Option<Time>,
    /// Whether it is listed as a dead letter in the end.
    pub is_dead: bool,
}

/// A worker has received a task.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Delivery {
    /// When it has arrived.
    pub at: Time,
    /// Its place among all deliveries, because several can have the same time.
    pub number: u64,
    /// The worker.
    pub worker: Client,
    /// In simulations: the task's purge was confirmed, and the worker's node reaches a node that
    /// was running then.
    pub reaches_witness: bool,
    /// Whether it has a redelivery mark, or `None` for a socket that gets no ids.
    pub is_marked: Option<bool>,
    /// In simulations: whether the task has had another id before, apart from the mark.
    pub has_new_id: bool,
}

/// The period in which an operator has paused a queue.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Pause {
    /// The queue.
    pub name: String,
    /// When the pause was confirmed.
    pub from: Time,
    /// When the queue was resumed.
    pub until: Option<Time>,
}

/// A request.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Request {
    /// Its only attempt.
    pub sent: Sent,
    /// Its own, or else that of its service.
    pub deadline: Time,
    /// Whether the requester reaches its node over the network.
    pub is_remote: bool,
    /// Whether its service permits retries.
    pub is_idempotent: bool,
    /// Whether its service has a limit or a circuit breaker.
    pub may_be_busy: bool,
    /// With edges: whether the workers in the requester's mesh have priority.
    pub has_near_worker: bool,
    /// The workers that have received it.
    pub workers: Vec<Client>,
    /// All that its requester has received for it.
    pub outcomes: Vec<Outcome>,
}

/// The end of a request.
#[derive(Clone, Debug, Deserialize)]
pub enum Outcome {
    /// The reply of this worker.
    Reply(Client),
    /// An error with this code. The notice `closed` counts as one for the unanswered requests.
    Error(String),
}

impl Sent {
    /// Whether the client has asked for an ack, and never got one. Nothing is promised then.
    pub(super) fn has_failed(&self) -> bool {
        self.wants_answer && self.acked.is_none()
    }

    /// Whether it takes its place in its client's order. A resend can follow later ones.
    pub(super) fn keeps_order(&self) -> bool {
        self.resent.is_none() && !self.has_failed()
    }

    pub(super) fn last_attempt(&self) -> Time {
        self.resent.unwrap_or(self.at)
    }
}

impl History {
    pub(super) fn is_quiet(&self, at: Time) -> bool {
        self.quiet_from.is_some_and(|from| from <= at)
    }
}
