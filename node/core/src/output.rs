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

/// What the driver has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A client has something to write, or may be read again.
    Client(ClientId),
    /// A client must be disconnected, because it does not read its messages.
    CloseClient(ClientId),
    /// A client must be disconnected, because a newer connection has its name.
    Replaced(ClientId),
    /// Messages wait for the link that this node dialed.
    Link(Instance),
    /// An ack is due on the link that the peer dialed.
    Accepted(Instance),
    /// A member's record that another node sent, for gossip.
    Learned(Bytes),
    /// Every member knows a subscription. The time since the client subscribed.
    SubscriptionReady(Time),
    /// A node has accepted nothing for too long. Its messages are dropped until it is alive again.
    PassedOver(Instance),
    /// Messages for a node are dropped, because the link to it is too slow.
    SlowLink(Instance),
    /// A node did not send its subscriptions in time. Messages that match them are dropped until it
    /// does.
    JoinedWithout(Instance),
    /// The group with this queue gets no more messages. Its members had a credit.
    GroupExpired(Bytes),
    /// The data of this member is gone, and may have had no other copy.
    MemberEmptied(String),
    /// This edge has returned without its data, and may have had a backlog.
    EdgeEmptied(String),
    /// A subscriber does not keep up, or does so again.
    Slow(ClientId, Slow),
    /// A trace message has reached a stage.
    Hop(u64, Hop),
    /// Messages for groups, each for the work queue that it names. The core has passed them on.
    Grouped(Vec<Grouped>),
    /// A request has failed, and its requester gets this error.
    Failed {
        /// The request.
        id: RequestId,
        /// The service.
        service: Bytes,
        /// The error code.
        code: Code,
        /// The error text.
        text: String,
    },
    /// This queue was refused, because the node has too many. Its tasks wait at their pushers'
    /// nodes.
    TooManyQueues(Bytes),
    /// Many queues like this one have only got tasks of one frame, and never a worker.
    StrayQueue(Bytes),
    /// A group without members has lost its backlog.
    BacklogDropped {
        /// Its queue.
        queue: Bytes,
        /// The number of messages.
        messages: usize,
        /// Whether another queue needed the room. Otherwise, its time was over.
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
    /// All tasks of a queue fail, so it delivers only probes, for this time at most.
    Outage(Bytes, Time),
    /// The disk must take a batch: see [`crate::core::Core::take_batch`].
    Disk,
    /// The node begins to merge what its disk has.
    Restoring {
        /// Tasks.
        tasks: usize,
        /// Topics with last values.
        topics: usize,
        /// The names of the members that it has waited for in vain.
        missing: Vec<String>,
    },
    /// The status of a connection through a tunnel has changed.
    Tunnel(TunnelId),
    /// The driver must connect to the server of the tunnel with this name. The last field is the
    /// fingerprint of the client's connection.
    DialTunnel(TunnelId, String, String),
    /// A ROUTER socket of this service gets no requests until it answers one that nobody waits for.
    RouterBlocked(Bytes),
    /// Something has happened to an edge, at any node of this hub.
    Edge(EdgeChange, Box<KnownEdge>),
    /// For another part of the core, which never passes it to the driver.
    Inner(Inner),
}

/// Outputs are moved several times for each message.
const _: () = assert!(size_of::<Output>() <= 96);

/// Identifies one end of a connection through a tunnel: the node at the other end, and a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelId(pub(crate) Instance, pub(crate) u64);

/// What a node did with a trace message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hop {
    /// The origin took it. The node that matches it: this one or the topic's owner; none while the
    /// stream waits to move.
    Taken(Option<Instance>),
    /// It was matched and sent to these nodes. This includes the node itself if it has subscribers.
    Served(Vec<Instance>),
    /// It reached a subscriber's node, where this many clients subscribe to the topic.
    Delivered(u32),
    /// The origin knows that all interested nodes have it.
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

/// The beginning or the end of an episode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slow {
    /// The queue has become full.
    Full {
        /// What happens to new messages.
        policy: QueuePolicy,
        /// Prefix of the rule whose lane is full; empty for topics without a rule.
        prefix: Vec<u8>,
        /// Bytes that wait.
        queue_bytes: usize,
    },
    /// The queue has recovered.
    Relieved {
        /// Messages that were dropped meanwhile.
        dropped: u64,
        /// How long the episode was.
        after: Time,
    },
}

/// What has happened to an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeChange {
    /// It has an uplink.
    Online,
    /// It has none any longer.
    Offline,
    /// Another edge with its name and rule is connected at the same time.
    Duplicate,
}

/// Why an owner drops tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// They were dead letters, and new tasks or queues needed their room.
    NoRoom,
    /// They have waited for longer than their `max-age`.
    TooOld,
}
