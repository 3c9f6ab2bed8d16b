//! The copies that wait for their turn on the link to each node. Until then, they take no memory.

use std::collections::{BTreeMap, VecDeque};

use super::pieces::Snapshot;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::wire::PartitionId;

/// Why a partition's copy is sent: as an offer to its owner, or to its replica. Offers go first,
/// because the owner may lack values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Offer(PartitionId),
    Replica(PartitionId),
}

/// A copy that is not completely sent.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// Whether the receiver's copy is known to differ, so that a digest would not help.
    pub(super) differs: bool,
    /// Whether an operation waits for the copy, so that it goes first.
    pub(super) is_hurried: bool,
    /// The remaining pieces, once the first one is sent.
    pub(super) rest: Option<Box<Snapshot>>,
}

/// The copies that wait to be sent, in one queue (`Lane`) for each receiving node.
///
/// Invariant: no lane is empty, and each transfer with `is_hurried` is listed in its
/// `Lane::hurried`.
#[derive(Debug, Default)]
pub(super) struct Transfers(BTreeMap<Instance, Lane>);

#[derive(Debug, Default)]
struct Lane {
    all: BTreeMap<Purpose, Transfer>,
    /// The copies that operations wait for. They take turns, so a large copy delays no others.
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

    /// Queues a copy. If it is already on its way, it begins again.
    pub(super) fn add(&mut self, to: Instance, purpose: Purpose) {
        let lane = self.0.entry(to).or_default();
        lane.all.entry(purpose).or_default().rest = None;
    }

    /// Notes that the receiver's copy differs, so that the queued copy is sent whole, not as a
    /// digest.
    pub(super) fn note_difference(&mut self, to: Instance, purpose: Purpose) {
        if let Some(transfer) = self.0.get_mut(&to).and_then(|it| it.all.get_mut(&purpose)) {
            transfer.differs = true;
        }
    }

    /// Lets a copy go first. Returns whether it is queued.
    pub(super) fn hurry(&mut self, to: Instance, purpose: Purpose) -> bool {
        let Some(Lane { all, hurried }) = self.0.get_mut(&to) else {
            return false;
        };
        let Some(transfer) = all.get_mut(&purpose) else {
            return false;
        };
        if !std::mem::replace(&mut transfer.is_hurried, true) {
            hurried.push_back(purpose);
        }
        true
    }

    pub(super) fn has_hurried(&self, to: Instance) -> bool {
        self.0.get(&to).is_some_and(|it| !it.hurried.is_empty())
    }

    /// Removes the copy whose turn it is.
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

    /// Queues a copy again that has further pieces.
    pub(super) fn put_back(&mut self, to: Instance, purpose: Purpose, transfer: Transfer) {
        let lane = self.0.entry(to).or_default();
        lane.hurried.extend(transfer.is_hurried.then_some(purpose));
        lane.all.insert(purpose, transfer);
    }

    pub(super) fn retain(&mut self, stays: impl Fn(Instance) -> bool) {
        self.0.retain(|node, _| stays(*node));
    }
}
