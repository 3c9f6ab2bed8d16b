//! The queues on this node's disk. It has one copy of each queue: the union of those in memory.

pub(crate) mod journal;
pub(crate) mod parked;
pub(crate) mod rows;

use bytes::Bytes;

use self::journal::{Changed, Journal};
use super::Queues;
use super::copy::QueueCopy;
use super::copy::finished::Finished;
use super::copy::store::Store;
use crate::disk::{Clocks, MessageIdRow, QueueRows, RecentIds, Rows};
use crate::mesh::Time;
use crate::wire::queues::{Piece, TaskId};

/// Each batch adds a row with its finished ids. A queue's rows are replaced by one when there are
/// this many, plus one for every so many ranges.
const MIN_FINISHED_ROWS: usize = 32;
const RANGES_PER_ROW: usize = 256;

/// After a restart of all nodes or a restore, the members of groups have this long to return.
pub(super) const RETURN_TIME: Time = Time::from_secs(600);

impl Queues {
    /// Whether there are changes for the disk, and if so, whether someone waits for them.
    pub(crate) fn unsynced(&self) -> Option<bool> {
        let next = &self.context.journal.as_ref()?.next;
        let has_changes = next.is_urgent || !next.queues.is_empty() || !next.acks.is_empty();
        has_changes.then_some(next.is_urgent)
    }

    /// This node has a disk.
    pub(crate) fn open_disk(&mut self) {
        self.context.journal = Some(Box::default());
    }

    /// Groups without members keep their messages for this time, or [`RETURN_TIME`] at most.
    pub(crate) fn keep_groups(&mut self, time: Time, now: Time) {
        let until = &mut self.owner.keeps_groups_until;
        *until = (now + time.min(RETURN_TIME)).max(*until);
    }

    /// For how long they still do.
    pub(crate) fn keeps_groups(&self, now: Time) -> Time {
        self.owner.keeps_groups_until.saturating_sub(now)
    }

    /// The least age of the finished ids that were forgotten since the last call.
    pub(crate) fn take_forgotten(&mut self) -> Option<Time> {
        self.context.forgotten_age.take()
    }

    /// Merges a queue from this node's disk.
    pub(crate) fn restore(
        &mut self,
        queue: &Bytes,
        (mut stored, ids): (QueueRows, Vec<MessageIdRow>),
        clocks: Clocks,
        now: Time,
    ) {
        self.enter(now);
        let tasks = stored.tasks.iter().map(|it| it.0);
        let tasks = Vec::from_iter(tasks.map(|(origin, number)| TaskId { origin, number }));
        let finished = std::mem::take(&mut stored.finished).into_values().flatten();
        let finished = finished.map(|it| rows::finished_ids(it, clocks));
        let ids = ids.into_iter().map(|it| rows::message_id(it, clocks));
        let mut copy = QueueCopy::default();
        finished.for_each(|it| copy.finished.merge(&it, now));
        ids.for_each(|it| copy.deduplication.merge(&it, now));
        let mut pieces: Vec<Piece> = copy.pieces(now);
        pieces.extend(rows::task_pieces(stored.take_tasks(), clocks));
        self.journal().is_restoring = true;
        let Queues { context, owner, .. } = self;
        owner.merge_marked(context, queue, pieces);
        let store = &owner.queues[queue].copy().store;
        let finished = Vec::from_iter(tasks.into_iter().filter(|id| !store.contains(*id)));
        let journal = self.journal();
        journal.is_restoring = false;
        let changed = journal.queue(queue);
        changed.note_tasks(finished);
        changed.has_forgotten = true;
        self.dispatch_local();
    }

    /// Adds all changes to a batch. The disk must have synced the one before.
    pub(crate) fn take_changes(&mut self, batch: &mut Rows, recent: &mut RecentIds, now: Time) {
        let mut next = std::mem::take(&mut self.journal().next);
        next.seq = self.context.seq;
        for (queue, changed) in &mut next.queues {
            let mut changed = std::mem::take(changed);
            let mut rows = QueueRows::default();
            self.take_finished(queue, &mut changed, &mut rows, batch, now);
            let (copies, stores) = self.copies_of(queue);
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
        self.journal().writing = next;
    }

    /// Adds a row with the new finished ids of a queue, or one with all that replaces the others.
    fn take_finished(
        &mut self,
        queue: &Bytes,
        changed: &mut Changed,
        rows: &mut QueueRows,
        batch: &mut Rows,
        now: Time,
    ) {
        if changed.finished.is_empty() && !changed.has_forgotten {
            return;
        }
        let mut count = self.journal().finished_rows.remove(queue).unwrap_or(0);
        let (copies, _) = self.copies_of(queue);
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
            self.journal()
                .finished_rows
                .insert(queue.clone(), count + 1);
        }
    }

    /// The disk has synced the last batch, so the acks that have waited for it can follow.
    pub(crate) fn handle_synced(&mut self, now: Time) {
        self.enter(now);
        let journal = self.journal();
        let written = std::mem::take(&mut journal.writing);
        journal.synced = written.seq;
        let Queues { context, owner, .. } = self;
        for ((node, queue), seq) in written.acks {
            context.replicated.insert((node, queue), seq);
            context.wake_link(node);
        }
        for queue in written.queues.keys() {
            owner.advance(context, queue);
        }
        self.dispatch_local();
    }

    fn journal(&mut self) -> &mut Journal {
        let journal = self.context.journal.as_mut();
        journal.expect("only a node with a disk stores anything")
    }

    /// All copies of a queue in memory, and all stores with its tasks. The owner's come first.
    fn copies_of(&self, queue: &Bytes) -> (Vec<&QueueCopy>, Vec<&Store>) {
        let owned = self.owner.queues.get(queue).map(|it| it.copy());
        let replicas = self.replicas.of_queue(queue);
        let copies = Vec::from_iter(owned.into_iter().chain(replicas.iter().map(|it| it.0)));
        let stores = copies.iter().map(|it| &it.store);
        let stores = stores.chain(replicas.iter().filter_map(|it| it.1));
        let parked = self.context.parked.queues.get(queue);
        let stores = stores.chain(parked.map(|it| &it.store));
        let stores = stores.collect();
        (copies, stores)
    }
}
