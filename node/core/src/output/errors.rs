//! The reasons why a client gets an error instead of an ack. `clients` has their texts.

/// Why an acked message was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// The message timed out, or an interested node had accepted nothing for too long.
    Late,
    /// The work queue of an interested group is full.
    GroupFull,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many bytes are already in flight.
    Full,
    /// Refused: the message is a value, and may have waited while the node was paused.
    Paused,
    /// Refused: no member has told this node its rules, so it could ack a value without storing it.
    LacksRules,
    /// Refused: an edge has no room to store the message for its hub.
    OutboxFull,
    /// The message has timed out while `min-copies` demands a replica that no node can hold.
    NoReplica,
}

/// Why an acked push was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PushError {
    /// The push timed out, and may still be committed.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many tasks are not committed.
    Full,
    /// Refused: the queue is full. The connection's later pushes to that queue are refused, too,
    /// until the client resends this push.
    QueueFull,
    /// The push has timed out while `min-copies` demands a replica that no node can hold.
    NoReplica,
}

/// Why no owner has answered an inquiry about a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InquiryError {
    /// The inquiry timed out, and may still take effect.
    Late,
    /// Refused: the node is about to stop.
    Leaving,
    /// Refused: too many inquiries have no answer yet.
    Full,
    /// Refused: this node belongs to an edge, which forwards the queue's tasks to its hub.
    AtEdge,
}
