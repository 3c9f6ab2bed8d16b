//! Reads the tasks of this node's queues for a backup, and adds those of a backup.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use super::queue::is_arriving;
use crate::disk::{Clocks, QueueRows, Restored, Rows};
use crate::mesh::{Time, mix};
use crate::names::groups::GROUP;
use crate::queues::Queues;
use crate::queues::copy::task::{OVERHEAD_BYTES, Order};
use crate::queues::disk::{RETURN_TIME, rows};
use crate::wire::queues::TaskId;

/// How often the same task can be brought back while its earlier ids are remembered.
const MAX_REPEATS: u64 = 1000;

/// The queue and the position of the last task that a page has.
pub(crate) type Cursor = (Bytes, Order);

impl Queues {
    /// Whether each queue here is at its owner, and none is on its way.
    pub(crate) fn is_settled(&self) -> bool {
        let (context, mut queues) = (&self.context, self.owner.queues.iter());
        let are_here = queues.all(|(name, it)| it.copy().store.len() == 0 || context.owns(name));
        are_here && !self.replicas.has_orphans(context)
    }

    /// The number of tasks in the queues of this node.
    pub(crate) fn owned_tasks(&self) -> usize {
        let queues = self.owner.queues.values();
        queues.map(|it| it.copy().store.len()).sum()
    }

    /// Adds the tasks after a cursor to a page, up to these bytes. Returns the next cursor, unless
    /// these were the last.
    pub(crate) fn read_backup(
        &self,
        after: &Cursor,
        mut bytes: usize,
        page: &mut Rows,
        now: Time,
    ) -> Option<Cursor> {
        let times = (page.header.clocks, now);
        let queues = self
            .owner
            .queues
            .range::<Bytes, _>((Included(&after.0), Unbounded));
        for (name, owned) in queues {
            let start = if *name == after.0 { after.1 } else { 0 };
            let store = &owned.copy().store;
            for (id, task) in store.after(start) {
                let row = rows::task_row(store, id, task.order, times);
                let rows = page.queues.entry(name.clone()).or_default();
                rows.tasks.push(((id.origin, id.number), row));
                bytes = bytes.saturating_sub(task.body.len() + OVERHEAD_BYTES);
                if bytes == 0 {
                    return Some((name.clone(), task.order));
                }
            }
        }
        None
    }

    /// Adds the tasks of a backup to a queue, if this node owns it. With `again`, finished tasks
    /// get new ids. Returns the change that includes them.
    pub(crate) fn add_backup(
        &mut self,
        (queue, mut stored): (&Bytes, QueueRows),
        (clocks, again): (Clocks, bool),
        restored: &mut Restored,
        now: Time,
    ) -> Option<u64> {
        self.enter(now);
        let Queues { context, owner, .. } = self;
        let owned = owner.queues.get(queue);
        let is_moving = owned.map_or(is_arriving(context, queue), |it| it.is_awaited(context));
        if !context.owns(queue) || is_moving {
            return None;
        }
        let (copy, mut new) = (owned.map(|it| it.copy()), Vec::new());
        let mut capacity = owner.capacity_of(context, queue);
        let mut open = copy.map_or((0, 0), |it| it.store.open());
        let has_slot = owner.get(queue).is_some() || owner.has_slot(context, queue);
        for ((origin, number), row) in stored.take_tasks() {
            let is_finished = |id| copy.is_some_and(|it| it.finished.contains(id));
            // The new ids are derived, so that a repeated restore finds the tasks present.
            let mut ids = (0..MAX_REPEATS).map(|times| TaskId {
                origin: origin ^ mix(times) ^ mix(0),
                number,
            });
            let id = ids.find(|id| !again || !is_finished(*id));
            let id = id.unwrap_or(TaskId { origin, number });
            let is_dead = row.notes.as_ref().is_some_and(|it| it.dead.is_some());
            let is_refused = !has_slot || !is_dead && capacity.is_full_with(open);
            let count = match copy.is_some_and(|it| it.store.contains(id)) {
                true => &mut restored.tasks.present,
                false if is_finished(id) => &mut restored.tasks.finished,
                false if is_refused => &mut restored.tasks.refused,
                false => {
                    if !is_dead {
                        let cost = row.body.len() + OVERHEAD_BYTES;
                        open = (open.0 + 1, open.1 + cost);
                        capacity.take(cost);
                    }
                    new.push(((id.origin, number), row));
                    &mut restored.tasks.added
                }
            };
            *count += 1;
        }
        if !new.is_empty() {
            if queue.starts_with(GROUP) {
                owner.keeps_groups_until = now + RETURN_TIME;
            }
            owner.append(context, queue, rows::task_pieces(new, clocks));
        }
        let change = owner.queues.get(queue).map(|it| it.last_change());
        self.dispatch_local();
        change
    }
}
