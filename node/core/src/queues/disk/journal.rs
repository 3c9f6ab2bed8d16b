//! Tracks what has changed in the queues since the last disk batch, and holds back the acks for
//! these changes until they are synced.
//!
//! The journal stores only the ids of changed tasks. Their rows are built from the queues in memory
//! when the disk is ready for the next batch, so no rows pile up behind a slow disk. No ack waits
//! for a row to be erased, so erasing a whole backlog is spread over many batches.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::erasures::Erasures;
use super::rewrites::Rewrites;
use super::stored::is_disputed;
use super::{Replaced, Stored, rows};
use crate::copies::{Amount, SyncWaiters};
use crate::disk::{QueueRows, RecentIds, Rows, TaskRow, WriteUrgency};
use crate::invariants::invariant;
use crate::mesh::{Instance, Mesh, Time};
use crate::queues::context::{Acks, PeerQueue};
use crate::queues::copy::{Finished, OVERHEAD_BYTES, QueueCopy, Store};
use crate::queues::owner::Asker;
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, Note, Piece, TaskId};

/// Each disk batch adds a row with a queue's newly finished ids. These rows are compacted into one
/// when their count reaches this number, plus one for every `RANGES_PER_ROW` ranges of finished ids
/// in the queue.
const MIN_FINISHED_ROWS: usize = 32;
const RANGES_PER_ROW: usize = 256;

/// Each task's row on the disk has a position, which orders the queue after a restart. A queue
/// reserves this many positions at a time for tasks that arrive from another copy, so that they
/// sort before newly pushed tasks.
const BACKLOG_POSITIONS: u64 = 1 << 22;

/// Tracks which changes of the queues the disk has yet to sync, and holds their acks back.
///
/// **Invariant:** each new task and finished id after `synced` is in one of the `batches`. An ack
/// stays with the batch that has its change, and only leaves when that is synced.
#[derive(Debug, Default)]
pub(in crate::queues) struct Journal {
    batches: SyncWaiters<Unsynced>,
    /// The disk has synced all changes of the queues up to the change with this number.
    synced: ChangeSeq,
    /// How many rows of finished ids each queue has on the disk.
    finished_rows: BTreeMap<Bytes, usize>,
    replaced: Replaced,
    /// While a piece of a queue's copy is being merged: those of its tasks and idempotency keys
    /// that the disk already has, and that need not be written again.
    stored: Stored,
    erasures: Erasures,
    /// Queues whose finished ids on the disk must be rewritten, for example because some have
    /// expired. The rewrite waits until the rows of the queue's removed tasks are erased.
    outdated_finished: HashSet<Bytes, FixedState>,
    /// Tasks that have different states in several copies of their queue at this node. A task's
    /// disk row has the state from only one copy, so it must be rewritten when any copy removes the
    /// task.
    disputed: HashSet<TaskId, FixedState>,
    /// For each queue, the sort positions that are reserved for the disk rows of tasks from an
    /// arriving copy. They keep these tasks ahead of tasks that are pushed meanwhile. An empty
    /// range makes the next disk batch reserve new positions.
    positions: BTreeMap<Bytes, Range<u64>>,
    rewrites: Rewrites,
    /// Some erasures or rewrites of task rows did not fit into the last disk batch, so the next
    /// batch should begin without delay.
    is_behind: bool,
}

/// The changes of the queues that go into one disk batch, and the acks that wait for its sync.
#[derive(Debug, Default)]
struct Unsynced {
    queues: BTreeMap<Bytes, Changed>,
    /// The acks that this node's replicas send to the queues' owners once this disk batch is
    /// synced.
    acks: Acks<ChangeSeq>,
    /// The nodes whose notices of commands are answered once this disk batch is synced.
    askers: Vec<Asker>,
    /// The number of the last change of any queue that this disk batch includes.
    seq: ChangeSeq,
    /// Whether this disk batch should be written without delay, for example because the ack of a
    /// push or a hand-off waits for it.
    is_urgent: bool,
}

/// What has changed in one queue, and must go into the next disk batch.
#[derive(Debug, Default)]
struct Changed {
    /// The tasks whose rows must be written or erased, in the order of their first change.
    tasks: Vec<TaskId>,
    listed: HashSet<TaskId, FixedState>,
    /// The bytes of the new tasks among them.
    bytes: usize,
    finished: Finished,
    message_ids: HashSet<u128, FixedState>,
}

/// All copies of one queue in this node's memory, and all stores with tasks of that queue,
/// including parked tasks. If this node has a copy as the queue's owner, that copy comes first.
pub(in crate::queues) type Copies<'a> = (Vec<&'a QueueCopy>, Vec<&'a Store>);

impl Journal {
    pub(in crate::queues) fn synced(&self) -> ChangeSeq {
        self.synced
    }

    /// How urgently the queues must write changes to the disk.
    pub(super) fn write_urgency(&self) -> WriteUrgency {
        let next = self.batches.next();
        if next.is_urgent || self.is_behind {
            WriteUrgency::Urgent
        } else if next.queues.is_empty() && next.acks.is_empty() {
            WriteUrgency::Nothing
        } else {
            WriteUrgency::Lazy
        }
    }

    /// Notes which disk rows must be written or erased because of a `change` to a copy of the
    /// queue. `store` has that copy's tasks before the change is applied.
    pub(in crate::queues) fn note_change(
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
                self.note_removed(queue, tasks, |id| store.cost(id));
            }
            Change::Gone(tasks) | Change::HandedOff(tasks) => {
                self.note_removed(queue, tasks, |id| store.cost(id));
            }
            Change::Attempt { id, .. } => self.rewrites.add(queue, *id),
            Change::Reset => {
                self.positions.insert(queue.clone(), 0..0);
            }
            Change::Seen(_) | Change::Forget => {}
            Change::Add(retired) => match *retired {},
        }
    }

    /// Schedules the tasks, idempotency keys and finished ids of a piece for the next disk batch.
    /// Skips the tasks and keys that are already stored.
    fn note_piece(&mut self, queue: &Bytes, piece: &Piece, now: Time) {
        let stored = &self.stored;
        let queues = &mut self.batches.next_mut().queues;
        let changed = queues.entry(queue.clone()).or_default();
        let ids = piece.ids().filter(|id| !stored.tasks.contains(id));
        changed.listed.reserve(piece.tasks.len());
        changed.message_ids.reserve(piece.message_ids.len());
        changed.note_tasks(ids);

        let bodies = piece.tasks.iter().map(|it| it.task.body.len());
        changed.bytes += bodies.map(|it| it + OVERHEAD_BYTES).sum::<usize>();
        if !piece.notes.is_empty() {
            // The piece may change the state of tasks that it does not contain, such as their delay
            // or progress. Schedule a rewrite of these tasks' disk rows.
            let new = HashSet::<_, FixedState>::from_iter(piece.ids());
            for (id, note) in piece.notes.iter().filter(|(id, _)| !new.contains(id)) {
                match note {
                    // Put a retried dead letter into the very next disk batch, because an operator
                    // waits until the retry is stored.
                    Note::Retries(_) => changed.note_tasks([*id]),
                    _ => self.rewrites.add(queue, *id),
                }
            }
        }

        let keys = piece.message_ids.iter().map(|it| it.key);
        changed
            .message_ids
            .extend(keys.filter(|it| !stored.keys.contains(it)));
        for ids in &piece.finished {
            changed.finished.merge(ids, now);
        }
    }

    /// Notes that tasks are removed from a copy of the queue. A later batch erases their disk rows,
    /// unless another copy at this node still has the tasks.
    pub(in crate::queues) fn note_removed(
        &mut self,
        queue: &Bytes,
        tasks: &[TaskId],
        bytes_of: impl Fn(TaskId) -> usize,
    ) {
        let queues = &mut self.batches.next_mut().queues;
        let listed = &queues.entry(queue.clone()).or_default().listed;
        let sizes = tasks
            .iter()
            .filter(|id| !listed.contains(id))
            .map(|id| (*id, bytes_of(*id)));
        self.erasures.add(queue, sizes);
    }

    /// Reserves sort positions on the disk for the tasks of a queue's copy that is arriving. So
    /// these tasks are still ahead of newly pushed tasks after a restart.
    pub(in crate::queues) fn reserve_positions(&mut self, queue: &Bytes) {
        self.positions.entry(queue.clone()).or_default();
    }

    /// Schedules a rewrite of a queue's finished ids on the disk, because a copy of the queue was
    /// dropped, or has forgotten some of these ids.
    pub(in crate::queues) fn note_dropped(&mut self, queue: &Bytes) {
        self.queue(queue);
        self.outdated_finished.insert(queue.clone());
    }

    /// For unfinished `tasks` that are removed from `copy`, notes which other tasks may carry the
    /// same messages. The disk must store those replacements before it erases the removed tasks.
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

    /// Asks for the next disk batch without delay, because an ack or an answer waits for this
    /// `change` of a queue. Does nothing if the change is already synced or being written.
    pub(in crate::queues) fn hurry(&mut self, queue: &Bytes, change: ChangeSeq) {
        if change > self.synced.max(self.batches.writing().seq) {
            self.queue(queue);
            self.batches.next_mut().is_urgent = true;
        }
    }

    /// Holds back a replica's ack to the queue's owner until this node's disk has synced all
    /// changes so far.
    pub(in crate::queues) fn defer_ack(&mut self, key: PeerQueue, seq: ChangeSeq) {
        self.batches.next_mut().acks.insert(key, seq);
    }

    /// Holds back the answer to a notice until this node's disk has synced all changes so far.
    pub(in crate::queues) fn defer_answer(&mut self, asker: Asker) {
        self.batches.next_mut().askers.push(asker);
    }

    /// Takes the answers that have waited for the batch that the disk has just synced.
    pub(in crate::queues) fn take_synced_answers(&mut self) -> Vec<Asker> {
        let [_, written] = self.batches.both_mut();
        std::mem::take(&mut written.askers)
    }

    /// Whether the disk still has rows of tasks that are no longer in memory.
    pub(in crate::queues) fn is_erasing(&self, queue: &Bytes) -> bool {
        self.erasures.contains(queue)
    }

    /// Drops the acks that wait for a disk sync, if the nodes that would get them have gone.
    pub(in crate::queues) fn keep_nodes(&mut self, mesh: &Mesh) {
        let live = mesh.live();
        for unsynced in self.batches.both_mut() {
            unsynced.acks.retain(|key, _| live.contains(&key.node));
        }
    }

    pub(in crate::queues) fn set_stored(&mut self, stored: Stored) {
        self.stored = stored;
    }

    /// Builds the disk rows for the queues' pending changes, and adds them to `batch`. New
    /// idempotency keys go into `recent`. `seq` is the number of the latest change.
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
        let mut removed = self.take_removed(&mut next);
        let share = self.rewrites.share();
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

            rows.tasks.reserve(changed.tasks.len());
            for id in changed.tasks {
                let task = self.task_row(queue, &stores, id, batch, now);
                rows.tasks.push(((id.origin, id.number), task));
            }

            if copies.is_empty() {
                self.positions.remove(queue);
            }
            let ids = changed.message_ids.iter().flat_map(|key| {
                copies
                    .iter()
                    .filter_map(|it| it.deduplication.get(*key, now))
                    .map(|id| rows::message_id_row(id, clocks))
            });

            let ids = Vec::from_iter(ids);
            if !ids.is_empty() {
                recent.queues.push((queue.clone(), ids));
            }
            batch.queues.insert(queue.clone(), rows);
        }

        self.is_behind = !self.erasures.is_empty() || !self.rewrites.is_empty();
        *self.batches.next_mut() = next;
    }

    pub(super) fn note_batch(&mut self) {
        invariant("a batch begins only after the sync of the last", || {
            let writing = self.batches.writing();
            writing.acks.is_empty() && writing.queues.is_empty()
        });
        self.batches.note_batch();
    }

    /// Takes as many of the tasks that wait to be erased from the disk as one batch may erase.
    /// Returns them by queue, and lists these queues in `batch` as changed.
    fn take_removed(&mut self, batch: &mut Unsynced) -> BTreeMap<Bytes, Vec<TaskId>> {
        let written = batch.queues.values().map(|written| Amount {
            items: written.tasks.len(),
            bytes: written.bytes,
        });
        let taken = self.erasures.take(written.sum());
        for queue in taken.keys() {
            batch.queues.entry(queue.clone()).or_default();
        }
        taken
    }

    /// Builds the disk row of a task from the first of `stores` that has the task. `None` means
    /// that the row must be erased.
    fn task_row(
        &mut self,
        queue: &Bytes,
        stores: &[&Store],
        id: TaskId,
        batch: &mut Rows,
        now: Time,
    ) -> Option<TaskRow> {
        if is_disputed(stores, id, now) {
            self.disputed.insert(id);
        } else {
            self.disputed.remove(&id);
        }
        let (store, task) = stores.iter().find_map(|it| Some((it, it.get(id)?)))?;
        let reserved = if task.is_merged() {
            self.positions.get_mut(queue).and_then(Iterator::next)
        } else {
            None
        };
        let position = reserved.unwrap_or_else(|| batch.next_sequence());
        rows::task_row(store, id, position, batch.header.clocks, now)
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
        // Do not rewrite the queue's finished ids on the disk while rows of removed tasks wait to
        // be erased. A rewrite could drop their ids, and a restart would then bring these tasks
        // back.
        let may_replace = !self.erasures.contains(queue);
        let has_forgotten = may_replace && self.outdated_finished.remove(queue);
        if changed.finished.is_empty() && !has_forgotten {
            return;
        }

        let mut count = self.finished_rows.remove(queue).unwrap_or(0);
        let ranges: usize = copies.iter().map(|it| it.finished.len()).sum();
        let has_many_rows = count >= MIN_FINISHED_ROWS + ranges / RANGES_PER_ROW;
        if has_forgotten || (may_replace && has_many_rows) {
            rows.replaces_finished = true;
            count = 0;
            changed.finished = Finished::default();
            copies
                .iter()
                .flat_map(|it| it.finished.export(now))
                .flatten()
                .for_each(|it| changed.finished.merge(&it, now));
        }

        if !changed.finished.is_empty() {
            let ids = changed
                .finished
                .export(now)
                .into_iter()
                .flatten()
                .map(|it| rows::finished_row(it, batch.header.clocks))
                .collect();
            rows.finished.insert(batch.next_sequence(), ids);
            self.finished_rows.insert(queue.clone(), count + 1);
        }
    }

    /// Notes that the disk has synced the last batch. Returns the acks that have waited for this
    /// sync, and the names of the queues that the batch has changed.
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
