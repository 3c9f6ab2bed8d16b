//! Tasks whose worker reports progress. If the worker is lost, such a task is reserved for it,
//! because the worker may only have lost its connection.
//!
//! The worker's redelivery mark is in the replicated notes of the task, so the worker can also
//! reclaim the task from the next owner.

use super::consumers::Consumers;
use super::replicated::ReplicatedCopy;
use super::worker_pool::Load;
use super::{marks, time_limit};
use crate::mesh::{Awake, Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::queues::timers::{MIN_PROGRESS_TIMEOUT, RECLAIM_TIMEOUT};
use crate::wire::queues::{FailureKind, ReportedTask, TaskId};

/// Restarts the timeouts of the tasks on which a worker has `reported` progress, and of the tasks
/// that are `waiting` behind them at that worker.
pub(super) fn handle_working(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    worker_id: WorkerId,
    reported: &[ReportedTask],
    waiting: &[TaskId],
) {
    consumers.note_on_time(&worker_id);
    for task in reported {
        let store = copy.store();
        if time_limit::refuse(context, store, *task, worker_id) {
            continue;
        }
        let is_inherited = matches!(store.state(task.id), Some(State::Given(None, _)));
        let is_first = is_inherited && store.notes().of(task.id).progress.is_none();
        consumers.note_mark(&worker_id, *task);
        if is_first || is_free_for(copy.store(), *task, worker_id) {
            assign(context, copy, consumers, *task, worker_id);
        }
    }
    for id in waiting {
        let state = copy.store().state(*id);
        if matches!(state, Some(State::Given(Some(by), _)) if by == worker_id) {
            restart_time(context, copy, *id, worker_id);
        }
    }
}

/// A worker's node lists the worker's tasks with their redelivery marks. The worker gets back each
/// task that is reserved for that mark.
pub(super) fn handle_holding(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    worker_id: WorkerId,
    tasks: &[ReportedTask],
    is_relayed: bool,
) {
    // Assign tasks to an unregistered worker only if this node owns the queue and the list comes
    // directly from the worker's node. A former owner must not wait for the worker, and a relayed
    // list can arrive after the worker has gone.
    let is_registered = consumers.pool().get(&worker_id).is_some();
    let assigns = is_registered || !is_relayed && context.owns(copy.name());
    for task in tasks {
        // Note the redelivery mark even for an unknown task, which may still be on its way from the
        // former owner.
        consumers.note_mark(&worker_id, *task);
        let state = copy.store().state(task.id);
        if assigns && matches!(state, Some(State::Reserved(..) | State::Given(None, _))) {
            reclaim(context, copy, consumers, *task, worker_id);
        }
    }
}

/// A worker reclaims a task that it has received over another connection. Returns whether it gets
/// the task.
pub(super) fn reclaim(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    task: ReportedTask,
    worker_id: WorkerId,
) -> bool {
    let is_free = !time_limit::refuse(context, copy.store(), task, worker_id)
        && is_free_for(copy.store(), task, worker_id);
    if is_free {
        assign(context, copy, consumers, task, worker_id);
    }
    is_free
}

/// Assigns a task to a worker that reports progress on it, and restarts the task's time.
fn assign(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    task: ReportedTask,
    worker_id: WorkerId,
) {
    let (id, store) = (task.id, copy.states());
    store.set(id, State::Given(Some(worker_id), context.awake_time()));
    consumers.reclaim(worker_id, id, Load::of(store, id));
    copy.note_progress(context, id, Some(task.mark));
    marks::reserve(context, copy, id, task.mark);
    restart_time(context, copy, id, worker_id);
}

/// Handles a worker that asks for its task back before the owner has noticed the loss of the
/// worker's former node. This counts as the first report of progress, in case that report was lost,
/// too. So the task is reserved for the worker once an owner notices the loss.
pub(super) fn note_early_reclaim(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    task: ReportedTask,
) {
    let store = copy.store();
    let is_open = matches!(store.state(task.id), Some(State::Given(..) | State::Ready));
    if is_open && store.notes().of(task.id).is_first_report(task.mark) {
        copy.note_progress(context, task.id, Some(task.mark));
    }
}

fn restart_time(context: &Context, copy: &mut ReplicatedCopy, id: TaskId, worker_id: WorkerId) {
    let extra = match copy.store().notes().of(id).progress {
        Some(_) => MIN_PROGRESS_TIMEOUT.saturating_sub(context.rule(copy.name()).time),
        None => Time::ZERO,
    };
    let state = State::Given(Some(worker_id), context.awake_time() + extra);
    copy.states().set(id, state);
}

/// Whether a task was delivered, and no other worker has it or may reclaim it.
fn is_free_for(store: &Store, task: ReportedTask, worker_id: WorkerId) -> bool {
    store.get(task.id).is_some_and(|it| match it.state() {
        State::Given(Some(by), _) => by == worker_id,
        State::Given(None, _) | State::Reserved(..) => {
            store.notes().of(task.id).progress == Some(task.mark)
        }
        State::Ready => it.attempt.is_any(),
        State::Uncommitted | State::Delayed(_) | State::Later(_) | State::Dead => false,
    })
}

/// The state that reserves a task for its lost worker, or `None` if the worker has reported no
/// progress.
pub(super) fn reservation(
    store: &Store,
    id: TaskId,
    why: FailureKind,
    now: Awake,
) -> Option<State> {
    let is_reported = store.notes().of(id).progress.is_some();
    is_reported.then_some(State::Reserved(now + RECLAIM_TIMEOUT, why))
}
