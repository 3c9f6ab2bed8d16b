//! The sequence numbers of queues. Messages and the public API carry them as plain integers.

/// Numbers the changes that an owner makes to its queues. Replicas and the disk ack these numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChangeSeq(pub(super) u64);

impl ChangeSeq {
    /// Precedes every change.
    pub(super) const ZERO: Self = Self(0);
    /// Follows every change.
    pub(super) const MAX: Self = Self(u64::MAX);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Numbers the pieces that a node hands off. The next owner acks each piece by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PieceSeq(pub(super) u64);

/// Numbers the deliveries of an owner. A worker's registration names the last delivery that has
/// arrived, so the owner can tell lost tasks from tasks in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliverySeq(pub(super) u64);

impl DeliverySeq {
    /// Precedes every delivery. A task that a worker has brought from another owner or connection
    /// has this number.
    pub(super) const ZERO: Self = Self(0);
}

/// Numbers the tasks of one worker's connection in the order of their arrival, over all queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ArrivalSeq(u64);

impl ArrivalSeq {
    /// A reclaimed task has arrived over an earlier connection, so it precedes all other tasks.
    pub(super) const RECLAIMED: Self = Self(0);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Numbers the inquiries of a node, so that each answer finds its question.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(pub(super) u64);

impl Ticket {
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}
