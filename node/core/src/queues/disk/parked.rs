//! Parked tasks: those that this node has handed off, but keeps on its disk because their receivers
//! may not be two nodes with disks. See `Mesh::parks`.
//!
//! A parked task is dropped when its queue's owner reports it as finished. The rest are merged back
//! into their queues when enough nodes have disks. That also happens when any node has gone,
//! because that node may have had their last copy in memory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Journal;
use crate::copies::Parking;
use crate::mesh::{Mesh, Time};
use crate::queues::copy::{Deduplication, QueueCopy, Store};
use crate::queues::timers::PARKED_ASK_FINISHED_EVERY;
use crate::wire::queues::{BATCH_IDS, Change, FinishedIds, TaskId};

/// The tasks that this node has handed off, but still keeps on its disk.
///
/// **Invariant:** a task is removed from here only when its queue's owner reports it as finished,
/// or to be merged back into its queue.
#[derive(Debug, Default)]
pub(in crate::queues) struct Parked {
    /// The parked tasks of each queue, with their idempotency keys. Without the keys, a resent push
    /// would become a second task.
    queues: BTreeMap<Bytes, QueueCopy>,
    /// Queues in which more parked tasks were reported as finished than can be dropped at a time.
    /// This node soon asks their owners for the finished ids again, to drop the rest.
    behind: BTreeSet<Bytes>,
    parking: Parking,
}

impl Parked {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(in crate::queues) fn store_of(&self, queue: &Bytes) -> Option<&Store> {
        self.queues.get(queue).map(|it| &it.store)
    }

    pub(in crate::queues) fn clear_held(&mut self, queue: &Bytes) {
        if let Some(parked) = self.queues.get_mut(queue) {
            parked.store.clear_held();
        }
    }

    /// Turns parking on at an owner's request: tasks that this node hands off then stay on its
    /// disk.
    pub(in crate::queues) fn require(&mut self) {
        self.parking.require();
    }

    /// Whether this node must park the tasks that it hands off, which means keeping them on its
    /// disk.
    pub(in crate::queues) fn is_needed(&self, mesh: &Mesh) -> bool {
        self.parking.is_needed(mesh)
    }

    pub(in crate::queues) fn add(
        &mut self,
        queue: &Bytes,
        store: &Store,
        ids: &Deduplication,
        tasks: &[TaskId],
        now: Time,
    ) {
        let parked = self.queues.entry(queue.clone()).or_default();
        parked.add_from(store, ids, tasks, now);
    }

    /// Returns the queues whose owners must now be asked which parked tasks are finished.
    pub(in crate::queues) fn check(&mut self, now: Time) -> Vec<Bytes> {
        if !self.parking.take_ask_due(PARKED_ASK_FINISHED_EVERY, now) {
            return Vec::from_iter(std::mem::take(&mut self.behind));
        }
        for parked in self.queues.values_mut() {
            parked.deduplication.expire(now);
        }
        self.queues.keys().cloned().collect()
    }

    /// Drops the parked tasks that their owner reports as finished.
    pub(in crate::queues) fn handle_finished(
        &mut self,
        journal: &mut Journal,
        queue: &Bytes,
        ids: &[FinishedIds],
        now: Time,
    ) {
        let Some(parked) = self.queues.get_mut(queue) else {
            return;
        };

        let done: Vec<_> = ids
            .iter()
            .flat_map(FinishedIds::id_ranges)
            .flat_map(|it| parked.store.within(it))
            .take(BATCH_IDS)
            .collect();
        if done.len() == BATCH_IDS {
            self.behind.insert(queue.clone());
        }
        if !done.is_empty() {
            let change = Change::Gone(done);
            journal.note_change(queue, &change, &parked.store, now);
            parked.apply(&change, now);
        }

        if parked.store.len() == 0 {
            self.queues.remove(queue);
        }
    }

    /// Takes all parked tasks if they must now be merged back into their queues: because a node has
    /// gone, or because parking is no longer needed.
    pub(in crate::queues) fn take_due(
        &mut self,
        mesh: &Mesh,
        has_node_gone: bool,
    ) -> BTreeMap<Bytes, QueueCopy> {
        self.parking.handle_mesh(mesh);
        let is_due = || has_node_gone || !self.is_needed(mesh);
        if !self.is_empty() && is_due() {
            std::mem::take(&mut self.queues)
        } else {
            BTreeMap::new()
        }
    }
}
