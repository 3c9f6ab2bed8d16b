//! Avoids writing a task to the disk twice. When a copy of a queue receives a task, the disk may
//! already have its row from another copy at this node, such as a replica.

use std::collections::HashSet;

use foldhash::fast::FixedState;

use crate::mesh::Time;
use crate::queues::copy::{Notes, QueueCopy, State, Store, TaskNotes};
use crate::queues::timers::DELAY_TOLERANCE;
use crate::wire::queues::{Piece, Standing, TaskId};

/// Those tasks and idempotency keys in a piece of a queue's copy that need not be written to the
/// disk. The disk already has them, or gets them with its next batch.
#[derive(Debug, Default)]
pub(in crate::queues) struct Stored {
    pub(super) tasks: HashSet<TaskId, FixedState>,
    pub(super) keys: HashSet<u128, FixedState>,
}

impl Stored {
    /// Counts all tasks and idempotency keys of a piece as already on the disk. This is for a piece
    /// that comes from this node's own disk or one of its replicas.
    pub(in crate::queues) fn all(piece: &Piece) -> Self {
        Self {
            tasks: piece.ids().collect(),
            keys: piece.message_ids.iter().map(|it| it.key).collect(),
        }
    }

    /// Finds the tasks and idempotency keys of a received piece that need not be written to the
    /// disk, because a copy at this node already has them in the same state.
    pub(in crate::queues) fn of(
        piece: &Piece,
        copies: &[&QueueCopy],
        stores: &[&Store],
        now: Time,
    ) -> Self {
        let mut notes = Notes::default();
        for (id, note) in piece.notes.iter() {
            notes.add(*id, note, now);
        }

        let tasks = piece.tasks.iter().map(|it| &it.task).filter(|task| {
            let received = RowState {
                failures: task.attempt.failures(),
                is_dead: task.standing == Standing::Dead,
                notes: notes.of(task.id),
            };
            let local = stores.iter().find_map(|it| RowState::of(it, task.id));
            local.is_some_and(|it| it.equals(received, now))
        });

        let keys = piece.message_ids.iter().filter(|id| {
            !id.tasks.is_empty()
                && copies
                    .iter()
                    .any(|it| it.deduplication.tasks(id.key) == id.tasks)
        });
        Self {
            tasks: tasks.map(|it| it.id).collect(),
            keys: keys.map(|it| it.key).collect(),
        }
    }
}

/// Whether several of these stores have task `id` in different states, so that its disk row depends
/// on which store it is built from.
pub(super) fn is_disputed(stores: &[&Store], id: TaskId, now: Time) -> bool {
    if stores.len() <= 1 {
        return false;
    }

    let mut states = stores.iter().filter_map(|it| RowState::of(it, id));
    let Some(first) = states.next() else {
        return false;
    };
    states.any(|it| !it.equals(first, now))
}

/// The fields of a task's row that can change. The redelivery flag is left out, because a restart
/// sets it for all tasks.
#[derive(Clone, Copy)]
struct RowState {
    failures: u8,
    is_dead: bool,
    notes: TaskNotes,
}

impl RowState {
    fn of(store: &Store, id: TaskId) -> Option<Self> {
        store.get(id).map(|task| Self {
            failures: task.attempt.failures(),
            is_dead: task.state() == State::Dead,
            notes: store.notes().of(id),
        })
    }

    fn equals(self, other: Self, now: Time) -> bool {
        let notes = |it: TaskNotes| (it.progress, it.is_suspect, it.free_mark, it.retries);
        let exact = |it: Self| (it.failures, it.is_dead, notes(it.notes));
        let due_at = |it: Self| it.notes.due_at.unwrap_or(now).max(now);
        exact(self) == exact(other) && due_at(self).abs_diff(due_at(other)) <= DELAY_TOLERANCE
    }
}
