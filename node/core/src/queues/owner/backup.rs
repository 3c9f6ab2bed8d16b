//! Reads the tasks of this node's queues for a backup, and restores tasks from a backup.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use super::QueueOwner;
use super::capacity::NextTask;
use crate::copies::Amount;
use crate::disk::{Clocks, QueueRows, Restored, Rows};
use crate::mesh::{Time, mix};
use crate::names::groups::GROUP;
use crate::queues::context::Context;
use crate::queues::copy::{OVERHEAD_BYTES, Order};
use crate::queues::disk::{finished_ids, finished_row, task_pieces, task_row};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Piece, TaskId};

/// How many times the same finished task can be restored from a backup to run again. Each time
/// needs a new task id, as long as the queue remembers the earlier ids as finished.
const MAX_REPEATS: u64 = 1000;

/// Where the reading of tasks for a backup continues: the queue's name and the position of the last
/// task that was read.
pub(crate) type Cursor = (Bytes, u64);

impl QueueOwner {
    /// Whether each queue that has tasks here belongs to this node, and has no bulk work pending,
    /// such as sorting after a merge.
    pub(in crate::queues) fn is_settled(&self, context: &Context) -> bool {
        self.queues.all().iter().all(|(name, owned)| {
            owned.store().len() == 0 || (context.owns(name) && !owned.has_chores(context))
        })
    }

    /// Adds about `bytes` of this node's tasks to `page`, one part of a backup, starting behind the
    /// cursor `after`. Returns the cursor for the next part, or `None` when all tasks are read.
    pub(crate) fn read_backup(
        &self,
        after: &Cursor,
        mut bytes: usize,
        page: &mut Rows,
        now: Time,
    ) -> Option<Cursor> {
        let (last_queue, last_position) = after;
        let clocks = page.header.clocks;
        let queues = self
            .queues
            .all()
            .range::<Bytes, _>((Included(last_queue), Unbounded));
        for (name, owned) in queues {
            let start = if name == last_queue {
                Order::from_key(*last_position)
            } else {
                Order::START
            };
            if let Some(pause) = owned.copy().finished.pause() {
                let rows = page.queues.entry(name.clone()).or_default();
                let row = finished_row(pause, page.header.clocks);
                rows.finished.insert(0, vec![row]);
            }

            let store = owned.store();
            for (id, task) in store.after(start) {
                let row = task_row(store, id, task.order.key(), clocks, now);
                let rows = page.queues.entry(name.clone()).or_default();
                rows.tasks.push(((id.origin, id.number), row));
                bytes = bytes.saturating_sub(task.body.len() + OVERHEAD_BYTES);
                if bytes == 0 {
                    return Some((name.clone(), task.order.key()));
                }
            }
        }

        None
    }

    /// Adds the tasks of a backup to a queue, if this node owns it. With `again`, tasks that are
    /// already finished are added under new ids. Returns the sequence number of the queue's latest
    /// change, so that the caller can wait until the tasks are replicated.
    ///
    /// A task that has reached the queue's `max-age` is refused. The queue would drop it and record
    /// it as finished, so a restore with a higher `max-age` could not add it any more.
    pub(in crate::queues) fn add_backup(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        mut stored: QueueRows,
        clocks: Clocks,
        again: bool,
        restored: &mut Restored,
    ) -> Option<ChangeSeq> {
        let owned = self.queues.get(queue);
        if !context.owns(queue) || context.awaits_tasks(queue) {
            return None;
        }

        let copy = owned.map(|it| it.copy());
        let max_age = context.max_age(queue);
        let mut new = Vec::new();
        let mut capacity = self.admission.capacity_of(context, &self.queues, queue);
        let mut open = copy.map_or(Amount::default(), |it| it.store.open());
        let has_slot = self.queues.get_active(queue).is_some()
            || self.admission.has_slot(context, &self.queues, queue);
        for ((origin, number), row) in stored.take_tasks() {
            let is_finished = |id| copy.is_some_and(|it| it.finished.contains(id));
            // If finished tasks are to run `again`, such a task needs an id that is not finished.
            // Derive it from the old id, so that a repeated restore finds the task and does not add
            // it twice. The first candidate is the old id itself, because the two hashes cancel.
            let mut ids = (0..MAX_REPEATS).map(|times| TaskId {
                origin: origin ^ mix(times) ^ mix(0),
                number,
            });
            let id = ids
                .find(|id| !again || !is_finished(*id))
                .unwrap_or(TaskId { origin, number });
            let is_dead = row.notes.as_ref().is_some_and(|it| it.dead.is_some());
            let cost = row.body.len() + OVERHEAD_BYTES;
            capacity.next = NextTask {
                bytes: cost,
                is_due: false,
            };

            let age = Time::from_millis(row.age_ms(clocks).unwrap_or(0));
            let is_too_old = !is_dead && max_age.is_some_and(|max| age >= max);
            let lacks_room = !is_dead && capacity.is_full_with(open);
            if copy.is_some_and(|it| it.store.contains(id)) {
                restored.tasks.present += 1;
            } else if is_finished(id) {
                restored.tasks.finished += 1;
            } else if is_too_old {
                restored.tasks.refused += 1;
                restored.tasks.too_old += 1;
            } else if !has_slot || lacks_room {
                restored.tasks.refused += 1;
            } else {
                if !is_dead {
                    open.items += 1;
                    open.bytes += cost;
                    capacity.use_bytes(cost);
                }
                new.push(((id.origin, number), row));
                restored.tasks.added += 1;
            }
        }

        if !new.is_empty() {
            if queue.starts_with(GROUP) {
                self.groups.keep(Time::MAX, context.now);
            }
            // The pause keeps its version, so a later command of an operator still wins.
            let mut pieces = Vec::new();
            if let Some(pause) = stored.pause() {
                let ids = finished_ids(pause.clone(), clocks);
                pieces.push(Piece::of_finished(vec![ids]));
            }
            pieces.extend(task_pieces(new, clocks));
            self.append(context, queue, pieces);
        }

        self.last_change(queue)
    }

    /// The sequence number of the latest change in a queue's replication, if this node has the
    /// queue.
    pub(in crate::queues) fn last_change(&self, queue: &[u8]) -> Option<ChangeSeq> {
        self.queues.get(queue).map(|it| it.feeds().last_change())
    }

    /// Appends tasks from a backup to a queue, and charges them to the node's byte budget. The
    /// queue must not have these tasks yet.
    fn append(&mut self, context: &mut Context, queue: &Bytes, pieces: Vec<Piece>) {
        let owned = self.queues.open(context, queue);
        let before = owned.store().bytes();
        for piece in pieces {
            owned.append(context, piece);
        }
        let added = owned.store().bytes() - before;
        self.admission.take(added);
        self.advance(context, queue);
    }
}
