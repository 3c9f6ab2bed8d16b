//! What has changed in the queues since the disk last got a batch, and the acks that wait for it.
//!
//! The journal only names tasks. Their rows are built from the copies when the disk is ready for
//! the next batch, so a slow disk lets nothing grow. No ack waits for an erasure, so those of a
//! whole backlog are spread over many batches.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::rewrites::Rewrites;
use super::stored::is_disputed;
use super::{Replaced, Stored, rows};
use crate::copies::SyncWaiters;
use crate::disk::{QueueRows, RecentIds, Rows, TaskRow};
use crate::invariants::invariant;
use crate::mesh::{Instance, Mesh, Time};
use crate::queues::context::{Acks, PeerQueue};
use crate::queues::copy::{Finished, QueueCopy, Store};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, Note, Piece, TaskId};

/// Each batch adds a row with its finished ids. A queue's rows are replaced by one when there are
/// this many, plus one for every `RANGES_PER_ROW` ranges.
const MIN_FINISHED_ROWS: usize = 32;
const RANGES_PER_ROW: usize = 256;

/// A batch erases this many tasks, and one more for each task that it writes, so that erasures keep
/// up with new tasks.
const MIN_ERASURES: usize = 4096;

/// How many row positions a queue reserves at a time for tasks that arrive from another copy, so
/// that they sort before newly pushed tasks on the disk.
const BACKLOG_POSITIONS: u64 = 1 << 22;

/// Tracks which changes of the queues the disk has yet to sync, and holds their acks back.
///
/// **Invariant:** each new task and finished id after `synced` is in one of the `batches`. An ack
/// stays with the batch that has its change, and only leaves when that is synced.
#[derive(Debug, Default)]
pub(in crate::queues) struct Journal {
    batches: SyncWaiters<Unsynced>,
    /// The disk has all changes up to this sequence number.
    synced: ChangeSeq,
    /// How many rows of finished ids each queue has on the disk.
    finished_rows: BTreeMap<Bytes, usize>,
    replaced: Replaced,
    /// The tasks and message ids of the piece being merged that the disk has already.
    stored: Stored,
    /// Tasks that have left a copy. Their rows are erased unless another copy has them.
    removed: BTreeMap<Bytes, VecDeque<TaskId>>,
    /// Queues whose rows of finished ids must be replaced, once their tasks are erased.
    forgetful: HashSet<Bytes, FixedState>,
    /// Tasks whose copies at this node differ. The row has the state of one copy, so it must be
    /// rewritten when the task leaves any copy.
    disputed: HashSet<TaskId, FixedState>,
    /// For each queue, the row positions reserved for merged tasks, so that these sort before tasks
    /// that are pushed during the merge. An empty range makes the next batch reserve new positions.
    positions: BTreeMap<Bytes, Range<u64>>,
    rewrites: Rewrites,
    /// Some erasures or rewrites did not fit into the last batch, so the next batch is urgent.
    is_behind: bool,
}

/// The changes of one batch.
#[derive(Debug, Default)]
struct Unsynced {
    queues: BTreeMap<Bytes, Changed>,
    /// Acks for owners, which follow the sync.
    acks: Acks<ChangeSeq>,
    /// The last change that the batch includes.
    seq: ChangeSeq,
    /// A pusher or a hand-off waits for the batch.
    is_urgent: bool,
}

/// The changes of one queue.
#[derive(Debug, Default)]
struct Changed {
    /// The tasks whose rows must be written or erased, in the order of their first change.
    tasks: Vec<TaskId>,
    listed: HashSet<TaskId, FixedState>,
    finished: Finished,

    message_ids: HashSet<u128, FixedState>,
}

/// All copies of a queue in memory, and all stores with its tasks. The owned copy comes first.
pub(in crate::queues) type Copies<'a> = (Vec<&'a QueueCopy>, Vec<&'a Store>);

impl Journal {
    pub(in crate::queues) fn synced(&self) -> ChangeSeq {
        self.synced
    }

    /// Whether there are changes for the disk, and if so, whether someone waits for them.
    pub(super) fn unsynced(&self) -> Option<bool> {
        let next = self.batches.next();
        let is_urgent = next.is_urgent || self.is_behind;
        (is_urgent || !next.queues.is_empty() || !next.acks.is_empty()).then_some(is_urgent)
    }

    /// Notes a change that is about to be applied to a copy with these tasks.
    pub(in crate::queues) fn note(
        &mut self,
        queue: &Bytes,
        change: &Change,
        store: &Store,
        now: Time,
    ) {
        self.batches.next_mut().is_urgent |= match change {
            Change::Merge(piece) => !piece.tasks.is_empty() || piece.notes.is_empty(),
            Change::Backlog(_) | Change::Seen(_) | Change::Forget => true,
            _ => false,
        };
        let changed = self.queue(queue);
        match change {
            Change::Merge(piece) | Change::Backlog(piece) => self.note_piece(queue, piece, now),
            Change::Done(tasks) => {
                for id in tasks {
                    let first = store.get(*id).map_or(id.number, |task| task.first());
                    changed.finished.insert(first, *id, now);
                }
                self.note_removed(queue, tasks);
            }
            Change::Gone(tasks) | Change::HandedOff(tasks) => {
                self.note_removed(queue, tasks);
            }
            Change::Attempt { id, .. } => self.rewrites.add(queue, *id),
            Change::Reset => drop(self.positions.insert(queue.clone(), 0..0)),
            Change::Seen(_) | Change::Forget => {}
            Change::Add(retired) => match *retired {},
        }
    }

    fn note_piece(&mut self, queue: &Bytes, piece: &Piece, now: Time) {
        let (stored, queues) = (&self.stored, &mut self.batches.next_mut().queues);
        let changed = queues.entry(queue.clone()).or_default();
        let ids = piece.ids().filter(|id| !stored.tasks.contains(id));
        changed.note_tasks(ids);
        if !piece.notes.is_empty() {
            // Rewrite the rows of existing tasks for which the piece brings only a note, such as a
            // delay or a report of progress.
            let new = HashSet::<_, FixedState>::from_iter(piece.ids());
            for (id, note) in piece.notes.iter().filter(|it| !new.contains(&it.0)) {
                match note {
                    // An operator waits for the retry of a dead letter, so its row goes into the
                    // next batch.
                    Note::Retries(_) => changed.note_tasks([*id]),
                    _ => self.rewrites.add(queue, *id),
                }
            }
        }
        let keys = piece.message_ids.iter().map(|it| it.key);
        changed
            .message_ids
            .extend(keys.filter(|it| !stored.keys.contains(it)));
        piece
            .finished
            .iter()
            .for_each(|ids| changed.finished.merge(ids, now));
    }

    /// Notes that tasks leave a copy.
    pub(in crate::queues) fn note_removed(&mut self, queue: &Bytes, tasks: &[TaskId]) {
        let listed = &self
            .batches
            .next_mut()
            .queues
            .entry(queue.clone())
            .or_default()
            .listed;
        let mut others = tasks.iter().filter(|id| !listed.contains(id)).peekable();
        if others.peek().is_some() {
            self.removed
                .entry(queue.clone())
                .or_default()
                .extend(others);
        }
    }

    /// Another copy of a queue is arriving. Reserves row positions, so that its tasks stay ahead of
    /// newly pushed tasks after a restart.
    pub(in crate::queues) fn reserve_positions(&mut self, queue: &Bytes) {
        self.positions.entry(queue.clone()).or_default();
    }

    /// Notes that a copy is dropped, or has forgotten finished ids.
    pub(in crate::queues) fn note_dropped(&mut self, queue: &Bytes) {
        self.queue(queue);
        self.forgetful.insert(queue.clone());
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
    pub(in crate::queues) fn hurry(&mut self, queue: &Bytes, change: ChangeSeq) {
        if change > self.synced.max(self.batches.writing().seq) {
            self.queue(queue);
            self.batches.next_mut().is_urgent = true;
        }
    }

    /// Keeps an ack for an owner until the changes so far are synced.
    pub(in crate::queues) fn defer_ack(&mut self, key: PeerQueue, seq: ChangeSeq) {
        self.batches.next_mut().acks.insert(key, seq);
    }

    /// Drops the acks for nodes that have gone.
    pub(in crate::queues) fn keep_nodes(&mut self, mesh: &Mesh) {
        let live = mesh.live();
        for unsynced in self.batches.both_mut() {
            unsynced.acks.retain(|key, _| live.contains(&key.node));
        }
    }

    pub(in crate::queues) fn set_stored(&mut self, stored: Stored) {
        self.stored = stored;
    }

    /// Adds all changes up to `seq` to a batch.
    pub(super) fn take_changes<'a>(
        &mut self,
        seq: ChangeSeq,
        copies_of: impl Fn(&Bytes) -> Copies<'a>,
        batch: &mut Rows,
        recent: &mut RecentIds,
        now: Time,
    ) {
        let mut next = std::mem::take(self.batches.next_mut());
        next.seq = seq;
        let (mut removed, share) = (self.take_removed(&mut next), self.rewrites.share());
        for queue in self.rewrites.queues() {
            next.queues.entry(queue.clone()).or_default();
        }
        for (queue, changed) in &mut next.queues {
            let mut changed = std::mem::take(changed);
            let mut rows = QueueRows::default();
            let (copies, stores) = copies_of(queue);
            self.take_finished(queue, &copies, &mut changed, &mut rows, batch, now);
            let clocks = batch.header.clocks;
            let removed = removed.remove(queue).unwrap_or_default().into_iter();
            changed.note_tasks(removed.filter(|id| {
                self.disputed.contains(id) || !stores.iter().any(|it| it.contains(*id))
            }));
            changed.note_tasks(self.rewrites.take(queue, &stores, share));
            if let Some(positions) = self.positions.get_mut(queue).filter(|it| it.is_empty()) {
                let first = batch.next_sequence();
                batch.header.sequence += BACKLOG_POSITIONS;
                *positions = first..batch.header.sequence;
            }
            for id in changed.tasks {
                let task = self.task_row(queue, &stores, id, batch, now);
                rows.tasks.push(((id.origin, id.number), task));
            }
            if copies.is_empty() {
                self.positions.remove(queue);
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
        self.is_behind = !self.removed.is_empty() || !self.rewrites.is_empty();
        *self.batches.next_mut() = next;
    }

    pub(super) fn note_batch(&mut self) {
        invariant("a batch begins only after the sync of the last", || {
            let writing = self.batches.writing();
            writing.acks.is_empty() && writing.queues.is_empty()
        });
        self.batches.note_batch();
    }

    /// Takes as many removed tasks as one batch may erase, and adds their queues to the batch.
    fn take_removed(&mut self, batch: &mut Unsynced) -> BTreeMap<Bytes, Vec<TaskId>> {
        let written: usize = batch.queues.values().map(|it| it.tasks.len()).sum();
        let (mut left, mut taken) = (MIN_ERASURES + written, BTreeMap::new());
        while left > 0
            && let Some(mut entry) = self.removed.first_entry()
        {
            let (queue, count) = (entry.key().clone(), left.min(entry.get().len()));
            batch.queues.entry(queue.clone()).or_default();
            taken.insert(queue, entry.get_mut().drain(..count).collect());
            left -= count;
            if entry.get().is_empty() {
                entry.remove();
            }
        }
        taken
    }

    /// The row of a task, from the first store that has it.
    fn task_row(
        &mut self,
        queue: &Bytes,
        stores: &[&Store],
        id: TaskId,
        batch: &mut Rows,
        now: Time,
    ) -> Option<TaskRow> {
        match is_disputed(stores, id, now) {
            true => self.disputed.insert(id),
            false => self.disputed.remove(&id),
        };
        let (store, task) = stores.iter().find_map(|it| Some((it, it.get(id)?)))?;
        let reserved = task
            .is_merged()
            .then(|| self.positions.get_mut(queue)?.next());
        let position = reserved.flatten().unwrap_or_else(|| batch.next_sequence());
        rows::task_row(store, id, position, (batch.header.clocks, now))
    }

    /// Adds a row with the new finished ids of a queue, or replaces all such rows by one row with
    /// all finished ids.
    fn take_finished(
        &mut self,
        queue: &Bytes,
        copies: &[&QueueCopy],
        changed: &mut Changed,
        rows: &mut QueueRows,
        batch: &mut Rows,
        now: Time,
    ) {
        // Finished ids must stay on the disk until the rows of their tasks are erased. Otherwise, a
        // restart would bring the tasks back.
        let may_replace = !self.removed.contains_key(queue);
        let has_forgotten = may_replace && self.forgetful.remove(queue);
        if changed.finished.is_empty() && !has_forgotten {
            return;
        }
        let mut count = self.finished_rows.remove(queue).unwrap_or(0);
        let ranges: usize = copies.iter().map(|it| it.finished.len()).sum();
        if has_forgotten || may_replace && count >= MIN_FINISHED_ROWS + ranges / RANGES_PER_ROW {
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
    ) -> (Acks<ChangeSeq>, impl Iterator<Item = Bytes> + use<>) {
        let written = self.batches.take_synced();
        invariant("the disk syncs changes in order", || {
            written.seq >= self.synced
        });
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
