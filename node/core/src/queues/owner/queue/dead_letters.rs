//! Decides when a queue drops dead letters. A task that becomes a dead letter keeps its room in the
//! queue, so that failing workers cannot erase a backlog. Dead letters are evicted only to make
//! room for new tasks, and only if they exceed the queue's limits for dead letters.

use bytes::Bytes;

use super::replicated::ReplicatedCopy;
use crate::copies::Amount;
use crate::queues::DropReason;
use crate::queues::context::Context;
use crate::queues::copy::Store;
use crate::queues::owner::capacity::Capacity;

/// While a queue has more dead letters than its limit for them, the error text of each new dead
/// letter is cut to this length. That saves memory, because no budget counts these texts.
const SHORT_REASON_BYTES: usize = 128;

/// The error text to store with a new dead letter: `full_reason`, or only its start if the queue
/// has more dead letters than its limit for them.
pub(super) fn reason(context: &Context, store: &Store, full_reason: &Bytes) -> Bytes {
    if store.dead() > context.limits.dead_tasks {
        full_reason.slice(..full_reason.len().min(SHORT_REASON_BYTES))
    } else {
        full_reason.clone()
    }
}

/// How many dead letters must be evicted to make room for the tasks that were just committed.
/// `before` is the count and size of the tasks that were still to be done before that commit. No
/// more room is freed than the new tasks take, even if the queue stays above its limits.
pub(super) fn eviction_count(
    context: &Context,
    store: &Store,
    capacity: &Capacity,
    before: Amount,
) -> usize {
    let limits = &context.limits;
    let open = store.open();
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

    let mut bytes_to_free = bytes.min(open.bytes - before.bytes);
    let mut count = 0;
    for (_, task) in store.dead_tasks() {
        if bytes_to_free == 0 {
            break;
        }
        bytes_to_free = bytes_to_free.saturating_sub(task.cost());
        count += 1;
    }
    count.max(tasks.min(open.items - before.items))
}

/// Removes the `count` oldest dead letters, and records their ids as finished. Without these ids, a
/// merge with an outdated copy would bring the dead letters back, and overfill the queue further.
pub(super) fn evict(context: &mut Context, copy: &mut ReplicatedCopy, count: usize) {
    let oldest = copy.store().dead_tasks().take(count).map(|(id, _)| id);
    let oldest = Vec::from_iter(oldest);
    context.note_drop(copy.name(), DropReason::NoRoom, oldest.len());
    copy.finish(context, oldest);
}

/// Drops all dead letters from this copy.
pub(super) fn clear(context: &mut Context, copy: &mut ReplicatedCopy) {
    let all: Vec<_> = copy.store().dead_tasks().map(|(id, _)| id).collect();
    context.note_drop(copy.name(), DropReason::NoRoom, all.len());
    copy.forget(context, &all);
}
