//! What has changed in the queues since the disk last got a batch, and the acks that wait for it.
//!
//! The journal only names tasks. Their rows are built from the copies when the disk is ready for
//! the next batch, so a slow disk lets nothing grow.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::{Replaced, rows};
use crate::copies::SyncBarrier;
use crate::disk::{QueueRows, RecentIds, Rows};
use crate::mesh::{Instance, Mesh, Time};
use crate::queues::context::Acks;
use crate::queues::copy::{Finished, QueueCopy, Store};
use crate::wire::queues::{Change, TaskId};

/// Each batch adds a row with its finished ids. A queue's rows are replaced by one when there are
/// this many, plus one for every so many ranges.
const MIN_FINISHED_ROWS: usize = 32;
const RANGES_PER_ROW: usize = 256;

/// The journal of a node with a disk.
///
/// **Invariant:** each change after `synced` is in one of the `batches`. An ack stays with the
/// batch that has its change, and only leaves when that is synced.
#[derive(Debug, Default)]
pub(in crate::queues) struct Journal {
    batches: SyncBarrier<Unsynced>,
    /// The disk has all changes up to this sequence number.
    synced: u64,
    /// How many rows of finished ids each queue has on the disk.
    finished_rows: BTreeMap<Bytes, usize>,
    replaced: Replaced,
    /// The changes come from the disk.
    is_restoring: bool,
}

/// The changes of one batch.
#[derive(Debug, Default)]
struct Unsynced {
    queues: BTreeMap<Bytes, Changed>,
    /// Acks for owners, which follow the sync.
    acks: Acks,
    /// The last sequence number that it includes.
    seq: u64,
    /// A pusher or a hand-off waits for it.
    is_urgent: bool,
}

/// The changes of one queue.
#[derive(Debug, Default)]
struct Changed {
    /// In the order of their first change.
    tasks: Vec<TaskId>,
    listed: HashSet<TaskId, FixedState>,
    finished: Finished,
    /// Finished ids were forgotten, so that all rows of them must be replaced.
    has_forgotten: bool,
    message_ids: HashSet<u128, FixedState>,
}

/// All copies of a queue in memory, and all stores with its tasks. The owner's come first.
pub(super) type Copies<'a> = (Vec<&'a QueueCopy>, Vec<&'a Store>);

impl Journal {
    pub(in crate::queues) fn synced(&self) -> u64 {
        self.synced
    }

    /// Whether there are changes for the disk, and if so, whether someone waits for them.
    pub(super) fn unsynced(&self) -> Option<bool> {
        let next = self.batches.next();
        let has_changes = next.is_urgent || !next.queues.is_empty() || !next.acks.is_empty();
        has_changes.then_some(next.is_urgent)
    }

    /// Notes a change that is about to be applied to a copy with these tasks.
    pub(in crate::queues) fn note(
        &mut self,
        queue: &Bytes,
        change: &Change,
        store: &Store,
        now: Time,
    ) {
        if self.is_restoring && matches!(change, Change::Merge(_)) {
            return;
        }
        self.batches.next_mut().is_urgent |= match change {
            Change::Merge(piece) => !piece.tasks.is_empty() || piece.notes.is_empty(),
            Change::Seen(_) | Change::Forget => true,
            _ => false,
        };
        let changed = self.queue(queue);
        match change {
            Change::Merge(piece) => {
                changed.note_tasks(piece.tasks.iter().map(|it| it.task.id));
                changed.note_tasks(piece.notes.iter().map(|it| it.0));
                let keys = piece.message_ids.iter().map(|it| it.key);
                changed.message_ids.extend(keys);
                let finished = piece.finished.iter();
                finished.for_each(|ids| changed.finished.merge(ids, now));
            }
            Change::Done(tasks) => {
                for id in tasks {
                    let first = store.get(*id).map_or(id.number, |task| task.first());
                    changed.finished.insert(first, *id, now);
                }
                changed.note_tasks(tasks.iter().copied());
            }
            Change::Gone(tasks) | Change::HandedOff(tasks) => {
                changed.note_tasks(tasks.iter().copied());
            }
            Change::Attempt { id, .. } => changed.note_tasks([*id]),
            Change::Reset | Change::Seen(_) | Change::Forget => {}
            Change::Add(retired) => match *retired {},
        }
    }

    /// Notes that a whole store is dropped, or merged into another one.
    pub(in crate::queues) fn note_dropped(&mut self, queue: &Bytes, store: &Store) {
        let changed = self.queue(queue);
        changed.note_tasks(store.iter().map(|(id, _)| id));
        changed.has_forgotten = true;
    }

    /// Notes that unfinished tasks leave a copy of an owner's queue.
    pub(in crate::queues) fn note_gone(
        &mut self,
        owner: Instance,
        queue: &[u8],
        copy: &QueueCopy,
        tasks: &[TaskId],
    ) {
        self.replaced.note(owner, queue, copy, tasks);
    }

    pub(super) fn take_replaced(&mut self) -> Replaced {
        std::mem::take(&mut self.replaced)
    }

    /// Someone waits for this change of a queue, so its batch is urgent.
    pub(in crate::queues) fn hurry(&mut self, queue: &Bytes, change: u64) {
        if change > self.synced.max(self.batches.writing().seq) {
            self.queue(queue);
            self.batches.next_mut().is_urgent = true;
        }
    }

    /// Keeps an ack for an owner until the changes so far are synced.
    pub(in crate::queues) fn defer_ack(&mut self, key: (Instance, Bytes), seq: u64) {
        self.batches.next_mut().acks.insert(key, seq);
    }

    /// Drops the acks for nodes that have gone.
    pub(in crate::queues) fn keep_nodes(&mut self, mesh: &Mesh) {
        let live = mesh.live();
        for unsynced in self.batches.both_mut() {
            unsynced.acks.retain(|(node, _), _| live.contains(node));
        }
    }

    /// The next merges come from the disk, so they need not be written.
    pub(super) fn begin_restore(&mut self) {
        self.is_restoring = true;
    }

    /// A queue is restored. These of its stored tasks have turned out to be finished.
    pub(super) fn end_restore(&mut self, queue: &Bytes, finished: Vec<TaskId>) {
        self.is_restoring = false;
        let changed = self.queue(queue);
        changed.note_tasks(finished);
        changed.has_forgotten = true;
    }

    /// Adds all changes up to `seq` to a batch.
    pub(super) fn take_changes<'a>(
        &mut self,
        seq: u64,
        copies_of: impl Fn(&Bytes) -> Copies<'a>,
        batch: &mut Rows,
        recent: &mut RecentIds,
        now: Time,
    ) {
        let mut next = std::mem::take(self.batches.next_mut());
        next.seq = seq;
        for (queue, changed) in &mut next.queues {
            let mut changed = std::mem::take(changed);
            let mut rows = QueueRows::default();
            let (copies, stores) = copies_of(queue);
            self.take_finished(queue, &copies, &mut changed, &mut rows, batch, now);
            let clocks = batch.header.clocks;
            for id in changed.tasks {
                let position = batch.next_sequence();
                let row = |store: &&Store| rows::task_row(store, id, position, (clocks, now));
                let task = stores.iter().find_map(row);
                rows.tasks.push(((id.origin, id.number), task));
            }
            let ids = changed.message_ids.iter().flat_map(|key| {
                let ids = copies
                    .iter()
                    .filter_map(|it| it.deduplication.get(*key, now));
                ids.map(|id| rows::message_id_row(id, clocks))
            });
            let ids = Vec::from_iter(ids);
            recent
                .queues
                .extend((!ids.is_empty()).then(|| (queue.clone(), ids)));
            batch.queues.insert(queue.clone(), rows);
        }
        *self.batches.next_mut() = next;
    }

    pub(super) fn note_batch(&mut self) {
        self.batches.note_batch();
    }

    /// Adds a row with the new finished ids of a queue, or one with all that replaces the others.
    fn take_finished(
        &mut self,
        queue: &Bytes,
        copies: &[&QueueCopy],
        changed: &mut Changed,
        rows: &mut QueueRows,
        batch: &mut Rows,
        now: Time,
    ) {
        if changed.finished.is_empty() && !changed.has_forgotten {
            return;
        }
        let mut count = self.finished_rows.remove(queue).unwrap_or(0);
        let ranges: usize = copies.iter().map(|it| it.finished.len()).sum();
        if changed.has_forgotten || count >= MIN_FINISHED_ROWS + ranges / RANGES_PER_ROW {
            (rows.replaces_finished, count) = (true, 0);
            changed.finished = Finished::default();
            let all = copies.iter().flat_map(|it| it.finished.export(now));
            all.flatten()
                .for_each(|it| changed.finished.merge(&it, now));
        }
        if !changed.finished.is_empty() {
            let ids = changed.finished.export(now).into_iter().flatten();
            let ids = ids.map(|it| rows::finished_row(it, batch.header.clocks));
            let ids = ids.collect();
            rows.finished.insert(batch.next_sequence(), ids);
            self.finished_rows.insert(queue.clone(), count + 1);
        }
    }

    /// The disk has synced the last batch. Returns its acks and its queues.
    pub(in crate::queues) fn handle_synced(
        &mut self,
    ) -> (Acks, impl Iterator<Item = Bytes> + use<>) {
        let written = self.batches.take_synced();
        self.synced = written.seq;
        (written.acks, written.queues.into_keys())
    }

    fn queue(&mut self, queue: &Bytes) -> &mut Changed {
        self.batches
            .next_mut()
            .queues
            .entry(queue.clone())
            .or_default()
    }
}

impl Changed {
    fn note_tasks(&mut self, tasks: impl IntoIterator<Item = TaskId>) {
        let new = tasks.into_iter().filter(|id| self.listed.insert(*id));
        self.tasks.extend(new);
    }
}
