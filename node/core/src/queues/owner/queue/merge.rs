//! The merge of another copy into the owner's: after a hand-off, after the death of an owner, and
//! when two owners meet again. It unites the tasks and the finished ids, and drops finished tasks.

use std::collections::{BTreeSet, HashMap};

use super::OwnedQueue;
use super::worker_pool::WorkerPool;
use crate::mesh::WorkerId;
use crate::queues::context::Context;
use crate::queues::copy::QueueCopy;
use crate::queues::copy::task::{State, Task};
use crate::wire::queues::{
    AGAIN, BATCH_IDS, Carried, Change, Entry, FailureKind, FinishedIds, Note, Piece, Standing,
    TaskId, failures, merge,
};

impl OwnedQueue {
    /// Merges a piece of another copy. Its tasks come before those that were pushed here. Workers
    /// can get them at once, because the sender keeps them until the replica has them.
    pub(in crate::queues) fn merge(&mut self, context: &mut Context, mut piece: Piece) {
        let mut keys: BTreeSet<u128> = piece.message_ids.iter().map(|it| it.key).collect();
        if !piece.finished.is_empty() {
            self.merge_finished(context, std::mem::take(&mut piece.finished));
            keys.extend(keys_of(
                &self.copy,
                self.copy.store.iter().map(|(id, _)| id),
            ));
        }
        let mut arrived: Vec<Carried> = Vec::new();
        let (retries, mut revived) = (retries_of(&piece), BTreeSet::new());
        for entry in std::mem::take(&mut piece.tasks) {
            let id = entry.task.id;
            if self.copy.finished.contains(id) {
                piece.finished.extend(rest_of(&self.copy, &entry));
                continue;
            }
            let mut task = entry.task.clone();
            if self.copy.store.contains(id) {
                let retries = retries.get(&id).copied().unwrap_or(0);
                revived.extend(
                    self.follow_retries(context, &mut task, retries)
                        .then_some(id),
                );
            } else {
                piece.tasks.push(entry);
            }
            arrived.push(task);
        }
        // This copy knows more about the tasks that it has, but not which marks the other has used.
        let store = &self.copy.store;
        piece.notes.retain(|(id, note)| match note {
            Note::FreeMark(mark) => *mark > store.notes().of(*id).free_mark,
            _ => !store.contains(*id) || revived.contains(id),
        });
        // Even an empty change is sent. Its ack shows that the replica still exists.
        self.change(context, Change::Merge(piece));
        let holders = holders(&self.workers, &self.copy, &arrived);
        for task in &arrived {
            self.take_over(context, task, holders.get(&task.id).copied());
        }
        keys.extend(keys_of(&self.copy, arrived.iter().map(|it| it.id)));
        self.deduplicate(context, keys);
        // A group's members may not have registered here yet.
        self.attended_at = context.now;
    }

    /// Adds tasks of a backup that this copy lacks, behind those that it has.
    pub(in crate::queues) fn append(&mut self, context: &mut Context, piece: Piece) {
        let tasks = Vec::from_iter(piece.tasks.iter().map(|it| it.task.id));
        self.change(context, Change::Merge(piece));
        for id in tasks {
            if self.copy.store.state(id) == Some(State::Uncommitted) {
                self.copy.store.set(id, State::Ready);
            }
        }
        self.attended_at = context.now;
    }

    fn merge_finished(&mut self, context: &mut Context, finished: Vec<FinishedIds>) {
        self.change(context, Change::Merge(Piece::of_finished(finished)));
        let tasks = self.copy.store.iter().map(|(id, _)| id);
        let done = tasks.filter(|id| self.copy.finished.contains(*id));
        self.finish(context, done.collect());
    }

    /// Resets the attempts of a task in the copy that has missed its retry. Returns whether this
    /// ends a dead letter here, which then counts as a new task.
    fn follow_retries(&mut self, context: &mut Context, theirs: &mut Carried, retries: u8) -> bool {
        let (id, own) = (theirs.id, self.copy.store.notes().of(theirs.id).retries);
        if retries < own {
            (theirs.attempt, theirs.standing) = (0, Standing::Ready);
        }
        let is_revived = retries > own && self.copy.store.state(id) == Some(State::Dead);
        if retries > own {
            let (attempt, dead) = (0, false);
            self.change(context, Change::Attempt { id, attempt, dead });
            self.note(context, id, Note::Retries(retries));
        }
        if is_revived {
            self.copy.store.set(id, State::Uncommitted);
        }
        is_revived
    }

    /// Combines the state of a task with that in another copy.
    fn take_over(&mut self, context: &mut Context, theirs: &Carried, holder: Option<WorkerId>) {
        let id = theirs.id;
        let Some(task) = self.copy.store.get(id) else {
            return;
        };
        let (state, attempt) = (task.state(), task.attempt);
        let failed = self.failed_early.remove(&id);
        let has_failed = failed.is_some();
        if state == State::Uncommitted && failed == Some(self.copy.store.notes().of(id).progress) {
            self.note_progress(context, id, None);
        }
        let reserved = self.reservation(id, FailureKind::Unlucky, context.now);
        let next = match (state, theirs.standing) {
            // With a failure, it may be a dead letter that was put back into the queue.
            (State::Uncommitted | State::Ready, Standing::Dead) if failures(attempt) == 0 => {
                State::Dead
            }
            (State::Uncommitted, _) if holder.is_some() => State::Given(holder, context.now),
            (State::Uncommitted, Standing::Given) if !has_failed => {
                reserved.unwrap_or(State::Given(None, context.now))
            }
            (State::Uncommitted, _) => reserved.unwrap_or(State::Ready),
            (state, _) => state,
        };
        let is_continued = state == State::Uncommitted && next != State::Ready;
        let is_again = theirs.standing == Standing::Given && !is_continued;
        let merged = merge(attempt, theirs.attempt) | if is_again { AGAIN } else { 0 };
        if merged != attempt || next == State::Dead && state != State::Dead {
            let (attempt, dead) = (merged, next == State::Dead);
            self.change(context, Change::Attempt { id, attempt, dead });
        }
        self.copy.store.set(id, next);
        self.copy.store.move_forward(id);
    }

    /// These tasks are done, and so are the others with their message ids.
    pub(super) fn finish(&mut self, context: &mut Context, mut tasks: Vec<TaskId>) {
        let ids = &self.copy.deduplication;
        if !ids.is_empty() {
            let keys = keys_of(&self.copy, tasks.iter().copied());
            let same: Vec<TaskId> = keys.flat_map(|key| ids.tasks(key)).copied().collect();
            tasks.extend(same);
            tasks.sort_unstable();
            tasks.dedup();
        }
        for tasks in tasks.chunks(BATCH_IDS) {
            self.change(context, Change::Done(tasks.to_vec()));
        }
    }

    /// Removes tasks from this copy. They are not finished: another copy may still have them.
    pub(in crate::queues) fn forget(&mut self, context: &mut Context, tasks: &[TaskId]) {
        for tasks in tasks.chunks(BATCH_IDS) {
            self.change(context, Change::Gone(tasks.to_vec()));
        }
    }

    /// Leaves one task of each of these message ids, or none if one of them is done.
    fn deduplicate(&mut self, context: &mut Context, keys: BTreeSet<u128>) {
        let (mut done, mut duplicates) = (Vec::new(), Vec::new());
        for key in keys {
            let copy = &mut self.copy;
            let all = copy.deduplication.tasks(key);
            let here = all
                .iter()
                .filter_map(|id| Some((*id, copy.store.get(*id)?)));
            let mut here: Vec<(TaskId, &Task)> = here.collect();
            if all.iter().any(|id| copy.finished.contains(*id)) {
                done.extend(here.iter().map(|(id, _)| *id));
            } else if here.len() > 1 {
                here.sort_by_key(|(_, task)| (precedence(task.state()), task.order));
                let is_marked = here[1..].iter().any(|(_, task)| task.may_be_delivered());
                let (stays, attempt) = (here[0].0, here[0].1.attempt);
                duplicates.extend(here[1..].iter().map(|(id, _)| *id));
                if is_marked {
                    copy.store.set_attempt(stays, attempt | AGAIN);
                }
            }
        }
        self.finish(context, done);
        self.forget(context, &duplicates);
    }
}

/// The other numbers that a finished task stands for, if it was done before it arrived here.
fn rest_of(copy: &QueueCopy, entry: &Entry) -> Option<FinishedIds> {
    let (TaskId { origin, number }, first) = (entry.task.id, entry.first());
    let is_known = copy.finished.contains(TaskId {
        origin,
        number: first,
    });
    (!is_known).then(|| FinishedIds {
        origin,
        age_ms: 0,
        ranges: vec![(first, number)],
    })
}

fn keys_of(copy: &QueueCopy, tasks: impl Iterator<Item = TaskId>) -> impl Iterator<Item = u128> {
    tasks.filter_map(|id| copy.deduplication.key_of(id))
}

fn retries_of(piece: &Piece) -> HashMap<TaskId, u8> {
    let retries = piece.notes.iter().filter_map(|(id, note)| match note {
        Note::Retries(count) => Some((*id, *count)),
        _ => None,
    });
    retries.collect()
}

/// The workers that have registered with these tasks, which another owner gave them. A task with
/// reports belongs to the worker with their mark.
fn holders(workers: &WorkerPool, copy: &QueueCopy, tasks: &[Carried]) -> HashMap<TaskId, WorkerId> {
    let mut holders = HashMap::new();
    for (worker_id, worker) in workers.iter().filter(|(_, it)| it.busy() > 0) {
        let ids = tasks.iter().map(|it| it.id);
        let held = ids.filter(|id| worker.holds(*id, copy.store.notes().of(*id).progress));
        holders.extend(held.map(|id| (id, *worker_id)));
    }
    holders
}

/// Which of two tasks with one message id stays: the one with the lower number.
fn precedence(state: State) -> u8 {
    match state {
        State::Given(..) | State::Reserved(..) => 0,
        State::Ready | State::Later(_) | State::Delayed(_) => 1,
        State::Dead => 2,
        State::Uncommitted => 3,
    }
}
