//! Gives each worker of a task another redelivery mark. A lost worker may still report the task,
//! and the mark is all that tells it from the next one.

use super::replicated::ReplicatedCopy;
use crate::queues::context::Context;
use crate::queues::copy::TaskNotes;
use crate::wire::queues::{Carried, Note, TaskId, failures, mark};

/// Raises the mark of a task that is about to be given, if a worker may have this one. Returns the
/// note that reserves the mark. A task goes out without a mark only once, so that needs none.
pub(super) fn choose(task: &mut Carried, notes: TaskNotes) -> Option<Note> {
    let mark = mark(task.attempt);
    if mark < notes.free_mark {
        task.attempt = notes.free_mark;
    }
    (task.attempt > 0).then(|| after(mark.max(notes.free_mark)))
}

/// A worker has reported a task with this mark, which its node may have set.
pub(super) fn reserve(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId, mark: u8) {
    if mark > 0 && copy.store().notes().of(id).free_mark <= mark {
        copy.note(context, id, after(mark));
    }
}

/// The last worker has given a task back, so the next one can get its mark.
pub(super) fn release(context: &mut Context, copy: &mut ReplicatedCopy, id: TaskId) {
    let notes = copy.store().notes().of(id);
    let last = notes.free_mark.saturating_sub(1);
    if last > 0 && notes.progress.is_none_or(|it| it == last) {
        copy.note(context, id, Note::FreeMark(last));
    }
}

fn after(mark: u8) -> Note {
    Note::FreeMark(mark.saturating_add(1).min(failures(u8::MAX)))
}
