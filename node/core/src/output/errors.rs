//! The reasons why a client gets an error instead of an ack. `clients` has their texts.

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
