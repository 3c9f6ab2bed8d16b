//! Gives each worker of a task another redelivery mark. A lost worker may still report the task,
//! and the mark is all that tells its reports from those of the next worker.

use super::replicated::ReplicatedCopy;
use crate::queues::context::Context;
use crate::queues::copy::TaskNotes;
use crate::wire::queues::{Attempts, Carried, Note, TaskId};

/// Chooses a redelivery mark that no earlier worker of the task may still use. Returns the note
/// that reserves the mark. The first delivery has no mark, and needs no note.
pub(super) fn choose(task: &mut Carried, notes: TaskNotes) -> Option<Note> {
    let mark = task.attempt.mark();
    if mark < notes.free_mark {
        task.attempt = Attempts::new(notes.free_mark);
    }
    (task.attempt.is_any()).then(|| after(mark.max(notes.free_mark)))
}

/// Reserves the redelivery mark that a worker has reported, so that no later worker gets it. The
/// worker's node may have set the mark without the owner.
pub(super) fn reserve(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId, mark: u8) {
    if mark > 0 && copy.store().notes().of(id).free_mark <= mark {
        copy.note(context, id, after(mark));
    }
}

/// The last worker has given a task back, so the next worker can reuse its redelivery mark.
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
