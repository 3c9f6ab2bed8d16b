//! Retries or discards many tasks of a queue for an operator, one bounded step at a time.

use bytes::Bytes;

use super::QueueOwner;
use super::queue::{OwnedQueue, awaits_retry};
use crate::queues::context::Context;
use crate::queues::copy::{Order, State, Store, Task};
use crate::queues::{Bulk, BulkAction, BulkStep, DropReason};
use crate::wire::queues::TaskId;

/// The most tasks that one step looks at, whether or not it changes them.
const MAX_EXAMINED: usize = 5 * BulkStep::MAX_TASKS;

impl QueueOwner {
    /// Applies `bulk` to the next tasks behind the position `after`.
    pub(in crate::queues) fn bulk_step(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        bulk: &Bulk,
        after: Order,
    ) -> BulkStep {
        // Any copy can revive its dead letters, because a merge keeps the revived task.
        let needs_owner = bulk.action != BulkAction::RetryDead;
        if needs_owner && is_moving(context, queue, self.queues.get(queue)) {
            let next = Some(after.key());
            return BulkStep { tasks: 0, next };
        }
        let Some(owned) = self.queues.get_mut(queue) else {
            return BulkStep::default();
        };

        let (ids, next) = select(owned.store(), bulk, after, context.limits.retry_bytes());
        let tasks = ids.len();
        match bulk.action {
            BulkAction::RetryDead => owned.revive(context, &ids),
            BulkAction::DiscardDead => owned.remove(context, ids),
            BulkAction::RetryFailed => owned.end_delays(context, &ids),
        }
        if bulk.action != BulkAction::RetryFailed {
            context.drops.acknowledge(queue, &[DropReason::NoRoom]);
        }
        let next = next.map(Order::key);
        BulkStep { tasks, next }
    }
}

/// Whether this node has yet to send or to receive tasks of the queue.
fn is_moving(context: &Context, queue: &Bytes, owned: Option<&OwnedQueue>) -> bool {
    match (context.owns(queue), owned) {
        (true, Some(owned)) => !owned.is_whole(context),
        (true, None) => context.awaits_tasks(queue),
        (false, owned) => owned.is_some_and(|it| it.store().len() > 0 && !it.has_handed_off()),
    }
}

/// Selects the tasks of one step. Also returns the position where the next step starts, or `None`
/// at the end of the queue.
fn select(
    store: &Store,
    bulk: &Bulk,
    mut after: Order,
    max_bytes: usize,
) -> (Vec<TaskId>, Option<Order>) {
    let is_selected = |id, task: &Task| match bulk.action {
        BulkAction::RetryDead | BulkAction::DiscardDead => task.state() == State::Dead,
        BulkAction::RetryFailed => awaits_retry(store, id),
    };
    let mut ids = Vec::new();
    let mut bytes = 0;
    for (examined, (id, task)) in store.after(after).enumerate() {
        if examined == MAX_EXAMINED || ids.len() == BulkStep::MAX_TASKS || bytes >= max_bytes {
            return (ids, Some(after));
        }
        if is_selected(id, task) && has_reason(task, &bulk.reason) {
            ids.push(id);
            bytes += task.cost();
        }
        after = task.order;
    }

    (ids, None)
}

/// Whether the reason of a task's last failure contains this text.
pub(super) fn has_reason(task: &Task, text: &str) -> bool {
    text.is_empty() || String::from_utf8_lossy(&task.reason()).contains(text)
}
