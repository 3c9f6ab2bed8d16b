//! The types of the sequence numbers that work queues use. Messages between nodes and the public
//! API carry them as plain integers.

/// Numbers the changes that an owner makes to its queues. Replicas and the disk ack these numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChangeSeq(pub(super) u64);

impl ChangeSeq {
    /// Lower than the sequence number of any real change.
    pub(super) const ZERO: Self = Self(0);
    /// Higher than the sequence number of any real change.
    pub(super) const MAX: Self = Self(u64::MAX);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Numbers the pieces that a node hands off. The next owner acks each piece by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PieceSeq(pub(super) u64);

/// Numbers an owner's deliveries of tasks to workers. A worker's registration lists its tasks, and
/// the last number that its node has received. So the owner can tell whether an unlisted task is
/// lost or still in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliverySeq(pub(super) u64);

impl DeliverySeq {
    /// Lower than the number of any real delivery. It is used for a task that the worker has got
    /// from a former owner, or over an earlier connection.
    pub(super) const ZERO: Self = Self(0);
}

/// Numbers the tasks of one worker's connection in the order of their arrival, over all queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ArrivalSeq(u64);

impl ArrivalSeq {
    /// The number for a task that the worker has got over an earlier connection and is still
    /// running. It sorts before all tasks that have arrived over the current connection.
    pub(super) const RECLAIMED: Self = Self(0);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Numbers a node's requests to owners to cancel a task or to tell its id, so that each answer can
/// be matched with its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(pub(super) u64);

impl Ticket {
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}
