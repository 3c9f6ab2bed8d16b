//! What has changed in the queues since the disk last got a batch, and the acks that wait for it.
//!
//! The journal only names tasks. Their rows are built from the copies when the disk is ready for
//! the next batch (`stored`), so a slow disk lets nothing grow.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::mesh::Time;
use crate::queues::context::Acks;
use crate::queues::copy::finished::Finished;
use crate::queues::copy::store::Store;
use crate::wire::queues::{Change, TaskId};

/// The journal of a node with a disk.
#[derive(Debug, Default)]
pub(in crate::queues) struct Journal {
    /// The changes for the next batch, and those of the batch that is being written.
    pub(in crate::queues) next: Unsynced,
    pub(in crate::queues) writing: Unsynced,
    /// The disk has all changes up to this sequence number.
    pub(in crate::queues) synced: u64,
    /// How many rows of finished ids each queue has on the disk.
    pub(in crate::queues) finished_rows: BTreeMap<Bytes, usize>,
    /// The changes come from the disk.
    pub(in crate::queues) is_restoring: bool,
}

/// The changes of one batch.
#[derive(Debug, Default)]
pub(in crate::queues) struct Unsynced {
    pub(in crate::queues) queues: BTreeMap<Bytes, Changed>,
    /// Acks for owners, which follow the sync.
    pub(in crate::queues) acks: Acks,
    /// The last sequence number that it includes.
    pub(in crate::queues) seq: u64,
    /// A pusher or a hand-off waits for it.
    pub(in crate::queues) is_urgent: bool,
}

/// The changes of one queue.
#[derive(Debug, Default)]
pub(in crate::queues) struct Changed {
    /// In the order of their first change.
    pub(in crate::queues) tasks: Vec<TaskId>,
    listed: HashSet<TaskId, FixedState>,
    pub(in crate::queues) finished: Finished,
    /// Finished ids were forgotten, so that all rows of them must be replaced.
    pub(in crate::queues) has_forgotten: bool,
    pub(in crate::queues) message_ids: HashSet<u128, FixedState>,
}

impl Changed {
    pub(in crate::queues) fn note_tasks(&mut self, tasks: impl IntoIterator<Item = TaskId>) {
        let new = tasks.into_iter().filter(|id| self.listed.insert(*id));
        self.tasks.extend(new);
    }
}

impl Journal {
    pub(in crate::queues) fn queue(&mut self, queue: &Bytes) -> &mut Changed {
        self.next.queues.entry(queue.clone()).or_default()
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
        self.next.is_urgent |= match change {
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
            Change::Reset | Change::Seen(_) | Change::Forget | Change::Add(_) => {}
        }
    }

    /// Notes that a whole store is dropped, or merged into another one.
    pub(in crate::queues) fn note_dropped(&mut self, queue: &Bytes, store: &Store) {
        let changed = self.queue(queue);
        changed.note_tasks(store.iter().map(|(id, _)| id));
        changed.has_forgotten = true;
    }
}
