//! Queues the copies of partitions that are to be sent to each peer. A copy is built only when its
//! turn on the link comes, so it takes no memory while it waits.

use std::collections::{BTreeMap, VecDeque};

use super::pieces::Snapshot;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::wire::PartitionId;

/// Why a partition's copy is sent: another node offers it to the owner, or the owner sends it to
/// the replica. Offers are sent first, because the owner may lack their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Offer(PartitionId),
    Replica(PartitionId),
}

/// The state of a partition's copy that is queued for a peer, or partly sent.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// Whether the receiver's copy of the partition is known to differ from this node's. The values
    /// are then sent without first comparing a digest.
    pub(super) differs: bool,
    /// Whether a client's read or write waits for this copy of a partition. Such a copy is sent
    /// before the others.
    pub(super) is_hurried: bool,
    /// The unsent pieces of the partition's copy. `None` until the first piece is sent.
    pub(super) rest: Option<Box<Snapshot>>,
}

/// The copies of partitions that wait to be sent, in one queue (`Lane`) for each receiving node.
///
/// Invariant: no such queue is empty, and each transfer with priority (`is_hurried`) is listed in
/// its queue's `hurried`.
#[derive(Debug, Default)]
pub(super) struct Transfers(BTreeMap<Instance, Lane>);

#[derive(Debug, Default)]
struct Lane {
    all: BTreeMap<Purpose, Transfer>,
    /// The copies of partitions that are sent first, because a client's read or write waits for
    /// them. They take turns piece by piece, so that a large copy does not block the rest.
    hurried: VecDeque<Purpose>,
}

impl Purpose {
    pub(super) fn partition(self) -> PartitionId {
        let (Self::Offer(partition) | Self::Replica(partition)) = self;
        partition
    }
}

impl Transfers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn receivers(&self) -> Vec<Instance> {
        self.0.keys().copied().collect()
    }

    pub(super) fn contains(&self, to: Instance, purpose: Purpose) -> bool {
        (self.0.get(&to)).is_some_and(|it| it.all.contains_key(&purpose))
    }

    /// Queues a partition's copy for the node `to`. If that copy is already partly sent, it starts
    /// again from the beginning.
    pub(super) fn add(&mut self, to: Instance, purpose: Purpose) {
        let lane = self.0.entry(to).or_default();
        lane.all.entry(purpose).or_default().rest = None;
    }

    /// Notes that the node `to` has a different copy of the partition. The queued transfer then
    /// sends the values, and not just a digest to compare.
    pub(super) fn note_difference(&mut self, to: Instance, purpose: Purpose) {
        if let Some(transfer) = self.0.get_mut(&to).and_then(|it| it.all.get_mut(&purpose)) {
            transfer.differs = true;
        }
    }

    /// Gives a partition's copy priority over the other copies that are queued for the node `to`.
    /// Returns `false` if that copy is not queued.
    pub(super) fn prioritize(&mut self, to: Instance, purpose: Purpose) -> bool {
        let Some(Lane { all, hurried }) = self.0.get_mut(&to) else {
            return false;
        };
        let Some(transfer) = all.get_mut(&purpose) else {
            return false;
        };
        if !transfer.is_hurried {
            transfer.is_hurried = true;
            hurried.push_back(purpose);
        }
        true
    }

    pub(super) fn has_hurried(&self, to: Instance) -> bool {
        self.0.get(&to).is_some_and(|it| !it.hurried.is_empty())
    }

    /// Dequeues the next copy of a partition to send to the node `to`. Copies with priority come
    /// first.
    pub(super) fn take(&mut self, to: Instance) -> Option<(Purpose, Transfer)> {
        let lane = self.0.get_mut(&to)?;
        let next = match lane.hurried.pop_front() {
            Some(purpose) => lane.all.remove_entry(&purpose),
            None => lane.all.pop_first(),
        };
        invariant("each hurried transfer is queued", || {
            next.is_some() && lane.hurried.len() <= lane.all.len()
        });
        if lane.all.is_empty() {
            self.0.remove(&to);
        }
        next
    }

    /// Returns a partly sent copy of a partition to the queue for the node `to`, so that its
    /// remaining pieces are sent later.
    pub(super) fn put_back(&mut self, to: Instance, purpose: Purpose, transfer: Transfer) {
        let lane = self.0.entry(to).or_default();
        if transfer.is_hurried {
            lane.hurried.push_back(purpose);
        }
        lane.all.insert(purpose, transfer);
    }

    pub(super) fn retain(&mut self, keep: impl Fn(Instance) -> bool) {
        self.0.retain(|node, _| keep(*node));
    }
}
