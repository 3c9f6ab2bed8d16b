//! Passes the inputs about disks and backups to the parts of [`LastValues`].

use std::collections::BTreeMap;

use bytes::Bytes;

use super::syncs::Ack;
use super::{LastValues, backup};
use crate::disk::{Clocks, KeyRow, Outcomes, PartitionRows, RecentIds, Rows};
use crate::mesh::Time;
use crate::wire::{PartitionId, PartitionSet};

impl LastValues {
    /// The wall clock, as the time since 1970.
    pub(crate) fn wall(&self, now: Time) -> Time {
        Time::from_nanos(self.copies.values().wall(now))
    }

    /// The messages of all copies at this node.
    pub fn stored_messages(&self) -> Vec<Bytes> {
        let (values, now) = (self.copies.values(), self.context.now);
        let partitions = self.copies.partitions();
        let topics = partitions.flat_map(|it| values.export(it, now).topics);
        let entries = topics.flat_map(|it| it.entries);
        entries.map(|it| it.message.0).collect()
    }

    /// Begins to note changes for a disk. New owners get no copies from this node until that disk
    /// is merged.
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

    /// For each partition, the age of the youngest deletion that was forgotten since the last call.
    pub(crate) fn take_forgotten(&mut self, now: Time) -> BTreeMap<PartitionId, Time> {
        self.copies.values_mut().take_forgotten(now)
    }

    /// Frees space on a full disk: applies a lowered `keep` at once, and lets the next batch take
    /// all changes, so that it has all erasures.
    pub(crate) fn handle_full(&mut self) {
        self.copies.values_mut().trim(Time::MAX);
        self.copies.values_mut().lift_batch_limit();
    }

    /// Whether a stored message deletes its topic.
    pub(crate) fn is_deletion(message: &[u8]) -> bool {
        super::topic::is_deletion(message)
    }

    /// Merges a partition from this node's disk.
    pub(crate) fn restore(
        &mut self,
        partition: PartitionId,
        stored: (PartitionRows, Vec<KeyRow>),
        clocks: Clocks,
        now: Time,
    ) {
        self.context.now = now;
        self.activate();
        if partition.is_valid() {
            self.copies
                .values_mut()
                .restore(partition, stored, clocks, now);
            self.spread(partition);
        }
    }

    /// Passes on values that were merged into a copy: to the replica if this node is the owner, and
    /// otherwise to the owner.
    pub(super) fn spread(&mut self, partition: PartitionId) {
        let (context, copies, replicas) = (&mut self.context, &mut self.copies, &mut self.replicas);
        copies.note_merged(partition, true);
        if copies.owns(partition) {
            self.owner.replicate(context, copies, replicas, partition);
        } else {
            self.offers.note_source(partition, context.me);
            self.offers.check_at(partition, context.now);
        }
    }

    /// Whether there are changes for the disk, and if so, whether someone waits for them.
    pub(crate) fn unsynced(&self) -> Option<bool> {
        let is_urgent = self.owner.syncs().awaits_batch()
            || self.replicas.awaits_batch()
            || self.copies.values().has_left_rows();
        (is_urgent || self.copies.values().has_changes()).then_some(is_urgent)
    }

    /// Whether changes did not fit into the last batch.
    pub(crate) fn has_left_rows(&self) -> bool {
        self.copies.values().has_left_rows()
    }

    /// Adds the next changes to a batch.
    pub(crate) fn take_changes(&mut self, batch: &mut Rows, recent: &mut RecentIds, now: Time) {
        let values = self.copies.values_mut();
        if self.replicas.awaits_all(&self.context) {
            values.lift_batch_limit();
        }
        self.owner
            .syncs()
            .delayed()
            .for_each(|it| values.hurry_rows(it));
        (batch.partitions, recent.values) = values.take_rows(batch.header.clocks, now);
    }

    /// Whether the disk must keep old idempotency keys, because nodes are or were recently apart.
    pub(crate) fn holds_keys(&self) -> bool {
        self.copies.values().holds_keys()
    }

    /// The disk takes the next batch. It must have synced the previous batch.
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

    /// Whether this node has the current values of all its partitions, and no others to hand off.
    pub(crate) fn is_settled(&self) -> bool {
        let is_placed = |partition| {
            let is_replica = self.copies.log(partition).is_some_and(|it| it.is_replica);
            is_replica || self.copies.owns(partition) || self.offers.parked().contains(partition)
        };
        let mut partitions = self.copies.partitions();
        !self.is_active() || self.readable() == self.context.mine && partitions.all(is_placed)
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

    /// The number of topics that this node owns, with deleted ones.
    pub(crate) fn owned_topics(&self) -> usize {
        let owned = self.copies.partitions().filter(|it| self.copies.owns(*it));
        owned.map(|it| self.copies.values().topics_in(it)).sum()
    }

    /// Adds the topics of this node after a name to a page, up to these bytes. Returns the last
    /// name that was read, unless these were all.
    pub(crate) fn read_backup(
        &self,
        after: Option<&[u8]>,
        bytes: usize,
        page: &mut Rows,
        now: Time,
    ) -> Option<Bytes> {
        backup::read(self.copies.values(), self.owned(), after, bytes, page, now)
    }

    /// Adds the topics of a backup that this node owns, and returns their partitions.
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
        let (readable, values) = (self.readable(), self.copies.values_mut());
        let added = backup::add(values, &readable, partitions, clocks, again, outcomes, now);
        let (context, copies, replicas) = (&mut self.context, &mut self.copies, &mut self.replicas);
        for (partition, names) in added.changed {
            copies.note_merged(partition, true);
            self.owner
                .replicate_topics(context, copies, replicas, partition, &names);
            let syncs = self.owner.syncs_mut();
            syncs.ack_when_synced(context, copies, partition, Ack::Restored);
        }
        added.touched
    }

    /// Whether the restored topics of these partitions are replicated and synced.
    pub(crate) fn has_synced(&self, partitions: &PartitionSet) -> bool {
        let withheld = self.copies.ownership().withheld();
        let is_open =
            |it| withheld.contains(it) || self.owner.syncs().is_waiting(it, Ack::Restored);
        !partitions.iter().any(is_open)
    }
}
