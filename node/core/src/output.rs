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
    /// The driver must serve this client's socket: bytes wait to be written to it, or back-pressure
    /// has ended, so that it may be read again.
    Client(ClientId),
    /// A client must be disconnected, because it does not read its messages.
    CloseClient(ClientId),
    /// This client must be disconnected, because a newer connection uses the same client name.
    Replaced(ClientId),
    /// Messages wait to be sent to this peer, on the link that this node has dialed.
    Link(Instance),
    /// An ack must be sent to this peer, on the link that the peer has dialed.
    Accepted(Instance),
    /// A peer has sent a member's gossip record over a link. The driver must pass it to gossip.
    Learned(Bytes),
    /// All nodes now know a client's new subscription. The field is how long that has taken.
    SubscriptionReady(Time),
    /// This peer has accepted no messages for too long, so its session has ended. Messages for it
    /// are dropped until it is alive again.
    PassedOver(Instance),
    /// Messages for a node are dropped, because the link to it is too slow.
    SlowLink(Instance),
    /// This node has joined without the subscriptions of this peer, which did not send them in
    /// time. The peer's subscribers miss this node's messages until the subscriptions arrive.
    JoinedWithout(Instance),
    /// A group has expired, because its clients, which were workers with a credit, have been away
    /// for too long. The field names the group's queue, which gets no more messages.
    GroupExpired(Bytes),
    /// The member with this name has lost its data, of which there may have been no other copy.
    MemberEmptied(String),
    /// The edge with this name has reconnected without its stored data. Anything that it had not
    /// yet sent to the hub is lost.
    EdgeEmptied(String),
    /// A subscriber has fallen behind, or has caught up again.
    Slow(ClientId, Slow),
    /// The trace message with this id has reached a stage on its way from the origin to the
    /// subscribers' nodes.
    Hop(u64, Hop),
    /// Published messages for the work queues of groups. The core has already passed them to those
    /// queues, so the driver need not act.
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
    /// This node has refused to create the named queue, because it has too many queues. The queue's
    /// tasks wait at the nodes of their pushers.
    TooManyQueues(Bytes),
    /// Many queues have received only tasks of one frame, and have never had a worker. A pusher
    /// probably omits the queue's name, so that its payloads are taken for names. The field names
    /// one such queue.
    StrayQueue(Bytes),
    /// The waiting messages of a group were dropped while the group had no subscribers.
    BacklogDropped {
        /// The name of the group's queue.
        queue: Bytes,
        /// The number of dropped messages.
        messages: usize,
        /// True if the messages were dropped because another queue needed the room. False if the
        /// group had no subscribers for too long.
        needs_room: bool,
    },
    /// A queue has begun to drop tasks.
    TasksDropped(Bytes, DropReason),
    /// This node has evicted last values for the first time, to make room for new ones.
    Evicting,
    /// No member has a `keep` rule for this topic prefix any longer. The second field is the time
    /// left until the last values under the prefix are deleted.
    RuleRemoved(String, Time),
    /// A client was refused, because it lacks this right for the named topic, queue or service.
    Denied(ClientId, Right, Bytes),
    /// A client's message was dropped for the given reason. The client is not told, because its
    /// socket type cannot receive errors.
    Dropped(ClientId, String),
    /// A task of this queue was not done within this time, and is redelivered. Reported once for
    /// each queue.
    TaskTimeout(Bytes, Time),
    /// The workers of the named queue fail all its tasks. For at most the given time, the queue
    /// delivers only single tasks, to test whether the workers have recovered.
    Outage(Bytes, Time),
    /// Changes wait to be written to the disk. The driver must fetch them with
    /// [`crate::core::Core::take_batch`].
    Disk,
    /// The node begins to merge the data from its disk into the mesh.
    Restoring {
        /// The number of tasks on the disk.
        tasks: usize,
        /// The number of topics with last values on the disk.
        topics: usize,
        /// The members from this node's last run that did not return while it waited at its start.
        missing: Vec<String>,
    },
    /// The status of a connection through a tunnel has changed.
    Tunnel(TunnelId),
    /// The driver must connect to the server program of the named tunnel. The last field identifies
    /// the client's TCP connection, so that the driver can detect a tunnel that leads into itself.
    DialTunnel(TunnelId, String, String),
    /// A ROUTER socket that works for the named service has not yet replied to an abandoned
    /// request. It gets no requests until then, because its late reply would be taken for the next
    /// one's.
    RouterBlocked(Bytes),
    /// The connection of an edge to this hub has changed. The edge may use any node of the hub.
    Edge(EdgeChange, Box<KnownEdge>),
    /// An output of one part of the core for another part. The driver never receives it.
    Inner(Inner),
}

/// `Output` must stay small, because outputs are moved several times for each message.
const _: () = assert!(size_of::<Output>() <= 96);

/// Identifies a connection through a tunnel at this node: by the node at its other end, and by the
/// number of this end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelId(pub(crate) Instance, pub(crate) TunnelEnd);

/// A stage that a traced message has reached at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hop {
    /// The origin has accepted the traced message. The field is the node that will match the
    /// message against subscriptions: the origin or the topic's owner, or `None` during a change of
    /// owners.
    Taken(Option<Instance>),
    /// This node has matched the traced message against the subscriptions, and has sent it to these
    /// nodes. They can include this node itself.
    Served(Vec<Instance>),
    /// The message has reached a subscriber's node, where this many clients subscribe to the topic.
    Delivered(u32),
    /// The origin knows that all nodes with matching subscribers have received the traced message.
    Done,
}

/// A published message that must be pushed into the work queue of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouped {
    /// The group's work queue.
    pub queue: Bytes,
    /// The published message, encoded as ZMTP frames with their headers.
    pub body: Bytes,
    /// Identifies the message if its publisher waits for an ack. Pass it to
    /// [`crate::pubsub::Router::handle_group_has`] when the queue has taken or refused the message.
    pub receipt: Option<Receipt>,
    /// The message's publisher, if it gets no ack and may be slowed to the group's pace.
    pub publisher: Option<ClientId>,
}

/// The beginning or end of a period in which a subscriber's queue is full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slow {
    /// The subscriber's queue has become full.
    Full {
        /// How the full queue treats new messages.
        policy: QueuePolicy,
        /// The topic prefix of the rule whose limit the subscriber's queue has reached. Empty if it
        /// is the limit for topics without a rule.
        prefix: Vec<u8>,
        /// The bytes that wait for the subscriber.
        queue_bytes: usize,
    },
    /// The subscriber has caught up, so its queue is no longer full.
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
    /// Two edges are connected at the same time with the same name, and under the same `[[client]]`
    /// rule.
    Duplicate,
}

/// Why a node drops tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// The tasks were dead letters, and new tasks or queues needed their room.
    NoRoom,
    /// The tasks have waited for longer than their `max-age`.
    TooOld,
    /// They were messages for a group that is full or too slow, at their publisher's node.
    GroupBehind,
}
