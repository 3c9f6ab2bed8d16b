//! Chooses redelivery marks: the attempt numbers that workers get with a task and repeat in their
//! reports. Each worker of a task gets a different mark, because a worker that seemed lost may
//! still report the task. Only the mark tells its reports from those of the next worker.

use super::replicated::ReplicatedCopy;
use crate::queues::context::Context;
use crate::queues::copy::TaskNotes;
use crate::wire::queues::{Attempts, Carried, Note, TaskId};

/// Gives a task that is being delivered a redelivery mark (an attempt number) that none of its
/// earlier workers may still use. Returns a note that records the mark as used, which the caller
/// must store. A first delivery has no mark, and returns `None`.
pub(super) fn choose(task: &mut Carried, notes: TaskNotes) -> Option<Note> {
    let mark = task.attempt.mark();
    if mark < notes.free_mark {
        task.attempt = Attempts::new(notes.free_mark);
    }
    (task.attempt.is_any()).then(|| after(mark.max(notes.free_mark)))
}

/// Records the redelivery mark (the attempt number) in a worker's report as used, so that no later
/// worker of the task gets the same mark. The owner may not know the mark yet, because the worker's
/// node can set it, too.
pub(super) fn reserve(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId, mark: u8) {
    if mark > 0 && copy.store().notes().of(id).free_mark <= mark {
        copy.note(context, id, after(mark));
    }
}

/// Frees the task's latest redelivery mark (its attempt number) for the next worker. Called when a
/// worker has given the task back, and so will send no more reports with that mark.
pub(super) fn release(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId) {
    let notes = copy.store().notes().of(id);
    let last = notes.free_mark.saturating_sub(1);
    if last > 0 && notes.progress.is_none_or(|it| it == last) {
        copy.note(context, id, Note::FreeMark(last));
    }
}

fn after(mark: u8) -> Note {
    Note::FreeMark(mark.saturating_add(1).min(Attempts::MAX_FAILURES))
}
