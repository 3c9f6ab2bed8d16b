//! Lets a worker reclaim a running task after a reconnect. If a worker has reported progress on a
//! task and then disappears, the task is reserved for it for a while, instead of being redelivered.
//!
//! The owner recognizes the worker by the redelivery mark (the attempt number) in its reports. That
//! mark is replicated, so the worker can also reclaim the task from the next owner.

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

/// Handles the list of the tasks that a worker is running. A task that has lost its worker is
/// assigned to this worker if the listed redelivery mark (the attempt number) matches the earlier
/// reports of progress. `is_relayed` says that a former owner has forwarded the list.
pub(super) fn handle_holding(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    worker_id: WorkerId,
    tasks: &[ReportedTask],
    is_relayed: bool,
) {
    // Assign tasks to an unregistered worker only if this node owns the queue, and the list of
    // tasks comes directly from the worker's node. A former owner would wait in vain for the
    // worker's reports, and a forwarded list can arrive after the worker has gone.
    let is_registered = consumers.pool().get(&worker_id).is_some();
    let assigns = is_registered || !is_relayed && context.owns(copy.name());
    for task in tasks {
        // Remember the worker's redelivery mark even if this copy lacks the task. The task may yet
        // arrive from the former owner, and the mark then shows that this worker is running it.
        consumers.note_mark(&worker_id, *task);
        let state = copy.store().state(task.id);
        if assigns && matches!(state, Some(State::Reserved(..) | State::Given(None, _))) {
            reclaim(context, copy, consumers, *task, worker_id);
        }
    }
}

/// Assigns a task to a worker that has got it over an earlier connection and is still running it.
/// Returns `false` if that is refused, for example because another worker has the task or its
/// `time-limit` is over.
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

/// Assigns a task to a worker that reports progress on it, and restarts the task's timeout.
fn assign(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    consumers: &mut Consumers,
    task: ReportedTask,
    worker_id: WorkerId,
) {
    let id = task.id;
    let store = copy.states();
    store.set(id, State::Given(Some(worker_id), context.awake_time()));
    consumers.reclaim(worker_id, id, Load::of(store, id));
    copy.note_progress(context, id, Some(task.mark));
    marks::reserve(context, copy, id, task.mark);
    restart_time(context, copy, id, worker_id);
}

/// Records progress on a task that a reconnected worker asks for, before the owner has noticed that
/// the worker's former node is lost. The worker's first report of progress may have been lost with
/// that node. Without any report, the task would be redelivered instead of reserved for the worker.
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

/// Whether a task may be assigned to a worker that claims to be running it. The task must have been
/// delivered before, and must not be assigned to another worker or reserved for one.
fn is_free_for(store: &Store, task: ReportedTask, worker_id: WorkerId) -> bool {
    store
        .get(task.id)
        .is_some_and(|stored| match stored.state() {
            State::Given(Some(by), _) => by == worker_id,
            State::Given(None, _) | State::Reserved(..) => {
                store.notes().of(task.id).progress == Some(task.mark)
            }
            State::Ready => stored.attempt.is_any(),
            State::Uncommitted | State::Delayed(_) | State::Later(_) | State::Dead => false,
        })
}

/// The new state for a task whose worker has disappeared: reserved, so that the worker can
/// reconnect and continue. `None` if the worker has reported no progress on the task. `why` is the
/// failure that applies if the worker does not return.
pub(super) fn reservation(
    store: &Store,
    id: TaskId,
    why: FailureKind,
    now: Awake,
) -> Option<State> {
    let is_reported = store.notes().of(id).progress.is_some();
    is_reported.then_some(State::Reserved(now + RECLAIM_TIMEOUT, why))
}
