//! Copies that this node has handed off, but must keep on its disk: see `Mesh::parks`.
//!
//! Parked copies are sent to their owners again when the members change. That could bring back a
//! value whose deletion the mesh has forgotten by then. So this node regularly asks the owners
//! which topics are deleted, evicted or expired.

use std::collections::BTreeMap;

use super::budget::Budget;
use super::context::Context;
use super::copies::Copies;
use super::timers::ASK_ENDED_TOPICS_EVERY;
use crate::copies::Parking;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::wire::values::Message;
use crate::wire::{PartitionId, PartitionSet};

/// The most deleted, evicted or expired topics that an owner lists in one message to a peer with a
/// parked copy.
const MAX_TOPICS: usize = 1000;

/// The partitions whose copies are parked.
#[derive(Debug, Default)]
pub(super) struct Parked {
    partitions: PartitionSet,
    parking: Parking,
}

impl Parked {
    pub(super) fn contains(&self, partition: PartitionId) -> bool {
        self.partitions.contains(partition)
    }

    pub(super) fn require(&mut self) {
        self.parking.require();
    }

    /// Parks a handed-off copy, if it must stay on this node's disk. Returns `false` if it may be
    /// erased instead.
    pub(super) fn try_park(&mut self, context: &Context, partition: PartitionId) -> bool {
        let is_needed = self.parking.is_needed(&context.mesh);
        if is_needed {
            invariant("a parked partition belongs to another node", || {
                !context.mine.contains(partition)
            });
            self.partitions.insert(partition);
        }
        is_needed
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.partitions.remove(partition);
    }

    /// If this node no longer needs to park copies on its disk, empties the set of parked
    /// partitions and returns it.
    pub(super) fn take_needless(&mut self, context: &Context) -> PartitionSet {
        self.parking.handle_mesh(&context.mesh);
        if self.partitions.is_empty() || self.parking.is_needed(&context.mesh) {
            PartitionSet::default()
        } else {
            std::mem::take(&mut self.partitions)
        }
    }

    /// At intervals, asks the partitions' owners which topics are deleted, evicted or expired, so
    /// that this node's parked copies cannot bring their values back.
    pub(super) fn ask_owners(&mut self, context: &mut Context) {
        if self.partitions.is_empty() {
            return;
        }
        let is_due = self
            .parking
            .take_ask_due(ASK_ENDED_TOPICS_EVERY, context.now);
        if !is_due {
            return;
        }

        let mut owners: BTreeMap<Instance, PartitionSet> = BTreeMap::new();
        for partition in self.partitions.iter() {
            if let Some(owner) = context.heir_of(partition) {
                owners.entry(owner).or_default().insert(partition);
            }
        }

        for (owner, partitions) in owners {
            context.send(owner, Message::AskFinished(partitions));
        }
    }
}

/// For each peer with parked copies, the partitions whose deleted, evicted and expired topics it
/// has asked for.
#[derive(Debug, Default)]
pub(super) struct Endings(BTreeMap<Instance, Vec<PartitionId>>);

impl Endings {
    pub(super) fn handle_question(&mut self, from: Instance, asked: &PartitionSet) {
        self.0.insert(from, asked.iter().collect());
    }

    /// Answers the peers that have asked which topics of their parked copies are deleted, evicted
    /// or expired. Pauses when the work budget is used up, or a peer's link is busy with copies.
    pub(super) fn send_answers(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        budget: &mut Budget,
    ) {
        self.0.retain(|to, partitions| {
            let is_busy = context.is_sending_copies(*to);
            while !is_busy
                && budget.allows(context.now)
                && let Some(partition) = partitions.pop()
            {
                budget.spend(copies.values().topics_in(partition));
                let ended = copies.values().ended_in(partition, context.now);
                for topics in ended.chunks(MAX_TOPICS) {
                    context.send(*to, Message::Overwritten(partition, topics.to_vec()));
                }
            }
            !partitions.is_empty()
        });
    }
}
