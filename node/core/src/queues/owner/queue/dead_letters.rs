//! When a queue drops dead letters. A task that dies keeps its room, so that a long outage erases
//! no backlog. Only new tasks evict, and only the dead letters beyond their allowance.

use bytes::Bytes;

use super::replicated::ReplicatedCopy;
use crate::copies::Amount;
use crate::queues::DropReason;
use crate::queues::context::Context;
use crate::queues::copy::Store;
use crate::queues::owner::capacity::Capacity;

/// When a queue has more dead letters than its limits set aside for them, the failure reasons of
/// further ones are cut to this length. The memory budget does not count reasons.
const SHORT_REASON_BYTES: usize = 128;

/// The part of its reason that a new dead letter keeps.
pub(super) fn reason(context: &Context, store: &Store, whole: &Bytes) -> Bytes {
    match store.dead() > context.limits.dead_tasks {
        true => whole.slice(..whole.len().min(SHORT_REASON_BYTES)),
        false => whole.clone(),
    }
}

/// How many dead letters must be evicted for the tasks that were just committed. `before` is the
/// amount of open tasks before that commit. New tasks evict only for their own size, even if the
/// queue exceeds its limits.
pub(super) fn displaced(
    context: &Context,
    store: &Store,
    capacity: &Capacity,
    before: Amount,
) -> usize {
    let (limits, open) = (&context.limits, store.open());
    let excess = |dead: usize, allowance: usize, limit: usize, open: usize| {
        let free = limit.saturating_sub(open);
        dead.saturating_sub(allowance).saturating_sub(free)
    };
    let tasks = excess(store.dead(), limits.dead_tasks, capacity.tasks, open.items);
    let bytes = excess(
        store.dead_bytes(),
        limits.dead_bytes,
        capacity.bytes,
        open.bytes,
    );
    let mut bytes = bytes.min(open.bytes - before.bytes);
    let for_bytes = store.dead_tasks().take_while(|(_, task)| {
        let left = bytes.saturating_sub(task.cost());
        std::mem::replace(&mut bytes, left) > 0
    });
    for_bytes.count().max(tasks.min(open.items - before.items))
}

/// Finishes this many of the oldest dead letters. If they were only forgotten, each outdated copy
/// would bring them back, and take the queue further beyond its limits.
pub(super) fn evict(context: &mut Context, copy: &mut ReplicatedCopy, count: usize) {
    let oldest = copy.store().dead_tasks().take(count).map(|it| it.0);
    let oldest = Vec::from_iter(oldest);
    context.note_drop(copy.name(), DropReason::NoRoom, oldest.len());
    copy.finish(context, oldest);
}

/// Drops all dead letters from this copy.
pub(super) fn clear(context: &mut Context, copy: &mut ReplicatedCopy) {
    let all = Vec::from_iter(copy.store().dead_tasks().map(|it| it.0));
    context.note_drop(copy.name(), DropReason::NoRoom, all.len());
    copy.forget(context, &all);
}
