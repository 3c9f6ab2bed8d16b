//! The merge of another copy into the owner's: after a hand-off, after the death of an owner, and
//! when two owners meet again. It unites the tasks and the finished ids, and drops finished tasks.

use std::collections::{BTreeSet, HashMap};

use super::chores::Chores;
use super::operations::is_waiting;
use super::reclaims::reservation;
use super::redelivery::{EarlyFailure, Redelivery};
use super::replicated::{ReplicatedCopy, Source};
use super::worker_pool::WorkerPool;
use crate::mesh::{Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, Task};
use crate::queues::failure::Failure;
use crate::queues::timers::DELAY_TOLERANCE;
use crate::wire::queues::{
    Attempts, Carried, Change, Entry, FailureKind, FinishedIds, Note, Piece, Standing, TaskId,
};

/// Merges a piece of another copy into the owner's copy. The piece's tasks are queued ahead of
/// those that were pushed to this owner. They can be delivered before they are replicated, because
/// the piece's sender keeps them until this owner's replica has them.
pub(super) fn merge_piece(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    workers: &WorkerPool,
    redelivery: &mut Redelivery,
    chores: &mut Chores,
    mut piece: Piece,
    source: Source,
) {
    let mut keys: BTreeSet<u128> = piece.message_ids.iter().map(|it| it.key).collect();
    if !piece.finished.is_empty() {
        merge_finished(context, copy, chores, std::mem::take(&mut piece.finished));
        keys.extend(copy.content().deduplication.shared());
    }

    let mut arrived = Vec::new();
    let mut known = Vec::new();
    let retries = retries_of(&piece);
    let mut revived = BTreeSet::new();
    let marks = marks_of(&piece);
    let mut outdated = due_too_early(copy.content(), &piece, &retries, context.now);
    for entry in std::mem::take(&mut piece.tasks) {
        let id = entry.task.id;
        if copy.content().finished.contains(id) {
            piece
                .finished
                .extend(missing_finished_range(copy.content(), &entry));
            continue;
        }

        let mut task = entry.task.clone();
        if copy.store().contains(id) {
            known.push(id);
            let retries = retries.get(&id).copied().unwrap_or(0);
            if merge_retries(context, copy, &mut task, retries) {
                revived.insert(id);
            }
            let mark = marks.get(&id).copied();
            if adopt_running_job(context, copy, &task, mark) {
                revived.insert(id);
            }
            if has_missed_failure(copy.content(), &task) {
                outdated.insert(id);
            }
        } else {
            piece.tasks.push(entry);
        }

        arrived.push(task);
    }

    let reasons: Vec<_> = piece
        .notes
        .iter()
        .filter(|(id, note)| {
            matches!(note, Note::Reason(_))
                && copy.store().state(*id).is_some_and(|it| it != State::Dead)
        })
        .cloned()
        .collect();
    // For tasks that this copy already has, drop the piece's notes (per-task metadata), because the
    // local notes win. Keep only what this copy has missed: newer delays, higher redelivery marks,
    // and the notes of tasks whose local state was reset above.
    let store = copy.store();
    piece.notes.retain(|(id, note)| match note {
        Note::FreeMark(mark) => *mark > store.notes().of(*id).free_mark,
        Note::Delay(_) if outdated.contains(id) => true,
        _ => !store.contains(*id) || revived.contains(id),
    });
    copy.merge(context, piece, &known, source);
    take_over_all(context, copy, workers, redelivery, chores, &arrived);
    for (id, reason) in reasons {
        if copy.store().state(id) == Some(State::Dead) {
            copy.note(context, id, reason);
        }
    }
    keys.extend(copy.content().keys_of(arrived.iter().map(|it| it.id)));
    deduplicate(context, copy, keys);
}

/// Sets the state (such as ready, running or dead) of each task that has `arrived` from another
/// copy, and queues it ahead of the tasks that were pushed to this owner.
fn take_over_all(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    workers: &WorkerPool,
    redelivery: &mut Redelivery,
    chores: &mut Chores,
    arrived: &[Carried],
) {
    let holders = find_holders(workers, copy.content(), arrived);
    for task in arrived {
        if let Some(misplaced) = copy.states().move_forward(task.id) {
            let is_due = !context.incoming.is_postponed(copy.name())
                && !copy.store().follows_postponed(misplaced, context.now);
            chores.note_misplaced(misplaced, is_due);
        }
        take_over(
            context,
            copy,
            redelivery,
            task,
            holders.get(&task.id).copied(),
        );
        if task.attempt.failures() > 0 {
            redelivery.count_earlier_failures(context, copy, task.id);
        }
    }
}

/// Appends tasks from a backup to the end of the queue. `piece` contains tasks that the queue
/// lacks.
pub(super) fn append(context: &mut Context, copy: &mut ReplicatedCopy, piece: Piece) {
    let tasks: Vec<_> = piece.tasks.iter().map(|it| it.task.id).collect();
    copy.change(context, Change::Merge(piece));
    for id in tasks {
        if copy.store().state(id) == Some(State::Uncommitted) {
            copy.states().set(id, State::Ready);
        }
    }
}

pub(super) fn merge_finished(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    chores: &mut Chores,
    finished: Vec<FinishedIds>,
) {
    chores.finish(
        copy.store(),
        finished.iter().flat_map(FinishedIds::id_ranges),
    );
    copy.change(context, Change::Merge(Piece::of_finished(finished)));
    chores.finish_some(context, copy);
}

/// Compares how often a task was revived from the dead letters in this copy and in another copy
/// (`retries`), and resets the failure count on the side that has missed a revival. Returns whether
/// a dead letter of this copy is revived. The merge then treats it as a new task.
fn merge_retries(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    remote: &mut Carried,
    retries: u8,
) -> bool {
    let id = remote.id;
    let own = copy.store().notes().of(remote.id).retries;
    if retries < own {
        remote.attempt = Attempts::NONE;
        remote.standing = Standing::Ready;
    }

    let is_revived = retries > own && copy.store().state(id) == Some(State::Dead);
    if retries > own {
        let attempt = Attempts::NONE;
        let dead = false;
        copy.change(context, Change::Attempt { id, attempt, dead });
        copy.note(context, id, Note::Retries(retries));
    }

    if is_revived {
        copy.states().set(id, State::Uncommitted);
    }
    is_revived
}

/// If a task waits in this copy but runs according to `remote`, clears its local state, so that the
/// merge adopts the running state. Returns whether it did so.
///
/// It does so only if the worker reports progress, in which case `mark` is set, and if this copy
/// has no sign that the attempt has already ended.
fn adopt_running_job(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    remote: &Carried,
    mark: Option<u8>,
) -> bool {
    let id = remote.id;
    let store = copy.store();
    let is_running = remote.standing == Standing::Given
        && mark.is_some_and(|it| !store.notes().of(id).has_expired(it));
    let has_missed_start = |task: &Task| {
        is_waiting(task.state())
            && task.tried_by().is_empty()
            && task.attempt.failures() <= remote.attempt.failures()
    };
    let adopts = is_running && store.get(id).is_some_and(has_missed_start);
    if adopts {
        copy.note_delay(context, id, None);
        copy.states().set(id, State::Uncommitted);
    }
    adopts
}

/// Whether a task waits in `copy`, and its version from another copy (`remote`) has more failures.
fn has_missed_failure(copy: &QueueCopy, remote: &Carried) -> bool {
    copy.store.get(remote.id).is_some_and(|task| {
        is_waiting(task.state()) && remote.attempt.failures() > task.attempt.failures()
    })
}

/// The waiting tasks whose delay ends much earlier in `copy` than in `piece`, although they have
/// failed equally often in both. This happens when a node has restarted alone with a wrong clock,
/// which has shortened its stored delays.
fn due_too_early(
    copy: &QueueCopy,
    piece: &Piece,
    retries: &HashMap<TaskId, u8>,
    now: Time,
) -> BTreeSet<TaskId> {
    let longer: BTreeSet<_> = piece
        .notes
        .iter()
        .filter(|(id, note)| {
            let own = copy.store.notes().of(*id);
            let left = own.due_at.unwrap_or(now).saturating_sub(now);
            matches!(note, Note::Delay(ms) if Time::from_millis(*ms) > left + DELAY_TOLERANCE)
                && retries.get(id).copied().unwrap_or(0) == own.retries
        })
        .map(|(id, _)| *id)
        .collect();
    piece
        .tasks
        .iter()
        .map(|it| &it.task)
        .filter(|remote| {
            longer.contains(&remote.id)
                && copy.store.get(remote.id).is_some_and(|task| {
                    is_waiting(task.state()) && remote.attempt.failures() == task.attempt.failures()
                })
        })
        .map(|it| it.id)
        .collect()
}

/// Merges a task's state and failure count from another copy (`remote`) into the owner's copy.
/// `holder` is the worker that is known to have the task, if any.
fn take_over(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    redelivery: &mut Redelivery,
    remote: &Carried,
    holder: Option<WorkerId>,
) {
    let id = remote.id;
    let Some(task) = copy.store().get(id) else {
        return;
    };
    let mut state = task.state();
    let attempt = task.attempt;
    // Let a ready task take the other copy's state if the former owner has already given it to a
    // worker. It is only ready here because the pusher's node has resent it to this owner.
    let is_resent =
        remote.standing == Standing::Given && state == State::Ready && attempt.failures() == 0;
    if is_resent && (context.is_new_owner(copy.name()) || context.incoming.precedes(copy.name())) {
        state = State::Uncommitted;
    }

    let failed = redelivery.take_early_failure(id);
    let has_failed = failed.is_some();
    let rejection = match failed {
        Some(failed) if state == State::Uncommitted => {
            end_attempt(context, copy, remote, failed, holder)
        }
        _ => None,
    };

    let reserved = reservation(copy.store(), id, FailureKind::Unlucky, context.awake_time());
    let is_running = matches!(state, State::Given(..) | State::Reserved(..));
    let next = match (state, remote.standing) {
        // Make the task a dead letter if it is one in the other copy, unless it is running here. If
        // an operator has retried it since, `merge_retries` has already reset `remote`.
        (_, Standing::Dead) if !is_running => State::Dead,
        _ if rejection.is_some() => State::Dead,
        (State::Uncommitted, _) if holder.is_some() => State::Given(holder, context.awake_time()),
        (State::Uncommitted, Standing::Given) if !has_failed => {
            reserved.unwrap_or(State::Given(None, context.awake_time()))
        }
        (State::Uncommitted, _) => reserved.unwrap_or(State::Ready),
        // Set a delayed task to `Ready`, which makes the store apply its delay anew. The merge may
        // have changed that delay.
        (State::Delayed(_), _) => State::Ready,
        (state, _) => state,
    };
    let is_continued = state == State::Uncommitted && next != State::Ready;
    let is_redelivered = remote.standing == Standing::Given && !is_continued;
    let mut merged = attempt.merge(remote.attempt).flagged_if(is_redelivered);
    if rejection.is_some() {
        merged = merged.with_failures((merged.failures() + 1).min(Attempts::MAX_FAILURES));
    }
    let becomes_dead = next == State::Dead && state != State::Dead;
    if merged.failures() != attempt.failures() || becomes_dead {
        let attempt = merged;
        let dead = next == State::Dead;
        copy.change(context, Change::Attempt { id, attempt, dead });
    }
    // Set the merged attempts locally. If only the redelivery flag has changed, the replica is not
    // told, because every task that is recovered from a replica or a disk gets that flag anyway.
    copy.states().set_attempt(id, merged);
    copy.states().set(id, next);
    if merged.failures() > 0 {
        // Restart the waiting time of a task that has failed before, so that statistics do not
        // count its past retry delays as time spent waiting for a worker.
        copy.states().note_due(id, context.now);
    }
    if let Some(rejection) = rejection {
        redelivery.note_early_rejection(context, copy, id, &rejection);
    }
}

/// Applies a failure that has overtaken its task. Returns the failure if it is a rejection that
/// makes the task a dead letter, because no other worker has the task.
fn end_attempt(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    remote: &Carried,
    failed: EarlyFailure,
    holder: Option<WorkerId>,
) -> Option<Failure> {
    let id = remote.id;
    if failed.mark == copy.store().notes().of(id).progress {
        copy.note_progress(context, id, None);
    }

    // A replica lists the running tasks as ready, and marks them when it is promoted.
    let is_running = remote.standing == Standing::Given;
    let may_be_running = remote.standing == Standing::Ready && remote.attempt.is_any();
    let why = failed.failure.why;
    if why == FailureKind::Rejected && holder.is_none() && (is_running || may_be_running) {
        return Some(failed.failure);
    }

    let due_at = copy.store().notes().of(id).due_at;
    let is_due = due_at.is_none_or(|at| at <= context.now);
    if is_running || (may_be_running && is_due) {
        copy.note_retry_delay(context, id, why);
    }
    None
}

/// Keeps only one task for each of these idempotency keys. If any task with a key is done, all
/// tasks with that key are finished.
fn deduplicate(context: &mut Context, copy: &mut ReplicatedCopy, keys: BTreeSet<u128>) {
    let mut done = Vec::new();
    let mut duplicates = Vec::new();
    for key in keys {
        let content = copy.content();
        let all = content.deduplication.tasks(key);
        if all.len() < 2 {
            continue;
        }

        let mut stored: Vec<(TaskId, &Task)> = all
            .iter()
            .filter_map(|id| Some((*id, content.store.get(*id)?)))
            .collect();
        if all.iter().any(|id| content.finished.contains(*id)) {
            done.extend(stored.iter().map(|(id, _)| *id));
        } else if stored.len() > 1 {
            stored.sort_by_key(|(_, task)| (precedence(task.state()), task.order));
            let is_marked = stored[1..].iter().any(|(_, task)| task.may_be_delivered());
            let (survivor, task) = stored[0];
            let attempt = task.attempt;
            duplicates.extend(stored[1..].iter().map(|(id, _)| *id));
            if is_marked {
                copy.states().set_attempt(survivor, attempt.flagged());
            }
        }
    }

    copy.finish(context, done);
    // Before the duplicates are removed, send the replica the task that stays for each idempotency
    // key. An incomplete replica could otherwise be left with no task for that key.
    copy.send_early(context, duplicates.iter().copied(), Change::Merge);
    copy.forget(context, &duplicates);
}

/// The range of ids to record as finished when a task arrives that `copy` has already finished. A
/// task also stands for the unused numbers since its origin's previous task in this queue, so that
/// finished ranges have no gaps. `None` if `copy` already has the range.
fn missing_finished_range(copy: &QueueCopy, entry: &Entry) -> Option<FinishedIds> {
    let origin = entry.task.id.origin;
    let first = entry.first();
    let is_known = copy.finished.contains(TaskId {
        origin,
        number: first,
    });
    (!is_known).then(|| FinishedIds::of_task(first, entry.task.id))
}

fn retries_of(piece: &Piece) -> HashMap<TaskId, u8> {
    piece
        .notes
        .iter()
        .filter_map(|(id, note)| match note {
            Note::Retries(count) => Some((*id, *count)),
            _ => None,
        })
        .collect()
}

/// Maps each task in `piece` on which a worker reports progress to the redelivery mark (the attempt
/// number) that the worker names in its reports.
fn marks_of(piece: &Piece) -> HashMap<TaskId, u8> {
    piece
        .notes
        .iter()
        .filter_map(|(id, note)| match note {
            Note::Progress(mark) => Some((*id, (*mark)?)),
            _ => None,
        })
        .collect()
}

/// Finds the worker that has each of these `tasks`, which a former owner has delivered. Workers
/// list their tasks when they register. If progress was reported on a task, a worker matches only
/// if it has the same redelivery mark (attempt number) as those reports.
fn find_holders(
    workers: &WorkerPool,
    copy: &QueueCopy,
    tasks: &[Carried],
) -> HashMap<TaskId, WorkerId> {
    let mut holders = HashMap::new();
    for (worker_id, worker) in workers.iter().filter(|(_, it)| it.busy() > 0) {
        let held = tasks
            .iter()
            .map(|it| it.id)
            .filter(|id| worker.holds(*id, copy.store.notes().of(*id).progress));
        holders.extend(held.map(|id| (id, *worker_id)));
    }
    holders
}

/// Ranks a task by its state, for deduplication. Of several tasks with one idempotency key, only
/// the task with the lowest rank stays.
fn precedence(state: State) -> u8 {
    match state {
        State::Given(..) | State::Reserved(..) => 0,
        State::Ready | State::Later(_) | State::Delayed(_) => 1,
        State::Dead => 2,
        State::Uncommitted => 3,
    }
}
