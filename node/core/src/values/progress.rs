//! Reports how many of this node's last values still have to be handed off or replicated.

use super::LastValues;
use crate::copies::{Amount, Moving};
use crate::mesh::Coverage;

impl LastValues {
    /// Counts this node's topics, including deleted ones, that have yet to reach their owner or its
    /// replica. The running time depends on the number of partitions, not of topics.
    pub fn moving(&self) -> Moving {
        let mut moving = Moving::default();
        let context = &self.context;
        let values = self.copies.values();
        for (partition, log) in self.copies.logs() {
            let items = values.topics_in(partition);
            let bytes = values.bytes_in(partition);
            let is_mine = context.mine.contains(partition);
            let is_replica = log.is_replica && log.owner == context.heir_of(partition);
            let lacks_replica = if self.copies.owns(partition) {
                log.replica.is_some_and(|it| !it.is_complete)
            } else {
                is_mine && context.replica_of(partition).is_some()
            };
            // Count topics that came in a peer's copy as unreplicated until they are on this node's
            // disk, because a restart would lose them here.
            let mut unreplicated = values.backlog_in(partition).min(items);
            if is_mine {
                if lacks_replica {
                    unreplicated = items;
                }
            } else if is_replica {
                moving.replicas = moving.replicas + Amount { items, bytes };
            } else {
                if !self.offers.is_released(partition) {
                    moving.handing_off = moving.handing_off + Amount { items, bytes };
                }
                continue;
            }

            let bytes = bytes / items.max(1) * unreplicated;
            let items = unreplicated;
            moving.unreplicated = moving.unreplicated + Amount { items, bytes };
        }

        moving
    }

    /// A counter that rises while peers write this node's handed-off copies to their disks. It
    /// shows that a slow hand-off still makes progress.
    pub(crate) fn progress_reports(&self) -> u64 {
        self.progress_reports
    }

    /// Whether replicas have everything that this node owns. If the ring no longer has this node,
    /// the new owners must also have confirmed all its copies.
    pub fn is_drained(&self) -> bool {
        let is_replicated = self.owner.is_idle() && !self.context.has_messages();
        let mut left = self.offers.to_hand_off(&self.context, &self.copies);
        let is_handed_off = left.next().is_none();
        let must_wait = self.context.mesh.awaits_successor() && self.stats().topics > 0;
        (is_replicated && is_handed_off && !must_wait) || self.context.mesh.live().is_empty()
    }

    /// How many topics a drain still waits for, because their last values are not yet at two nodes
    /// that stay in the mesh.
    pub fn topics_left(&self) -> usize {
        if self.context.mesh.stops_on_disk() {
            return 0;
        }
        if self.context.mesh.awaits_successor() {
            return self.stats().topics;
        }
        if self.context.mesh.live().is_empty() || !self.context.mesh.has_successor() {
            // No live peer can take over this node's topics. Count them as still to be handed off
            // only if absent members might return and take them.
            let is_partial = self.context.mesh.coverage() == Coverage::Partial;
            let members_may_return = is_partial || self.context.mesh.is_split();
            return if members_may_return {
                self.stats().topics
            } else {
                0
            };
        }

        let mut partitions = self.owner.replication().unacked();
        let logs = self.copies.logs();
        let incomplete = logs.filter(|(_, log)| log.replica.is_some_and(|it| !it.is_complete));
        partitions.extend(incomplete.map(|(partition, _)| partition));
        for partition in self.offers.to_hand_off(&self.context, &self.copies) {
            partitions.insert(partition);
        }
        let values = self.copies.values();
        partitions.iter().map(|it| values.topics_in(it)).sum()
    }

    /// How many topics lose their last values when this node stops, because it has no intact disk
    /// and no other node stays in the mesh.
    pub fn topics_abandoned(&self) -> usize {
        let mesh = &self.context.mesh;
        if mesh.has_successor() || mesh.has_intact_disk() {
            0
        } else {
            self.stats().topics
        }
    }

    pub(crate) fn has_only_copies(&self) -> bool {
        self.offers.has_only_copies(&self.context, &self.copies)
    }
}
