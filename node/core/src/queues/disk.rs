//! The queues on this node's disk. The disk has one copy of each queue: the union of the queue's
//! copies in memory.

mod erasures;
mod journal;
mod parked;
mod replaced;
mod rewrites;
mod rows;
mod stored;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

pub(super) use self::journal::{Copies, Journal};
pub(super) use self::parked::Parked;
pub(crate) use self::replaced::Replaced;
pub(super) use self::replaced::origin_of_moved;
pub(super) use self::rows::{finished_ids, finished_row, task_pieces, task_row};
pub(super) use self::stored::Stored;
use super::Queues;
use super::owner::QueueOwner;
use super::replica::Replicas;
use crate::copies::Amount;
use crate::disk::{Clocks, MessageIdRow, QueueRows, RecentIds, Rows, WriteUrgency};
use crate::mesh::Time;

impl Queues {
    /// Starts tracking which changes of the queues must be written to the disk. Only a node with a
    /// disk calls this.
    pub(crate) fn open_disk(&mut self) {
        self.context.journal = Some(Box::default());
    }

    /// How urgently the queues must write changes to the disk.
    pub(crate) fn unsynced(&self) -> WriteUrgency {
        let journal = self.context.journal.as_deref();
        journal.map_or(WriteUrgency::Nothing, Journal::write_urgency)
    }

    /// For each queue that has forgotten finished ids since the last call, the age of the youngest
    /// of these ids.
    pub(crate) fn take_forgotten(&mut self) -> BTreeMap<Bytes, Time> {
        self.context.take_forgotten()
    }

    /// Loads up to `max_rows` of the rows that were read from this node's disk into the queue in
    /// memory. Returns whether all rows of the queue are loaded now.
    pub(crate) fn restore(
        &mut self,
        queue: &Bytes,
        stored: &mut QueueRows,
        ids: &mut VecDeque<MessageIdRow>,
        max_rows: usize,
        clocks: Clocks,
        now: Time,
    ) -> bool {
        self.enter(now);
        let context = &mut self.context;
        let owner = &mut self.owner;
        owner.expect_copy(context, context.me, queue, Amount::default());
        for piece in rows::take_pieces(stored, ids, max_rows, clocks) {
            context.witnessed.restore(queue, &piece.finished, now);
            owner.merge_own(context, queue, piece);
        }

        let is_complete = stored.tasks.is_empty() && ids.is_empty();
        if is_complete {
            // Have all disk rows with the queue's finished ids replaced by one. Such rows are
            // compacted by their count, and this process does not know how many were stored before
            // the restart.
            context.note_dropped(queue);
        }

        if is_complete && !self.replicas.spares().is_merging(queue) {
            owner.end_own_merge(context, queue);
        }
        self.dispatch_local();
        is_complete
    }

    /// Adds the rows for the queues' pending changes to the next `batch` for the disk. New
    /// idempotency keys go into `recent`.
    pub(crate) fn take_changes(&mut self, batch: &mut Rows, recent: &mut RecentIds, now: Time) {
        let seq = self.context.last_seq();
        let parked = &self.context.parked;
        let witnessed = &self.context.witnessed;
        let copies = |queue: &Bytes| {
            let (mut copies, stores) = copies_of(queue, &self.owner, &self.replicas, parked);
            copies.extend(witnessed.copy_of(queue));
            (copies, stores)
        };
        let journal = self
            .context
            .journal
            .as_mut()
            .expect("only a node with a disk makes batches");
        journal.take_changes(seq, copies, batch, recent, now);
    }

    /// Takes the list of removed tasks whose messages may still exist under other task ids, such as
    /// duplicates. The disk must not erase such a task before it has stored the replacement.
    pub(crate) fn take_replaced(&mut self) -> Replaced {
        self.context.journal_mut().take_replaced()
    }

    /// Notes that the disk begins to write the queues' changes so far, so later changes go into the
    /// next batch. The previous batch must already be synced.
    pub(crate) fn note_batch(&mut self) {
        self.context.journal_mut().note_batch();
    }

    /// The disk has synced the last batch, so the acks that have waited for it can follow.
    pub(crate) fn handle_synced(&mut self, now: Time) {
        self.enter(now);
        for queue in self.context.handle_synced() {
            self.owner.advance(&mut self.context, &queue);
        }
        self.dispatch_local();
    }
}

/// All copies of a queue at this node.
pub(super) fn copies_of<'a>(
    queue: &Bytes,
    owner: &'a QueueOwner,
    replicas: &'a Replicas,
    parked: &'a Parked,
) -> Copies<'a> {
    let owned = owner.copy_of(queue);
    let spares = replicas.spares().of_queue(queue);
    let mut replicas = replicas.of_queue(queue);
    replicas.extend(spares);
    let copies: Vec<_> = owned
        .into_iter()
        .chain(replicas.iter().map(|(copy, _)| *copy))
        .collect();
    let stores = copies
        .iter()
        .map(|it| &it.store)
        .chain(replicas.iter().flat_map(|(_, former)| former.stores()))
        .chain(parked.store_of(queue))
        .collect();
    (copies, stores)
}
