//! Persists a piece of an edge's own state, such as the hub's rules, as the last task of an
//! internal queue without workers.

use bytes::Bytes;
use zmesh_zmtp::frames::{first_frame, last_frame};

use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::RECORD_DELAY;

/// Reads an internal `queue` that persists a piece of the edge's state, such as the hub's rules.
/// Each task is one version of that state. Returns all versions, in the queue's order.
pub(super) fn all(base: &Base, queue: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let tasks = base.queues().outbox(queue, 0);
    tasks.map(|it| first_frame(&it.task.body).to_vec())
}

/// Persists `value`, a piece of the edge's state, as a task of the internal `queue`, and removes
/// the earlier versions. The oldest version stays until the new one is synced, because a full disk
/// could erase the old task without storing the new one.
pub(super) fn store(context: &mut Context<'_>, queue: &Bytes, value: &[u8]) {
    let base = &mut *context.base;
    let body = last_frame(value);
    let mut stored: Vec<_> = base.queues().outbox(queue, 0).map(|it| it.task).collect();
    let is_last = stored.pop_if(|it| it.body == body).is_some();
    let is_synced = is_last
        && base.disk.is_drained(&base.context, &base.patterns)
        && base.disk.failing_since().is_none();
    let queues = &mut base.patterns.queues;
    if !is_last {
        queues.append_to_outbox(queue, body, RECORD_DELAY, context.now);
    }
    let retained = if is_synced { 0 } else { 1 };
    let older = stored.iter().skip(retained).map(|it| it.id);
    queues.end_in_outbox(queue, &Vec::from_iter(older), None, context.now);
}
