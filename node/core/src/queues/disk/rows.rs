//! Converts between the copy of a queue and its rows on a disk.

use std::collections::VecDeque;

use crate::disk::{Clocks, FinishedRow, MessageIdRow, NotesRow, QueueRows, TaskRow};
use crate::mesh::Time;
use crate::queues::copy::{State, Store, millis_until};
use crate::wire::queues::{
    Carried, Entry, FinishedIds, MessageId, Note, Piece, Standing, TaskId, batches,
};

/// Builds the row of a task for a disk or a backup, if `store` has the task.
pub(in crate::queues) fn task_row(
    store: &Store,
    id: TaskId,
    position: u64,
    clocks: Clocks,
    now: Time,
) -> Option<TaskRow> {
    let task = store.get(id)?;
    let notes = store.notes().of(id);
    let delay = notes.due_at.map(|at| millis_until(at, now));
    let retries = notes.retries;
    let notes = NotesRow {
        due_at: delay.map(|ms| clocks.elapsed + ms + 1),
        progress: notes.progress,
        is_suspect: notes.is_suspect,
        free_mark: notes.free_mark,
        dead: (task.state() == State::Dead).then(|| task.reason()),
    };
    Some(TaskRow {
        position,
        previous: task.first().saturating_sub(1),
        attempt: task.attempt,
        notes: (notes != NotesRow::default()).then(|| Box::new(notes)),
        body: task.body.clone(),
        retries,
        entered_at: task.entered.on_clock(clocks.elapsed, now),
    })
}

/// Takes the next rows of a queue that was read from the disk, and converts them to pieces for
/// merging. Takes all finished ids, and up to `max_rows` rows of tasks or idempotency keys.
pub(super) fn take_pieces(
    stored: &mut QueueRows,
    ids: &mut VecDeque<MessageIdRow>,
    max_rows: usize,
    clocks: Clocks,
) -> Vec<Piece> {
    let finished = std::mem::take(&mut stored.finished).into_values().flatten();
    let mut pieces = vec![Piece::of_finished(
        finished.map(|it| finished_ids(it, clocks)).collect(),
    )];
    let left = max_rows.saturating_sub(stored.tasks.len());
    pieces.extend(task_pieces(stored.take_next(max_rows), clocks));
    let ids = ids
        .drain(..left.min(ids.len()))
        .map(|it| message_id(it, clocks));
    pieces.push(Piece::of_message_ids(ids.collect()));
    pieces.retain(|it| *it != Piece::default());
    pieces
}

/// Converts task rows from a disk or a backup to pieces that a queue can merge. The tasks are
/// marked as redelivered, because a worker may have had them.
pub(in crate::queues) fn task_pieces(
    tasks: impl IntoIterator<Item = ((u64, u64), TaskRow)>,
    clocks: Clocks,
) -> Vec<Piece> {
    let piece = |tasks: Vec<((u64, u64), TaskRow)>| {
        let mut piece = Piece::default();
        for ((origin, number), row) in tasks {
            let id = TaskId { origin, number };
            let is_dead = row.notes.as_ref().is_some_and(|it| it.dead.is_some());
            let age = row.age_ms(clocks);
            let notes = row.notes.into_iter().flat_map(|it| notes_of(*it, clocks));
            let retries = (row.retries > 0).then_some(Note::Retries(row.retries));
            piece
                .notes
                .extend(notes.chain(retries).map(|note| (id, note)));

            piece.ages.extend(age.map(|ms| (id, ms)));
            let task = Carried {
                id,
                attempt: row.attempt.flagged(),
                standing: if is_dead {
                    Standing::Dead
                } else {
                    Standing::Ready
                },
                body: row.body.into(),
            };

            let previous = row.previous;
            piece.tasks.push(Entry { previous, task });
        }
        piece
    };
    let batches = batches(tasks, |(_, row)| row.body.len());
    batches.into_iter().map(piece).collect()
}

fn notes_of(row: NotesRow, clocks: Clocks) -> impl Iterator<Item = Note> {
    let delay = row.due_at.map(|at| at.saturating_sub(clocks.elapsed));
    let notes = [
        delay.filter(|ms| *ms > 0).map(Note::Delay),
        row.progress.map(|mark| Note::Progress(Some(mark))),
        row.is_suspect.then_some(Note::Suspect),
        (row.free_mark > 0).then_some(Note::FreeMark(row.free_mark)),
        row.dead.map(Note::Reason),
    ];
    notes.into_iter().flatten()
}

pub(in crate::queues) fn finished_row(ids: FinishedIds, clocks: Clocks) -> FinishedRow {
    FinishedRow {
        origin: ids.origin,
        used_at: clocks.running.saturating_sub(ids.age_ms),
        ranges: ids.ranges,
    }
}

pub(in crate::queues) fn finished_ids(row: FinishedRow, clocks: Clocks) -> FinishedIds {
    FinishedIds {
        origin: row.origin,
        age_ms: clocks.running.saturating_sub(row.used_at),
        ranges: row.ranges,
    }
}

pub(super) fn message_id_row(id: MessageId, clocks: Clocks) -> MessageIdRow {
    MessageIdRow {
        key: id.key,
        at: clocks.elapsed.saturating_sub(id.age_ms.into()),
        is_closed: false,
        tasks: id
            .tasks
            .into_iter()
            .map(|it| (it.origin, it.number))
            .collect(),
    }
}

fn message_id(row: MessageIdRow, clocks: Clocks) -> MessageId {
    let tasks = row.tasks.into_iter();
    MessageId {
        key: row.key,
        age_ms: u32::try_from(clocks.elapsed.saturating_sub(row.at)).unwrap_or(u32::MAX),
        is_closed: false,
        tasks: tasks
            .map(|(origin, number)| TaskId { origin, number })
            .collect(),
    }
}
