//! Reads a copy piece by piece while it changes. Each piece has the current state of its tasks.

use super::finished::LOWEST_ID;
use super::order::{Order, Part, Position};
use super::{QueueCopy, Store, Task};
use crate::copies::{Amount, KeyCursor};
use crate::mesh::Time;
use crate::wire::queues::{Piece, TaskId};

/// The weights of a task, a message id and a range of finished ids in a piece, in addition to
/// bodies. They stand for the work of merging, so that a window limits that work, too.
const TASK_BYTES: usize = 512;
const KEY_BYTES: usize = 256;
const RANGE_BYTES: usize = 64;

/// The least weight of a piece, because even an empty piece may make its receiver create a queue.
const PIECE_BYTES: usize = 4096;

/// How far a copy has been read. The finished ids come first, so that the receiver does not deliver
/// finished tasks. The message ids follow, so that it recognizes resends, and then the tasks in
/// order.
///
/// **Invariant:** positions only rise, so a task that moves or arrives is never behind the reader.
#[derive(Clone, Debug)]
pub(in crate::queues) struct Reader {
    /// Where reading the finished ids continues. `None` when all are read.
    finished: Option<TaskId>,
    /// The last task that was read in each part of the queue: merged tasks, and pushed tasks.
    merged: Order,
    pushed: Order,
    /// The reader skips the tasks with a higher position than this.
    until: Option<Position>,
    keys: KeyCursor<u128>,
    /// The position of the store's newest task when the reader began to read the message ids. That
    /// read can miss the ids of later tasks, so these tasks are exported together with their ids.
    keyed: Position,
}

/// A piece that was read.
#[derive(Debug)]
pub(in crate::queues) struct Read {
    pub(in crate::queues) piece: Piece,
    /// The number and the bytes of the tasks in the piece.
    pub(in crate::queues) amount: Amount,
    /// The room that the piece takes in a window.
    pub(in crate::queues) weight: usize,
    pub(in crate::queues) is_last: bool,
}

impl Reader {
    /// Reads a whole copy.
    pub(in crate::queues) fn new() -> Self {
        Self {
            finished: Some(LOWEST_ID),
            merged: Order::START,
            pushed: Order::PUSHED_START,
            until: None,
            keys: KeyCursor::default(),
            keyed: Position::ZERO,
        }
    }

    /// Reads only the tasks, with their message ids.
    pub(in crate::queues) fn of_tasks() -> Self {
        Self {
            finished: None,
            keys: KeyCursor::End,
            ..Self::new()
        }
    }

    /// Reads only the tasks that a store gets from now on.
    pub(in crate::queues) fn after(store: &Store) -> Self {
        let last = store.last_position();
        Self {
            merged: Order::new(Part::Merged, last),
            pushed: Order::new(Part::Pushed, last),
            ..Self::of_tasks()
        }
    }

    /// Leaves out the tasks that a store gets from now on, unless there is an earlier limit.
    pub(in crate::queues) fn limit(&mut self, store: &Store) {
        self.until.get_or_insert(store.last_position());
    }

    pub(in crate::queues) fn lift_limit(&mut self) {
        self.until = None;
    }

    pub(in crate::queues) fn is_at_start(&self) -> bool {
        self.finished == Some(LOWEST_ID)
    }

    /// Reads all finished ids and message ids again.
    pub(in crate::queues) fn rewind_ids(&mut self) {
        (self.finished, self.keys) = (Some(LOWEST_ID), KeyCursor::default());
    }

    /// Whether the reader has yet to read this task.
    pub(in crate::queues) fn will_read(&self, task: &Task) -> bool {
        let last = if task.is_merged() {
            self.merged
        } else {
            self.pushed
        };
        task.order > last && self.until.is_none_or(|it| task.position() <= it)
    }

    /// The tasks that the reader has already read.
    pub(in crate::queues) fn behind(&self, store: &Store) -> impl Iterator<Item = TaskId> {
        let merged = store.iter().take_while(|it| it.1.order <= self.merged);
        let pushed = store
            .after(Order::PUSHED_START)
            .take_while(|it| it.1.order <= self.pushed);
        merged.chain(pushed).map(|it| it.0)
    }

    /// Reads the next piece. Only the last item of the piece can take it beyond `bytes`.
    pub(in crate::queues) fn read(&mut self, copy: &QueueCopy, bytes: usize, now: Time) -> Read {
        let (mut piece, mut amount, mut weight) = (Piece::default(), Amount::default(), 0);
        if let Some(from) = self.finished {
            let most = bytes.div_ceil(RANGE_BYTES);
            (piece.finished, self.finished) = copy.finished.export_from(from, most, now);
            weight += piece
                .finished
                .iter()
                .map(|it| it.ranges.len() * RANGE_BYTES)
                .sum::<usize>();
        }
        if matches!(self.keys, KeyCursor::Start) {
            self.keyed = copy.store.last_position();
        }
        while weight < bytes
            && let Some(key) = copy.deduplication.next_key(&mut self.keys)
        {
            piece.message_ids.extend(copy.message_id(key, now));
            weight += KEY_BYTES;
        }
        let start = self.clone();
        let is_unread = |it: &(TaskId, &Task)| start.will_read(it.1);
        let merged = copy
            .store
            .after(self.merged)
            .take_while(|it| it.1.is_merged());
        let pushed = copy.store.after(self.pushed).take_while(is_unread);
        let mut tasks = merged.take_while(is_unread).chain(pushed).peekable();
        while let Some((id, task)) = tasks.next_if(|_| weight < bytes) {
            copy.export(id, task, &mut piece, now);
            if task.position() > self.keyed {
                piece.message_ids.extend(copy.message_id_of(id, now));
            }
            *if task.is_merged() {
                &mut self.merged
            } else {
                &mut self.pushed
            } = task.order;
            (amount.items, amount.bytes) = (amount.items + 1, amount.bytes + task.cost());
            weight += TASK_BYTES + task.body.len();
        }

        let has_keys = copy
            .deduplication
            .next_key(&mut self.keys.clone())
            .is_some();
        Read {
            piece,
            amount,
            weight: weight.max(PIECE_BYTES.min(bytes)),
            is_last: self.finished.is_none() && tasks.peek().is_none() && !has_keys,
        }
    }
}
