//! The methods of [`LastValues`] that load values from the disk, collect changes for it, and make
//! or restore backups.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::syncs::Ack;
use super::{LastValues, backup};
use crate::disk::{Clocks, KeyRow, Outcomes, PartitionRows, RecentIds, Rows, WriteUrgency};
use crate::mesh::Time;
use crate::wire::{PartitionId, PartitionSet};

impl LastValues {
    /// The wall clock, as the time since 1970.
    pub(crate) fn wall(&self, now: Time) -> Time {
        Time::from_nanos(self.copies.values().wall(now))
    }

    /// All messages that this node stores as last values, in any partition.
    pub fn stored_messages(&self) -> Vec<Bytes> {
        let values = self.copies.values();
        let now = self.context.now;
        let partitions = self.copies.partitions();
        partitions
            .flat_map(|it| values.export(it, now).topics)
            .flat_map(|it| it.entries)
            .map(|it| it.message.0)
            .collect()
    }

    /// Begins to track which values must be written to the disk. Until the disk's data has been
    /// loaded, this node delays its answers to the claims of new owners.
    pub(crate) fn open_disk(&mut self) {
        self.copies.values_mut().note_changes();
        self.is_restoring = true;
    }

    pub(crate) fn note_restored(&mut self) {
        self.is_restoring = false;
        for (from, (term, claimed)) in self.answers.take_deferred() {
            if self.context.mesh.live().contains(&from) {
                self.handle_claim(from, term, claimed);
            }
        }
    }

    /// Returns the partitions in which tombstones of topics were dropped since the last call, each
    /// with the time since the last write to such a topic. A disk from before that write could
    /// bring an outdated value back.
    pub(crate) fn take_forgotten(&mut self, now: Time) -> BTreeMap<PartitionId, Time> {
        self.copies.values_mut().take_forgotten(now)
    }

    /// Frees space on a full disk. Begins at once to erase the surplus messages of topics whose
    /// `keep` was lowered. Also lifts the size limit of the next disk batch, so that it includes
    /// all pending erasures.
    pub(crate) fn handle_full(&mut self) {
        self.copies.values_mut().trim(Time::MAX);
        self.copies.values_mut().lift_batch_limit();
    }

    /// Whether a stored message deletes its topic.
    pub(crate) fn is_deletion(message: &[u8]) -> bool {
        super::topic::is_deletion(message)
    }

    /// Merges a partition's rows from this node's disk into the copy in memory, and passes the
    /// result on to the partition's replica or owner.
    pub(crate) fn restore(
        &mut self,
        partition: PartitionId,
        rows: PartitionRows,
        keys: Vec<KeyRow>,
        clocks: Clocks,
        now: Time,
    ) {
        self.context.now = now;
        self.activate();
        if partition.is_valid() {
            self.copies
                .values_mut()
                .restore(partition, rows, keys, clocks, now);
            self.propagate_copy(partition);
        }
    }

    /// Arranges to send this node's copy of a partition after a merge has added values to it. If
    /// this node is the owner, the copy goes to the replica. If not, it goes to the owner.
    pub(super) fn propagate_copy(&mut self, partition: PartitionId) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        copies.note_merged(partition, true);
        if copies.owns(partition) {
            self.owner.replicate(context, copies, replicas, partition);
        } else {
            self.offers.note_source(partition, context.me);
            self.offers.check_at(partition, context.now);
        }
    }

    /// How urgently the values need a disk batch. The batch is urgent if an ack or a peer waits for
    /// it, or if changes did not fit into the previous batch.
    pub(crate) fn unsynced(&self) -> WriteUrgency {
        let is_urgent = self.owner.syncs().awaits_batch()
            || self.replicas.awaits_batch()
            || self.copies.values().has_left_rows();
        if is_urgent {
            WriteUrgency::Urgent
        } else if self.copies.values().has_changes() {
            WriteUrgency::Lazy
        } else {
            WriteUrgency::Nothing
        }
    }

    /// Whether some changed values did not fit into the last disk batch, and still have to be
    /// written.
    pub(crate) fn has_left_rows(&self) -> bool {
        self.copies.values().has_left_rows()
    }

    /// Moves changed values into the disk `batch`, as many as fit, and their new idempotency keys
    /// into `recent`.
    pub(crate) fn take_changes(&mut self, batch: &mut Rows, recent: &mut RecentIds, now: Time) {
        let values = self.copies.values_mut();
        self.owner
            .syncs()
            .delayed_partitions()
            .for_each(|it| values.hurry_rows(it));
        (batch.partitions, recent.values) = values.take_rows(batch.header.clocks, now);
    }

    /// Notes that a batch has gone to the disk, so that the acks held back so far wait for its
    /// sync. The previous batch must already be synced.
    pub(crate) fn note_batch(&mut self) {
        self.owner.syncs_mut().note_batch();
        self.replicas.note_batch();
        self.lagging = self.copies.values().lagging();
    }

    pub(crate) fn handle_synced(&mut self, now: Time) {
        self.context.now = now;
        let lagging = std::mem::take(&mut self.lagging);
        self.replicas.handle_synced(&mut self.context, &lagging);
        let syncs = self.owner.syncs_mut();
        syncs.handle_own_synced(&mut self.context, &self.copies, lagging);
    }

    /// Whether no values have to move to or from this node: it can serve all partitions that the
    /// ring assigns to it, and has no copy left to hand off.
    pub(crate) fn is_settled(&self) -> bool {
        let is_placed = |partition| {
            let is_replica = self.copies.log(partition).is_some_and(|it| it.is_replica);
            is_replica || self.copies.owns(partition) || self.offers.parked().contains(partition)
        };
        let mut partitions = self.copies.partitions();
        !self.is_active() || (self.readable() == self.context.mine && partitions.all(is_placed))
    }

    /// Whether this node has joined the mesh.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined
    }

    /// Whether this node has taken over all partitions that the ring assigns to it, or last values
    /// are not in use.
    pub(crate) fn has_claimed(&self) -> bool {
        !self.is_active() || self.context.mine.is_subset(self.owned())
    }

    /// The number of topics in the partitions that this node owns, including tombstones.
    pub(crate) fn owned_topics(&self) -> usize {
        let owned = self.copies.partitions().filter(|it| self.copies.owns(*it));
        owned.map(|it| self.copies.values().topics_in(it)).sum()
    }

    /// Fills `page` of a backup with about `bytes` of the topics that this node owns, starting
    /// after the name `after`. Returns the `after` for the next page, or `None` at the end.
    pub(crate) fn read_backup(
        &self,
        after: Option<&[u8]>,
        bytes: usize,
        page: &mut Rows,
        now: Time,
    ) -> Option<Bytes> {
        backup::read(self.copies.values(), self.owned(), after, bytes, page, now)
    }

    /// Restores those topics of a backup whose partitions this node owns, and returns these
    /// partitions. With `again`, it also restores topics that have since been deleted, evicted or
    /// expired.
    pub(crate) fn add_backup(
        &mut self,
        partitions: impl IntoIterator<Item = (PartitionId, PartitionRows)>,
        clocks: Clocks,
        again: bool,
        outcomes: &mut Outcomes,
        now: Time,
    ) -> PartitionSet {
        self.context.now = now;
        self.activate();
        let readable = self.readable();
        let values = self.copies.values_mut();
        let added = backup::add(values, &readable, partitions, clocks, again, outcomes, now);
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        for (partition, names) in added.changed {
            copies.note_merged(partition, true);
            self.owner
                .replicate_topics(context, copies, replicas, partition, &names);
            let syncs = self.owner.syncs_mut();
            syncs.ack_when_synced(context, copies, partition, Ack::Restored);
        }
        added.touched
    }

    /// Whether the topics that were restored from a backup into these partitions have reached the
    /// replicas and the disks.
    pub(crate) fn has_synced(&self, partitions: &PartitionSet) -> bool {
        let withheld = self.copies.ownership().withheld();
        let is_open =
            |it| withheld.contains(it) || self.owner.syncs().is_waiting(it, Ack::Restored);
        !partitions.iter().any(is_open)
    }
}
