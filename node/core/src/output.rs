//! The outputs of the core and of its parts.

use bytes::Bytes;

use crate::mesh::{ClientId, Instance, Time};
use crate::settings::{QueuePolicy, Right};
use crate::wire::edges::KnownEdge;
use crate::wire::pubsub::Restored;
use crate::wire::queues::Verdict;
use crate::wire::services::{Code, RequestId};
use crate::wire::values::{Fetch, Page, Record};
use crate::wire::{Header, PartitionSet};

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

/// What one part of the core passes to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inner {
    /// A session to a process begins. Messages of earlier sessions no longer count.
    Began(Instance),
    /// A publisher has used half of its budget, so the sessions must ask all peers for acks.
    AskForAcks,
    /// An acked message is done: all interested nodes have it.
    Published {
        /// The client.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// How many nodes and groups have it.
        receivers: u32,
    },
    /// An acked message was refused, or it is unknown whether all interested nodes have it.
    Unpublished {
        /// The client.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// Why.
        why: PublishError,
    },
    /// Every member knows that a client has joined the group of this name. The flag says that the
    /// group is new.
    Joined(ClientId, Bytes, bool),
    /// Other nodes have ended this group of a client for a while.
    Missed(ClientId, Bytes),
    /// A client has left this group with a command over another connection.
    Left(ClientId, Bytes),
    /// Notifies a publisher that its message for a group is committed, or why not.
    GroupHas(Receipt, Option<PublishError>),
    /// Messages on topics with kept messages, for this node as the owner of their partition.
    Keep(Record, Option<u64>),
    /// Sends kept messages to all subscribers.
    Publish {
        /// The node that received them from the publisher.
        origin: Instance,
        /// Describes them.
        header: Header,
        /// The messages.
        body: Bytes,
        /// The stamp of the first one.
        stamp: u64,
    },
    /// All interested nodes have messages of this origin that this node published as their owner:
    /// the partition, the last number, and the number of nodes.
    Kept(Instance, (u16, u64, u32)),
    /// The same, except for dead nodes. [`Inner::Kept`] follows.
    Reached(Instance, (u16, u64, u32)),
    /// Notifies the origin that a record is done: its partition, its last number there, and how
    /// many nodes have it.
    Done(Instance, (u16, u64, u32)),
    /// Another node owns this partition: records for it must be sent again.
    Elsewhere(u16),
    /// Asks a node, which can be this one, for kept messages.
    Fetch(Instance, Fetch),
    /// Sends kept messages to this node.
    Page(Instance, Box<Page>),
    /// Kept messages from a node, for a client's `$zmesh.get`. The node is no longer the owner of
    /// these partitions, if another one is.
    Got(Instance, Box<Page>, PartitionSet),
    /// The values of a partition of this node have changed by a merge.
    Merged(u16),
    /// A merge has undone a resend, which subscribers may have as their value.
    Restored(Restored),
    /// A client's task is committed, unless there is an error.
    Pushed(ClientId, PushId, Option<PushError>),
    /// The task of a client that has asked for its id is committed.
    Identified(ClientId, PushId, Result<Verdict, InquiryError>),
    /// A client's cancellation has ended.
    Cancelled(ClientId, PushId, Result<Verdict, InquiryError>),
}

/// Identifies one end of a connection through a tunnel: the node at the other end, and a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelId(pub(crate) Instance, pub(crate) u64);

/// Identifies an acked push or a cancellation in its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushId {
    /// The frames that came before the command, with their headers.
    pub envelope: Bytes,
    /// The client's id for the task.
    pub id: Bytes,
}

/// Why an acked push was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PushError {
    /// It timed out, and may still be committed.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many tasks are not committed.
    Full,
    /// Refused, like all later pushes of its connection to its queue, until it is resent.
    QueueFull,
    /// Like [`PushError::Late`], while no other node can have a replica.
    NoReplica,
}

/// Why no owner has answered an inquiry about a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InquiryError {
    /// It timed out, and may still take effect.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many are open.
    Full,
    /// The tasks of the queue move from this edge to its hub.
    AtEdge,
}

/// Identifies an acked message: its partition, and its sequence number there.
pub type Receipt = (u16, u64);

/// Why an acked message was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// It timed out, or an interested node had accepted nothing for too long.
    Late,
    /// The work queue of an interested group is full.
    GroupFull,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many bytes are already in flight.
    Full,
    /// Refused: it is a value, and may have waited while the node was paused.
    Paused,
    /// Refused: no member has told this node its rules, so it could ack a value without storing it.
    LacksRules,
    /// Refused: an edge has no room to store it for its hub.
    OutboxFull,
    /// Like [`PublishError::Late`], while no other node can have a replica.
    NoReplica,
}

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
