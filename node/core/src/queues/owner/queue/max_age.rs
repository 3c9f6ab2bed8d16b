//! Drops the waiting tasks that are older than the `max-age` of their queue.

use super::operations::is_waiting;
use super::replicated::ReplicatedCopy;
use crate::mesh::Time;
use crate::queues::DropReason;
use crate::queues::context::Context;
use crate::queues::copy::{Order, Task};
use crate::queues::timers::MAX_AGE_SWEEP_EVERY;
use crate::wire::queues::{BATCH_IDS, TaskId};

const SWEPT_TASKS: usize = 4096;

/// Searches a whole queue, part by part, for tasks beyond `max-age`. Looking at the front is not
/// enough, because delays and merges leave old tasks behind younger tasks.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    after: Order,
    due_at: Time,
    is_behind: bool,
}

impl Sweep {
    /// Whether the last call of [`Self::check`] has dropped as many tasks as it may, so that more
    /// tasks older than `max-age` may be at the front of the queue.
    pub(super) fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Drops the waiting tasks at the front of the queue that are older than `max-age`. At
    /// intervals, it also scans one more section of the queue for such tasks.
    pub(super) fn check(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        self.is_behind = false;
        let Some(max) = context.max_age(copy.name()) else {
            return;
        };

        let now = context.now;
        let is_old = |(_, task): &(TaskId, &Task)| is_waiting(task.state()) && task.age(now) >= max;
        let front: Vec<_> = copy
            .store()
            .fresh()
            .take_while(is_old)
            .take(BATCH_IDS)
            .map(|(id, _)| id)
            .collect();
        self.is_behind = front.len() == BATCH_IDS;
        drop_tasks(context, copy, front);

        if now >= self.due_at {
            let section: Vec<_> = copy.store().after(self.after).take(SWEPT_TASKS).collect();
            self.after = section
                .get(SWEPT_TASKS - 1)
                .map_or(Order::START, |(_, task)| task.order);
            self.due_at = now + MAX_AGE_SWEEP_EVERY;
            let old = section
                .into_iter()
                .filter(is_old)
                .map(|(id, _)| id)
                .collect();
            drop_tasks(context, copy, old);
        }
    }
}

/// Drops these tasks because they are older than `max-age`: counts the drop, and records their ids
/// as finished.
pub(super) fn drop_tasks(context: &mut Context, copy: &mut ReplicatedCopy, tasks: Vec<TaskId>) {
    context.note_drop(copy.name(), DropReason::TooOld, tasks.len());
    copy.finish(context, tasks);
}
