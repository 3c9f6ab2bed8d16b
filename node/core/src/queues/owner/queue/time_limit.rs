//! Enforces a queue's `time-limit`: the longest time that a worker may run a task, counted from its
//! first report of progress.

use super::replicated::ReplicatedCopy;
use crate::mesh::WorkerId;
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::wire::queues::{Attempts, Job, Message, Note, ReportedTask, TaskId};

/// The jobs that have exceeded the `time-limit` of their queue, and their workers.
pub(super) fn overdue_jobs(
    context: &Context,
    copy: &ReplicatedCopy,
) -> Vec<(ReportedTask, WorkerId)> {
    let limit = context.rule(copy.name()).jobs.time_limit;
    let Some(limit) = limit.filter(|_| context.owns(copy.name())) else {
        return Vec::new();
    };
    let job = |id| {
        let notes = copy.store().notes().of(id);
        let mark = notes.progress?;
        if notes.running_for(context.now)? < limit {
            return None;
        }
        match copy.store().state(id)? {
            State::Given(by, _) => Some((ReportedTask { id, mark }, by?)),
            _ => None,
        }
    };
    copy.store().in_flight().filter_map(job).collect()
}

/// Ends an attempt that has exceeded the `time-limit`, and tells the worker `by`. The worker's
/// later reports of progress on this attempt are refused.
pub(super) fn expire(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    task: ReportedTask,
    by: WorkerId,
) {
    // Record that the task's attempts up to this redelivery mark (attempt number) have expired, so
    // that their reports are refused. Exempt the highest possible mark, because all later attempts
    // share it.
    let next = task.mark.saturating_add(1).min(Attempts::MAX_FAILURES);
    copy.note(context, task.id, Note::ExpiredBelow(next));
    abandon(context, copy, task.id);
    notify(context, task, by);
}

/// Forgets that a worker reports progress on task `id`, so that the task can be redelivered.
/// Remembers when the attempt's `time-limit` ends, because the limit still applies if that worker
/// returns.
pub(super) fn abandon(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId) {
    let notes = copy.store().notes().of(id);
    let now = context.now;
    let limit = context.rule(copy.name()).jobs.time_limit;
    if let Some(limit) = limit
        && let Some(mark) = notes.progress
    {
        let left = limit.saturating_sub(notes.running_for(now).unwrap_or_default());
        let task = ReportedTask { id, mark };
        context.abandoned.add(task, copy.name().clone(), now + left);
    }
    copy.note_progress(context, id, None);
}

/// Returns whether the reported attempt at a task has been ended by the `time-limit`. If so, tells
/// the worker `by`.
pub(super) fn refuse(
    context: &mut Context,
    store: &Store,
    task: ReportedTask,
    by: WorkerId,
) -> bool {
    let has_expired = store.notes().of(task.id).has_expired(task.mark);
    if has_expired {
        notify(context, task, by);
    }
    has_expired
}

fn notify(context: &mut Context, task: ReportedTask, (node, worker): WorkerId) {
    context.send(node, Message::Job(Job::Expired { worker, task }));
}
