//! Which partitions this node owns, and which of them readers may read. Of two owners, the one with
//! the higher term may order new messages. Terms do not decide which values win a merge.

use std::collections::BTreeMap;

use super::context::Context;
use crate::invariants::invariant;
use crate::memory::PartitionMap;
use crate::mesh::Instance;
use crate::wire::values::Message;
use crate::wire::{PartitionId, PartitionSet, Term};

/// This node reminds a peer to claim the partitions that the ring has moved to that peer. A
/// repeated reminder lists at most this many of them, to spare a slow link.
const SAMPLE: usize = 64;

/// The partitions that this node owns, their terms, and whether readers may see them.
///
/// Invariant: each owned partition has a term. The sets `withheld` and `unannounced` contain only
/// owned partitions.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// The partitions that this node owns.
    owned: PartitionSet,
    /// The owned partitions whose readers must wait, usually for the replica's ack of new values.
    withheld: PartitionSet,
    /// The partitions whose values this node had no memory for. Their readers keep waiting.
    lacking: PartitionSet,
    /// The owned partitions with values that subscribers may have missed, as after a merge. Once
    /// the replica has those values, the subscribers' nodes are told to read the partition again.
    unannounced: PartitionSet,
    /// For an owned partition, the term since which this node owns it. For a partition without a
    /// log, the last known term.
    terms: PartitionMap<PartitionId, Term>,
    /// For each peer, the partitions that this node last reminded it to claim, each with this
    /// node's term as their owner.
    reminders: BTreeMap<Instance, Vec<(PartitionId, Term)>>,
    pub(super) wakeups: Wakeups,
}

/// Notes when a partition that followers wait for becomes readable, or gets another owner.
#[derive(Debug, Default)]
pub(super) struct Wakeups {
    watched: PartitionSet,
    woken: Vec<PartitionId>,
}

impl Wakeups {
    /// Makes [`Wakeups::pop`] return the partition once, after its next change.
    pub(super) fn watch(&mut self, partition: PartitionId) {
        self.watched.insert(partition);
    }

    pub(super) fn pop(&mut self) -> Option<PartitionId> {
        self.woken.pop()
    }

    fn wake(&mut self, partition: PartitionId) {
        if self.watched.remove(partition) {
            self.woken.push(partition);
        }
    }
}

impl Ownership {
    pub(super) fn owned(&self) -> &PartitionSet {
        &self.owned
    }

    pub(super) fn withheld(&self) -> &PartitionSet {
        &self.withheld
    }

    pub(super) fn lacking(&self) -> &PartitionSet {
        &self.lacking
    }

    pub(super) fn term(&self, partition: PartitionId) -> Option<Term> {
        self.terms.get(&partition).copied()
    }

    /// The owned partitions whose current values this node has. The set is empty while this node
    /// expects copies after a pause or a cut, because peers may have newer values.
    pub(super) fn readable(&self, context: &Context) -> PartitionSet {
        if context.mesh.expects_copies() {
            return PartitionSet::default();
        }
        let mut readable = self.owned.clone();
        readable.subtract(&self.withheld);
        readable
    }

    pub(super) fn acquire(&mut self, partition: PartitionId, term: Term) {
        self.owned.insert(partition);
        self.wakeups.wake(partition);
        if self.lacking.contains(partition) {
            self.withheld.insert(partition);
        }
        self.terms.insert(partition, term);
    }

    /// Stops owning a partition. Returns this node's term as its owner, or `None` if it was not the
    /// owner.
    pub(super) fn release(&mut self, partition: PartitionId) -> Option<Term> {
        self.withheld.remove(partition);
        self.wakeups.wake(partition);
        self.unannounced.remove(partition);
        let was_owned = self.owned.remove(partition);
        self.term(partition).filter(|_| was_owned)
    }

    /// Gives up all partitions but these.
    pub(super) fn retain(&mut self, partitions: &PartitionSet) {
        for set in [&mut self.owned, &mut self.withheld, &mut self.unannounced] {
            *set = set.and(partitions);
        }
    }

    /// Remembers the term of a partition's current owner, so that this node refuses to become the
    /// replica of an owner with an older term.
    pub(super) fn fence(&mut self, partition: PartitionId, term: Term) {
        assert!(!self.owned.contains(partition), "an owner keeps its term");
        self.terms.insert(partition, term);
    }

    /// Makes a partition's readers wait until [`Ownership::note_published`], which follows the
    /// replica's ack.
    pub(super) fn withhold(&mut self, partition: PartitionId) {
        assert!(self.owned.contains(partition), "only an owner has readers");
        self.withheld.insert(partition);
    }

    pub(super) fn set_lacking(&mut self, partition: PartitionId, is_lacking: bool) {
        if is_lacking {
            self.lacking.insert(partition);
            if self.owned.contains(partition) {
                self.withheld.insert(partition);
            }
        } else if self.lacking.remove(partition) {
            self.withheld.remove(partition);
        }
    }

    /// Notes that a partition has values that its subscribers may lack. They are told to catch up
    /// after the replica's ack.
    pub(super) fn note_merged(&mut self, partition: PartitionId) {
        assert!(self.owned.contains(partition), "only an owner announces");
        self.unannounced.insert(partition);
    }

    /// Lets readers read a partition again, because the replica has acked its changes. Returns
    /// whether subscribers may have missed values, so that their nodes must reread the partition.
    pub(super) fn note_published(&mut self, partition: PartitionId) -> bool {
        assert!(self.owned.contains(partition), "only an owner publishes");
        if !self.lacking.contains(partition) && self.withheld.remove(partition) {
            self.wakeups.wake(partition);
        }
        self.unannounced.remove(partition)
    }

    /// Makes the next [`Ownership::remind_owners`] list all partitions that this peer should claim,
    /// instead of a sample, because the last reminder may be lost.
    pub(super) fn forget_reminder(&mut self, node: Instance) {
        self.reminders.remove(&node);
    }

    /// Reminds peers to claim the partitions that this node owns but the ring assigns to them. A
    /// peer that was wrongly considered dead believes that it still owns them, and would send no
    /// claim.
    ///
    /// A repeated reminder lists only a sample of the partitions. Once the peer claims those, the
    /// next reminder lists all the rest.
    pub(super) fn remind_owners(&mut self, context: &mut Context) {
        invariant("only owned partitions are withheld or unannounced", || {
            self.withheld.is_subset(&self.owned) && self.unannounced.is_subset(&self.owned)
        });

        let mut others = self.owned.clone();
        others.subtract(&context.mine);
        let mut owners: BTreeMap<Instance, Vec<(PartitionId, Term)>> = BTreeMap::new();
        for partition in others.iter() {
            if let Some(owner) = context.owner_of(partition) {
                let term = self.terms.get(&partition).copied().unwrap_or_default();
                owners.entry(owner).or_default().push((partition, term));
            }
        }

        for (owner, partitions) in &owners {
            let step = if self.reminders.get(owner) == Some(partitions) {
                partitions.len().div_ceil(SAMPLE)
            } else {
                1
            };
            let named = partitions.iter().copied().step_by(step).collect();
            context.send(*owner, Message::Superseded(named));
        }

        owners.retain(|node, _| context.mesh.live().contains(node));
        self.reminders = owners;
    }
}
