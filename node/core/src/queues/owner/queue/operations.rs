//! The tasks that an operator lists, removes or retries.

use super::replicated::ReplicatedCopy;
use crate::mesh::Time;
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::queues::{Operation, WaitingTask};
use crate::wire::queues::{Change, Note, TaskId, failures};

/// How many tasks one call removes, so that it delays messages only for a moment.
pub(super) const MAX_REMOVED: usize = 50_000;

/// The tasks that an operation changes now.
pub(super) fn select(store: &Store, operation: Operation) -> Vec<TaskId> {
    let those = |is_meant: fn(State) -> bool| -> Vec<TaskId> {
        let tasks = store.iter().filter(|(_, task)| is_meant(task.state()));
        tasks.map(|(id, _)| id).take(MAX_REMOVED).collect()
    };
    match operation {
        Operation::Purge => those(is_waiting),
        Operation::Delete => those(|state| state != State::Uncommitted),
        Operation::Discard(id) | Operation::Retry(id) => {
            Vec::from_iter((store.state(id) == Some(State::Dead)).then_some(id))
        }
    }
}

/// Makes these dead letters ready again.
pub(super) fn revive(context: &mut Context, copy: &mut ReplicatedCopy, dead: &[TaskId]) {
    for id in dead {
        let (id, attempt, dead) = (*id, 1, false);
        copy.change(context, Change::Attempt { id, attempt, dead });
        let notes = copy.store().notes().of(id);
        copy.note(context, id, Note::Retries(notes.retries.saturating_add(1)));
        if notes.free_mark > 0 {
            copy.note(context, id, Note::FreeMark(0));
        }
    }
}

/// The tasks that wait, in order.
pub(in crate::queues::owner) fn waiting(
    store: &Store,
    now: Time,
) -> impl Iterator<Item = WaitingTask> {
    let tasks = store.iter().filter(|it| is_waiting(it.1.state()));
    tasks.map(move |(id, task)| WaitingTask {
        id,
        attempts: failures(task.attempt),
        delay: match task.state() {
            State::Later(at) | State::Delayed(at) => at.saturating_sub(now),
            _ => Time::ZERO,
        },
        body: task.body.clone(),
    })
}

fn is_waiting(state: State) -> bool {
    matches!(state, State::Ready | State::Later(_) | State::Delayed(_))
}
