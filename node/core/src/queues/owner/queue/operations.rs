//! How an operator pauses a queue, and lists, removes or retries its tasks.

use std::cmp::Reverse;

use super::OwnedQueue;
use super::replicated::ReplicatedCopy;
use crate::copies::Amount;
use crate::mesh::{Awake, Time};
use crate::queues::context::Context;
use crate::queues::copy::{State, Store, Task};
use crate::queues::timers::COMMAND_REPEATED_WITHIN;
use crate::queues::{Operated, Operation, RunningTask, WaitingTask};
use crate::wire::queues::{Attempts, Change, Note, Piece, TaskId};

/// The most tasks that one call of a purge or a deletion removes from a queue, so that the call
/// blocks the node's other work only briefly.
const MAX_REMOVED: Amount = Amount {
    items: 20_000,
    bytes: 32 << 20,
};

/// The tasks for one step of a command.
#[derive(Default)]
struct Selection {
    ids: Vec<TaskId>,
    has_more: bool,
}

impl Selection {
    /// The first of `tasks`, until they reach the number or the bytes of `limit`.
    fn of<'a>(tasks: impl Iterator<Item = (TaskId, &'a Task)>, limit: Amount) -> Self {
        let mut selection = Self::default();
        let mut bytes = 0;
        for (id, task) in tasks {
            if selection.ids.len() >= limit.items || bytes >= limit.bytes {
                selection.has_more = true;
                break;
            }
            selection.ids.push(id);
            bytes += task.cost();
        }
        selection
    }
}

impl OwnedQueue {
    /// Applies an operator's command to the queue. The result is partial if more tasks match than
    /// one call handles, or if this copy may be incomplete.
    pub(in crate::queues::owner) fn operate(
        &mut self,
        context: &mut Context,
        operation: Operation,
    ) -> Operated {
        let Selection { ids, has_more } = select(self.store(), operation);
        let count = ids.len();
        let exists = !self.activity.is_dormant();
        match operation {
            Operation::Retry(id) if awaits_retry(self.store(), id) => {
                self.end_delays(context, &ids);
            }
            Operation::Retry(_) => self.revive(context, &ids),
            _ => self.remove(context, ids),
        }

        match operation {
            Operation::Pause(wall) if exists => self.set_paused(context, true, wall),
            Operation::Resume(wall) if exists => self.set_paused(context, false, wall),
            Operation::Delete if self.is_paused() && !has_more => {
                self.set_paused(context, false, Time::ZERO)
            }
            _ => {}
        }

        let (is_complete, change) = match operation {
            // A former owner answers for the tasks that it has not sent. Later changes do not
            // count, because each piece of a move is one, and a slow link would never catch up.
            Operation::Pause(_) | Operation::Resume(_) | Operation::Purge => {
                let change = self.copy.last_command().max(self.feeds().last_inherited());
                (self.is_settled(context), change)
            }
            _ => (self.is_whole(context), self.feeds().last_change()),
        };
        Operated {
            tasks: count,
            exists,
            is_partial: has_more || !is_complete,
            owner: Some(context.me),
            change: change.0,
        }
    }

    /// Applies an operation at a node that hands the queue off. It removes only the tasks that it
    /// has not sent, because the others may have failed or be running at the next owner.
    pub(in crate::queues::owner) fn operate_on_leftovers(
        &mut self,
        context: &mut Context,
        operation: Operation,
    ) -> Operated {
        let Selection { ids, has_more } = if self.handoff.knows_unsent() {
            select_removed(self.handoff.unsent(self.store()), operation)
        } else {
            Selection::default()
        };
        let tasks = ids.len();
        self.remove(context, ids);

        let is_partial = match operation {
            Operation::Pause(_) | Operation::Resume(_) => false,
            Operation::Purge if self.handoff.knows_unsent() => {
                has_more || self.handoff.has_unacked_open()
            }
            _ => self.store().len() > 0,
        };
        Operated {
            tasks,
            is_partial,
            change: self.copy.last_command().0,
            ..Operated::default()
        }
    }

    /// Gives these dead letters to workers again.
    pub(in crate::queues::owner) fn revive(&mut self, context: &mut Context, dead: &[TaskId]) {
        if !dead.is_empty() {
            // Restart the timer after which a group without subscribers drops its messages, so that
            // the revived messages are not dropped at once.
            self.activity.attend(context.awake_time());
        }
        revive(context, &mut self.copy, dead);
        self.give(context);
    }

    /// Makes these failed tasks due now. They keep the attempts that they have left.
    pub(in crate::queues::owner) fn end_delays(&mut self, context: &mut Context, ids: &[TaskId]) {
        for id in ids {
            self.copy.note_delay(context, *id, None);
            self.copy.states().set(*id, State::Ready);
            self.copy.states().note_due(*id, context.now);
        }
        self.give(context);
    }

    /// Removes these tasks for an operator.
    pub(in crate::queues::owner) fn remove(&mut self, context: &mut Context, ids: Vec<TaskId>) {
        self.counts.purged += ids.len() as u64;
        self.copy.remove_for_good(context, ids);
    }

    fn set_paused(&mut self, context: &mut Context, pauses: bool, wall: Time) {
        // An operator repeats a command until it is confirmed. A repeat must not restart it.
        let is_recent = |at: Time| context.now < at + COMMAND_REPEATED_WITHIN;
        if pauses == self.is_paused() && self.switched_at.is_some_and(is_recent) {
            return;
        }
        self.switched_at = Some(context.now);
        self.copy.switch(context, pauses, wall);
        self.give(context);
    }
}

/// The tasks that an operator's `operation` removes or retries, up to [`MAX_REMOVED`].
fn select(store: &Store, operation: Operation) -> Selection {
    let is_dead = |id| store.state(id) == Some(State::Dead);
    let one = match operation {
        Operation::Discard(id) => is_dead(id).then_some(id),
        Operation::Retry(id) => (is_dead(id) || awaits_retry(store, id)).then_some(id),
        _ => return select_removed(store.iter(), operation),
    };
    Selection {
        ids: Vec::from_iter(one),
        has_more: false,
    }
}

/// Whether a task has failed, and waits for its next attempt. A delay that its pusher has asked for
/// does not count.
pub(in crate::queues::owner) fn awaits_retry(store: &Store, id: TaskId) -> bool {
    store.get(id).is_some_and(|task| match task.state() {
        State::Later(_) => true,
        State::Delayed(_) => task.attempt.failures() > 0 || store.notes().of(id).free_mark > 0,
        _ => false,
    })
}

/// Those of `tasks` that a purge or a deletion removes, up to [`MAX_REMOVED`].
fn select_removed<'a>(
    tasks: impl Iterator<Item = (TaskId, &'a Task)>,
    operation: Operation,
) -> Selection {
    let is_selected: fn(State) -> bool = match operation {
        Operation::Purge => is_waiting,
        Operation::Delete => |state| state != State::Uncommitted,
        _ => return Selection::default(),
    };
    Selection::of(
        tasks.filter(|(_, task)| is_selected(task.state())),
        MAX_REMOVED,
    )
}

/// Makes these dead letters ready again.
fn revive(context: &mut Context, copy: &mut ReplicatedCopy, dead: &[TaskId]) {
    let mut changed = Vec::new();
    for id in dead {
        copy.note_delay(context, *id, None);
        let id = *id;
        let attempt = Attempts::new(1);
        let dead = false;
        copy.change(context, Change::Attempt { id, attempt, dead });
        copy.states().note_due(id, context.now);
        let notes = copy.store().notes().of(id);
        changed.push((id, Note::Retries(notes.retries.saturating_add(1))));
        if notes.free_mark > 0 {
            changed.push((id, Note::FreeMark(0)));
        }
    }
    if !changed.is_empty() {
        copy.change(context, Change::Merge(Piece::of_notes(changed)));
    }
}

/// Describes up to `max` tasks that workers are running, the longest running first.
pub(in crate::queues::owner) fn running_tasks(
    store: &Store,
    max: usize,
    now: Time,
    awake: Awake,
) -> Vec<RunningTask> {
    let describe = |id| {
        let task = store.get(id)?;
        let given_for = task.given_at().map(|at| awake.since(at));
        let running_for = store.notes().of(id).running_for(now);
        Some(RunningTask {
            id,
            attempts: task.attempt.failures(),
            reason: task.reason(),
            worker: match task.state() {
                State::Given(by, _) => by,
                _ => None,
            },
            age: given_for.max(running_for).unwrap_or_default(),
            reports_progress: running_for.is_some(),
            body: task.body.clone(),
        })
    };

    let mut tasks: Vec<_> = store.in_flight().filter_map(describe).collect();
    tasks.sort_unstable_by_key(|it| (Reverse(it.age), it.id));
    tasks.truncate(max);
    tasks
}

/// Describes those of `tasks` that wait for a worker or for the end of a delay.
pub(in crate::queues::owner) fn waiting_tasks<'a>(
    tasks: impl Iterator<Item = (TaskId, &'a Task)>,
    now: Time,
) -> impl Iterator<Item = WaitingTask> {
    let tasks = tasks.filter(|(_, task)| is_waiting(task.state()));
    tasks.map(move |(id, task)| WaitingTask {
        id,
        attempts: task.attempt.failures(),
        reason: task.reason(),
        delay: match task.state() {
            State::Later(at) | State::Delayed(at) => at.saturating_sub(now),
            _ => Time::ZERO,
        },
        age: task.age(now),
        body: task.body.clone(),
    })
}

pub(super) fn is_waiting(state: State) -> bool {
    matches!(state, State::Ready | State::Later(_) | State::Delayed(_))
}
