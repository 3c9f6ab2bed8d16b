//! The outputs of the core: actions for the driver, and events for its log.

mod errors;
mod inner;

use bytes::Bytes;

pub use self::errors::{InquiryError, PublishError, PushError};
pub use self::inner::{Inner, PushId, Receipt};
use crate::mesh::{ClientId, Instance, Time};
use crate::settings::{QueuePolicy, Right};
use crate::wire::edges::KnownEdge;
use crate::wire::services::{Code, RequestId};
use crate::wire::tunnels::TunnelEnd;

/// An action that the driver must take, or an event that it must report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Bytes wait to be written to a client, or the client may be read again.
    Client(ClientId),
    /// A client must be disconnected, because it does not read its messages.
    CloseClient(ClientId),
    /// A client must be disconnected, because a newer connection has its name.
    Replaced(ClientId),
    /// Messages wait for the link that this node dialed.
    Link(Instance),
    /// An ack is due on the link that the peer dialed.
    Accepted(Instance),
    /// Another node has sent a member's record, which the driver must pass to gossip.
    Learned(Bytes),
    /// Every member now knows a subscription, this long after the client has subscribed.
    SubscriptionReady(Time),
    /// A node has accepted nothing for too long. Its messages are dropped until it is alive again.
    PassedOver(Instance),
    /// Messages for a node are dropped, because the link to it is too slow.
    SlowLink(Instance),
    /// A node did not send its subscriptions in time. Messages that match them are dropped until it
    /// does.
    JoinedWithout(Instance),
    /// A group whose members had a credit has expired, so the named queue gets no more messages.
    GroupExpired(Bytes),
    /// The data of this member is gone, and may have had no other copy.
    MemberEmptied(String),
    /// This edge has returned without its data, and may have had a backlog.
    EdgeEmptied(String),
    /// A subscriber has fallen behind, or has caught up again.
    Slow(ClientId, Slow),
    /// A trace message has reached a stage.
    Hop(u64, Hop),
    /// Messages for groups, each for the work queue that it names. The core has passed them on.
    Grouped(Vec<Grouped>),
    /// A request has failed, and its requester gets this error.
    Failed {
        /// The id of the request.
        id: RequestId,
        /// The name of the service.
        service: Bytes,
        /// The error code.
        code: Code,
        /// The error text.
        text: String,
    },
    /// This queue was refused, because the node has too many. Its tasks wait at their pushers'
    /// nodes.
    TooManyQueues(Bytes),
    /// Many queues have only got tasks of one frame, and never a worker. A pusher probably omits
    /// the queue's name. The field is an example.
    StrayQueue(Bytes),
    /// A group without members has lost its backlog.
    BacklogDropped {
        /// The name of the group's queue.
        queue: Bytes,
        /// The number of dropped messages.
        messages: usize,
        /// Whether another queue needed the room. Otherwise, the group was without members for too
        /// long.
        needs_room: bool,
    },
    /// A queue has begun to drop tasks.
    TasksDropped(Bytes, DropReason),
    /// New values have evicted others for the first time.
    Evicting,
    /// No member has a `keep` rule for this prefix any longer. Its values stay for this time.
    RuleRemoved(String, Time),
    /// A client has no permission for this name.
    Denied(ClientId, Right, Bytes),
    /// A client's message was dropped for this reason, and its socket type cannot receive an error.
    Dropped(ClientId, String),
    /// A task of this queue was not done within this time, and is redelivered. Reported once for
    /// each queue.
    TaskTimeout(Bytes, Time),
    /// All tasks of the named queue fail. For at most the given time, it delivers only single tasks
    /// to test its workers.
    Outage(Bytes, Time),
    /// The disk must take a batch: see [`crate::core::Core::take_batch`].
    Disk,
    /// The node begins to merge the data from its disk into the mesh.
    Restoring {
        /// The number of tasks on the disk.
        tasks: usize,
        /// The number of topics with last values on the disk.
        topics: usize,
        /// The names of the members that the node has waited for in vain.
        missing: Vec<String>,
    },
    /// The status of a connection through a tunnel has changed.
    Tunnel(TunnelId),
    /// The driver must connect to the server of the tunnel with this name. The last field is the
    /// fingerprint of the client's connection.
    DialTunnel(TunnelId, String, String),
    /// A ROUTER socket of this service gets no requests until it answers an abandoned request.
    RouterBlocked(Bytes),
    /// Something has happened to an edge, at any node of this hub.
    Edge(EdgeChange, Box<KnownEdge>),
    /// For another part of the core, which never passes it to the driver.
    Inner(Inner),
}

/// `Output` must stay small, because outputs are moved several times for each message.
const _: () = assert!(size_of::<Output>() <= 96);

/// Identifies one end of a connection through a tunnel: the node at the other end, and a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelId(pub(crate) Instance, pub(crate) TunnelEnd);

/// A stage that a traced message has reached at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hop {
    /// The origin has accepted the message. The field is the node that matches it against
    /// subscriptions: the origin or the topic's owner, or `None` during a change of owners.
    Taken(Option<Instance>),
    /// The message was matched and sent to these nodes, which can include the matching node.
    Served(Vec<Instance>),
    /// The message has reached a subscriber's node, where this many clients subscribe to the topic.
    Delivered(u32),
    /// The origin knows that all interested nodes have the message.
    Done,
}

/// A message for a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouped {
    /// The group's work queue.
    pub queue: Bytes,
    /// The message: its frames with their headers.
    pub body: Bytes,
    /// Set for acked messages: to be passed to [`crate::pubsub::Router::handle_group_has`].
    pub receipt: Option<Receipt>,
}

/// The beginning or end of a period in which a subscriber's queue is full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slow {
    /// The queue has become full.
    Full {
        /// How the full queue treats new messages.
        policy: QueuePolicy,
        /// The prefix of the queue rule whose limit is reached. Empty for topics without a rule.
        prefix: Vec<u8>,
        /// The bytes that wait for the subscriber.
        queue_bytes: usize,
    },
    /// The queue has recovered.
    Relieved {
        /// The number of messages that were dropped while the subscriber was slow.
        dropped: u64,
        /// How long the subscriber was slow.
        after: Time,
    },
}

/// A change of an edge's connection to its hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeChange {
    /// The edge has an uplink.
    Online,
    /// The edge has lost its last uplink.
    Offline,
    /// Another edge with the same name and rule is connected at the same time.
    Duplicate,
}

/// Why an owner drops tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// The tasks were dead letters, and new tasks or queues needed their room.
    NoRoom,
    /// The tasks have waited for longer than their `max-age`.
    TooOld,
}
