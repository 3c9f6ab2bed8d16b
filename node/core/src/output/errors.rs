//! The reasons why a client gets an error instead of an ack. The module `clients` has the error
//! texts.

/// Why a publisher that has asked for an ack of its message gets an error instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// The message timed out, or a node with matching subscriptions had accepted nothing for too
    /// long.
    Late,
    /// A group subscribes to the message's topic, and that group's work queue is full.
    GroupFull,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many bytes of published messages are already on their way from this node to
    /// subscribers.
    Full,
    /// Refused: the message sets a last value, and may have waited unread while this node was
    /// paused. It could overwrite a newer value.
    Paused,
    /// Refused: no member has sent this node the topic rules yet. Without them, this node could ack
    /// a message on a topic with `keep` without storing it.
    LacksRules,
    /// Refused: this node belongs to an edge, and its outbox for the hub has no room for the
    /// message.
    OutboxFull,
    /// The message has timed out while `min-copies` demands a second copy and no node is available
    /// to store that copy.
    NoReplica,
}

/// Why a client that has pushed a task and asked for an ack gets an error instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PushError {
    /// The push timed out, and may still be committed.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many tasks that were pushed at this node are still waiting to be committed.
    Full,
    /// Refused: the queue is full. The connection's later pushes to that queue are refused, too,
    /// until the client resends this push.
    QueueFull,
    /// The push has timed out while `min-copies` demands a second copy and no node is available to
    /// store that copy.
    NoReplica,
}

/// Why an inquiry has failed. An inquiry asks a queue's owner to cancel a task, or to name the task
/// that a push has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InquiryError {
    /// The queue's owner has not answered in time. A requested cancellation may still take effect.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many inquiries about tasks are already waiting for an answer from the queues'
    /// owners.
    Full,
    /// Refused: this node belongs to an edge, which forwards the queue's tasks to its hub.
    AtEdge,
}
