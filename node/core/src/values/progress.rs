//! How far the moves of this node's copies have come.

use super::LastValues;
use crate::copies::{Amount, Moving};
use crate::mesh::Coverage;

impl LastValues {
    /// The topics that are not yet where they belong, with deleted ones. It visits no topic.
    pub fn moving(&self) -> Moving {
        let (mut moving, copies) = (Moving::default(), &self.copies);
        for (partition, log) in copies.logs() {
            let is_mine = self.context.mine.contains(partition);
            let sum = if is_mine && copies.owns(partition) {
                if log.replica.is_none_or(|it| it.is_complete) {
                    continue;
                }
                &mut moving.unreplicated
            } else if is_mine {
                if self.context.replica_of(partition).is_none() {
                    continue;
                }
                &mut moving.unreplicated
            } else if log.is_replica {
                &mut moving.replicas
            } else if self.offers.parked().contains(partition) {
                continue;
            } else {
                &mut moving.handing_off
            };
            let items = copies.values().topics_in(partition);
            let bytes = copies.values().bytes_in(partition);
            *sum = *sum + Amount { items, bytes };
        }
        moving
    }

    /// Whether replicas have everything that this node owns. If the ring no longer has this node,
    /// the new owners must also have confirmed all its copies.
    pub fn is_drained(&self) -> bool {
        let is_replicated = self.owner.is_idle() && !self.context.has_messages();
        let mut left = self.offers.to_hand_off(&self.context, &self.copies);
        let is_handed_off = left.next().is_none();
        let must_wait = self.context.mesh.awaits_successor() && self.stats().topics > 0;
        is_replicated && is_handed_off && !must_wait || self.context.mesh.live().is_empty()
    }

    /// Topics whose last values are not yet at two nodes that stay.
    pub fn topics_left(&self) -> usize {
        if self.context.mesh.stops_on_disk() {
            return 0;
        }
        if self.context.mesh.awaits_successor() {
            return self.stats().topics;
        }
        if self.context.mesh.live().is_empty() || !self.context.mesh.has_successor() {
            // Only a node that is apart from its mesh could still have handed them off.
            let is_partial = self.context.mesh.coverage() == Coverage::Partial;
            return usize::from(is_partial || self.context.mesh.is_split()) * self.stats().topics;
        }
        let mut partitions = self.owner.replication().unacked();
        for partition in self.offers.to_hand_off(&self.context, &self.copies) {
            partitions.insert(partition);
        }
        let values = self.copies.values();
        partitions.iter().map(|it| values.topics_in(it)).sum()
    }

    /// Topics whose last values end with this node, because it has no disk and no other node stays.
    pub fn topics_abandoned(&self) -> usize {
        let mesh = &self.context.mesh;
        usize::from(!mesh.has_successor() && !mesh.has_intact_disk()) * self.stats().topics
    }

    pub(crate) fn has_only_copies(&self) -> bool {
        self.offers.has_only_copies(&self.context, &self.copies)
    }
}
