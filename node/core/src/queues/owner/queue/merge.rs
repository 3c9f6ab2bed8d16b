//! The merge of another copy into the owner's: after a hand-off, after the death of an owner, and
//! when two owners meet again. It unites the tasks and the finished ids, and drops finished tasks.

use std::collections::{BTreeSet, HashMap};

use super::chores::Chores;
use super::operations::is_waiting;
use super::reclaims::reservation;
use super::redelivery::Redelivery;
use super::replicated::{ReplicatedCopy, Source};
use super::worker_pool::WorkerPool;
use crate::mesh::{Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{QueueCopy, State, Task};
use crate::queues::timers::DELAY_TOLERANCE;
use crate::wire::queues::{
    Attempts, Carried, Change, Entry, FailureKind, FinishedIds, Note, Piece, Standing, TaskId,
};

/// Merges a piece of another copy. Its tasks come before those that were pushed here. Workers
/// can get them at once, because the sender keeps them until the replica has them.
pub(super) fn merge_piece(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    workers: &WorkerPool,
    redelivery: &mut Redelivery,
    chores: &mut Chores,
    (mut piece, source): (Piece, Source),
) {
    let mut keys: BTreeSet<u128> = piece.message_ids.iter().map(|it| it.key).collect();
    if !piece.finished.is_empty() {
        merge_finished(context, copy, chores, std::mem::take(&mut piece.finished));
        keys.extend(copy.content().deduplication.shared());
    }
    let (mut arrived, mut known) = (Vec::new(), Vec::new());
    let (retries, mut revived) = (retries_of(&piece), BTreeSet::new());
    let marks = marks_of(&piece);
    let mut outdated = due_too_early(copy.content(), &piece, &retries, context.now);
    for entry in std::mem::take(&mut piece.tasks) {
        let id = entry.task.id;
        if copy.content().finished.contains(id) {
            piece.finished.extend(rest_of(copy.content(), &entry));
            continue;
        }
        let mut task = entry.task.clone();
        if copy.store().contains(id) {
            known.push(id);
            let retries = retries.get(&id).copied().unwrap_or(0);
            revived.extend(follow_retries(context, copy, &mut task, retries).then_some(id));
            let mark = marks.get(&id).copied();
            revived.extend(follow_job(context, copy, &task, mark).then_some(id));
            outdated.extend(has_missed_failure(copy.content(), &task).then_some(id));
        } else {
            piece.tasks.push(entry);
        }
        arrived.push(task);
    }
    let reasons = piece.notes.iter().filter(|(id, note)| {
        matches!(note, Note::Reason(_))
            && copy.store().state(*id).is_some_and(|it| it != State::Dead)
    });
    let reasons = Vec::from_iter(reasons.cloned());
    // Drop the piece's notes about tasks that this copy already has, because the local notes win.
    // Keep only newer delays, and redelivery marks that the other copy has used up.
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

/// Gives the just merged tasks of a piece their states, and their places ahead of pushed tasks.
fn take_over_all(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    workers: &WorkerPool,
    redelivery: &mut Redelivery,
    chores: &mut Chores,
    arrived: &[Carried],
) {
    let holders = holders(workers, copy.content(), arrived);
    for task in arrived {
        if let Some(misplaced) = copy.states().move_forward(task.id) {
            chores.note_misplaced(misplaced);
        }
        take_over(
            context,
            copy,
            redelivery,
            task,
            holders.get(&task.id).copied(),
        );
        if task.attempt.failures() > 0 {
            redelivery.inherit(context, copy, task.id);
        }
    }
}

/// Adds tasks of a backup that this copy lacks, behind those that it has.
pub(super) fn append(context: &mut Context, copy: &mut ReplicatedCopy, piece: Piece) {
    let tasks = Vec::from_iter(piece.tasks.iter().map(|it| it.task.id));
    copy.change(context, Change::Merge(piece));
    for id in tasks {
        if copy.store().state(id) == Some(State::Uncommitted) {
            copy.states().set(id, State::Ready);
        }
    }
}

fn merge_finished(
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

/// If only one copy knows that a dead letter was retried, resets the task's attempts in the other
/// copy. Returns whether this revives a dead letter here, which then counts as a new task.
fn follow_retries(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    theirs: &mut Carried,
    retries: u8,
) -> bool {
    let (id, own) = (theirs.id, copy.store().notes().of(theirs.id).retries);
    if retries < own {
        (theirs.attempt, theirs.standing) = (Attempts::NONE, Standing::Ready);
    }
    let is_revived = retries > own && copy.store().state(id) == Some(State::Dead);
    if retries > own {
        let (attempt, dead) = (Attempts::NONE, false);
        copy.change(context, Change::Attempt { id, attempt, dead });
        copy.note(context, id, Note::Retries(retries));
    }
    if is_revived {
        copy.states().set(id, State::Uncommitted);
    }
    is_revived
}

/// Resets a task that waits in this copy but is running according to the other copy, so that it
/// takes the other copy's state. This requires that its worker reports progress, and that this copy
/// cannot have seen the job end. Returns whether the task was reset.
fn follow_job(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    theirs: &Carried,
    mark: Option<u8>,
) -> bool {
    let (id, store) = (theirs.id, copy.store());
    let is_running = theirs.standing == Standing::Given
        && mark.is_some_and(|it| !store.notes().of(id).has_expired(it));
    let has_missed_start = |task: &Task| {
        is_waiting(task.state())
            && task.tried_by().is_empty()
            && task.attempt.failures() <= theirs.attempt.failures()
    };
    let follows = is_running && store.get(id).is_some_and(has_missed_start);
    if follows {
        copy.note_delay(context, id, None);
        copy.states().set(id, State::Uncommitted);
    }
    follows
}

/// Whether a task waits in this copy, and has failed again in another one.
fn has_missed_failure(copy: &QueueCopy, theirs: &Carried) -> bool {
    copy.store.get(theirs.id).is_some_and(|task| {
        is_waiting(task.state()) && theirs.attempt.failures() > task.attempt.failures()
    })
}

/// The tasks that wait for the same attempt in both copies, and for much longer in the other copy.
/// This happens when a node has started alone with a wrong clock, which has shortened the delays.
fn due_too_early(
    copy: &QueueCopy,
    piece: &Piece,
    retries: &HashMap<TaskId, u8>,
    now: Time,
) -> BTreeSet<TaskId> {
    let longer = piece.notes.iter().filter(|(id, note)| {
        let own = copy.store.notes().of(*id);
        let left = own.due_at.unwrap_or(now).saturating_sub(now);
        matches!(note, Note::Delay(ms) if Time::from_millis(*ms) > left + DELAY_TOLERANCE)
            && retries.get(id).copied().unwrap_or(0) == own.retries
    });
    let longer = BTreeSet::from_iter(longer.map(|it| it.0));
    let tasks = piece.tasks.iter().map(|it| &it.task);
    let early = tasks.filter(|theirs| {
        longer.contains(&theirs.id)
            && copy.store.get(theirs.id).is_some_and(|task| {
                is_waiting(task.state()) && theirs.attempt.failures() == task.attempt.failures()
            })
    });
    early.map(|it| it.id).collect()
}

/// Combines the state of a task with that in another copy.
fn take_over(
    context: &mut Context,
    copy: &mut ReplicatedCopy,
    redelivery: &mut Redelivery,
    theirs: &Carried,
    holder: Option<WorkerId>,
) {
    let id = theirs.id;
    let Some(task) = copy.store().get(id) else {
        return;
    };
    let (mut state, attempt) = (task.state(), task.attempt);
    // Let a ready task take the other copy's state if the former owner has already given it to a
    // worker. It is only ready here because the pusher's node has resent it to this owner.
    let is_resent =
        theirs.standing == Standing::Given && state == State::Ready && attempt.failures() == 0;
    if is_resent && (context.is_new_owner(copy.name()) || context.incoming.precedes(copy.name())) {
        state = State::Uncommitted;
    }
    let failed = redelivery.take_early_failure(id);
    let has_failed = failed.is_some();
    if state == State::Uncommitted
        && let Some(failed) = failed
    {
        if failed.mark == copy.store().notes().of(id).progress {
            copy.note_progress(context, id, None);
        }
        let delay = failed
            .why
            .delay(&context.rule(copy.name()).jobs, id, attempt.failures() + 1);
        if delay.is_some() && theirs.standing == Standing::Given {
            copy.note_delay(context, id, delay);
        }
    }
    let reserved = reservation(copy.store(), id, FailureKind::Unlucky, context.awake_time());
    let is_running = matches!(state, State::Given(..) | State::Reserved(..));
    let next = match (state, theirs.standing) {
        // A dead letter in the other copy wins, unless the task is running here. This undoes no
        // operator's retry, because `follow_retries` has already handled those.
        (_, Standing::Dead) if !is_running => State::Dead,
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
    let is_again = theirs.standing == Standing::Given && !is_continued;
    let merged = attempt.merge(theirs.attempt).flagged_if(is_again);
    if merged.failures() != attempt.failures() || next == State::Dead && state != State::Dead {
        let (attempt, dead) = (merged, next == State::Dead);
        copy.change(context, Change::Attempt { id, attempt, dead });
    }
    // The redelivery flag alone is not replicated, because all tasks from a replica or a disk get
    // that flag anyway.
    copy.states().set_attempt(id, merged);
    copy.states().set(id, next);
    if merged.failures() > 0 {
        // Count the wait of a failed task from now, so that its past retry delays do not show as
        // time spent waiting for a worker.
        copy.states().note_due(id, context.now);
    }
}

/// Keeps only one task for each of these idempotency keys. If any task with a key is done, all
/// tasks with that key are finished.
fn deduplicate(context: &mut Context, copy: &mut ReplicatedCopy, keys: BTreeSet<u128>) {
    let (mut done, mut duplicates) = (Vec::new(), Vec::new());
    for key in keys {
        let content = copy.content();
        let all = content.deduplication.tasks(key);
        if all.len() < 2 {
            continue;
        }
        let here = all
            .iter()
            .filter_map(|id| Some((*id, content.store.get(*id)?)));
        let mut here: Vec<(TaskId, &Task)> = here.collect();
        if all.iter().any(|id| content.finished.contains(*id)) {
            done.extend(here.iter().map(|(id, _)| *id));
        } else if here.len() > 1 {
            here.sort_by_key(|(_, task)| (precedence(task.state()), task.order));
            let is_marked = here[1..].iter().any(|(_, task)| task.may_be_delivered());
            let (stays, attempt) = (here[0].0, here[0].1.attempt);
            duplicates.extend(here[1..].iter().map(|(id, _)| *id));
            if is_marked {
                copy.states().set_attempt(stays, attempt.flagged());
            }
        }
    }
    copy.finish(context, done);
    // First send the replica the tasks that replace the duplicates, so that it always has one task
    // for each message.
    copy.send_early(context, duplicates.iter().copied(), Change::Merge);
    copy.forget(context, &duplicates);
}

/// The range of ids that counts as finished together with an arriving task, which is already
/// finished here. It reaches back to the previous task of the same origin in this queue. `None` if
/// this copy has that range.
fn rest_of(copy: &QueueCopy, entry: &Entry) -> Option<FinishedIds> {
    let (origin, first) = (entry.task.id.origin, entry.first());
    let is_known = copy.finished.contains(TaskId {
        origin,
        number: first,
    });
    (!is_known).then(|| FinishedIds::of_task(first, entry.task.id))
}

fn retries_of(piece: &Piece) -> HashMap<TaskId, u8> {
    let retries = piece.notes.iter().filter_map(|(id, note)| match note {
        Note::Retries(count) => Some((*id, *count)),
        _ => None,
    });
    retries.collect()
}

/// For each task of a piece whose worker reports progress, the redelivery mark in these reports.
fn marks_of(piece: &Piece) -> HashMap<TaskId, u8> {
    let marks = piece.notes.iter().filter_map(|(id, note)| match note {
        Note::Progress(mark) => Some((*id, (*mark)?)),
        _ => None,
    });
    marks.collect()
}

/// The workers that have registered with these tasks, which another owner gave them. A task with
/// reports of progress belongs only to the worker with the same redelivery mark.
fn holders(workers: &WorkerPool, copy: &QueueCopy, tasks: &[Carried]) -> HashMap<TaskId, WorkerId> {
    let mut holders = HashMap::new();
    for (worker_id, worker) in workers.iter().filter(|(_, it)| it.busy() > 0) {
        let ids = tasks.iter().map(|it| it.id);
        let held = ids.filter(|id| worker.holds(*id, copy.store.notes().of(*id).progress));
        holders.extend(held.map(|id| (id, *worker_id)));
    }
    holders
}

/// Ranks duplicates by their states. Of several tasks with one message id, the lowest rank stays.
fn precedence(state: State) -> u8 {
    match state {
        State::Given(..) | State::Reserved(..) => 0,
        State::Ready | State::Later(_) | State::Delayed(_) => 1,
        State::Dead => 2,
        State::Uncommitted => 3,
    }
}
