//! Which partitions this node owns, and whose values it may show. Terms decide who may order new
//! messages, but not which values stay.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;

use super::context::Context;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::wire::values::Message;
use crate::wire::{PartitionId, PartitionSet, Term};

/// When a peer is reminded again to take over its partitions, the message lists at most this many,
/// to spare a slow link.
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
    /// Partitions whose subscribers must catch up, once the replica has the merged copy.
    unannounced: PartitionSet,
    /// For an owned partition, the term since which this node owns it. For a partition without a
    /// log, the last known term.
    terms: HashMap<PartitionId, Term, FixedState>,
    /// The partitions and terms that each node was last reminded to claim.
    reminders: BTreeMap<Instance, Vec<(PartitionId, Term)>>,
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
        if self.lacking.contains(partition) {
            self.withheld.insert(partition);
        }
        self.terms.insert(partition, term);
    }

    /// Gives up a partition. If this node owned it, returns since which term.
    pub(super) fn release(&mut self, partition: PartitionId) -> Option<Term> {
        self.withheld.remove(partition);
        self.unannounced.remove(partition);
        self.owned.remove(partition).then(|| self.terms[&partition])
    }

    /// Gives up all partitions but these.
    pub(super) fn retain(&mut self, partitions: &PartitionSet) {
        for set in [&mut self.owned, &mut self.withheld, &mut self.unannounced] {
            *set = set.and(partitions);
        }
    }

    /// Remembers the term of another owner, so that this node refuses replicas from former owners.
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

    /// The replica has acked a partition. Returns whether its subscribers must catch up.
    pub(super) fn note_published(&mut self, partition: PartitionId) -> bool {
        assert!(self.owned.contains(partition), "only an owner publishes");
        if !self.lacking.contains(partition) {
            self.withheld.remove(partition);
        }
        self.unannounced.remove(partition)
    }

    /// Makes the next [`Ownership::remind_owners`] list all partitions for this peer, because the
    /// last reminder may be lost.
    pub(super) fn forget_reminder(&mut self, node: Instance) {
        self.reminders.remove(&node);
    }

    /// Reminds other nodes to claim the partitions that the ring assigns to them. A node that was
    /// wrongly considered dead does not know that it has lost them. A repeated reminder names only
    /// a sample. Once the node claims the sample, the next reminder names all the rest.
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
            let step = match self.reminders.get(owner) == Some(partitions) {
                true => partitions.len().div_ceil(SAMPLE),
                false => 1,
            };
            let named = partitions.iter().copied().step_by(step).collect();
            context.send(*owner, Message::Superseded(named));
        }
        owners.retain(|node, _| context.mesh.live().contains(node));
        self.reminders = owners;
    }
}
