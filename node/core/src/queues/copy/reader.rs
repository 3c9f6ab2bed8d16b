//! Reads a copy of a queue piece by piece, while the copy keeps changing. Each piece has the state
//! of its tasks at the time of reading.

use super::finished::LOWEST_ID;
use super::order::{Order, Part, Position};
use super::{Held, QueueCopy, Store, Task};
use crate::copies::{Amount, KeyCursor};
use crate::mesh::Time;
use crate::wire::queues::{Piece, TaskId};

/// How many bytes a task (in addition to its body), an idempotency key and a range of finished ids
/// count for in a piece of a copy. These amounts stand for the receiver's work of merging, so that
/// the send window limits that work, too.
const TASK_BYTES: usize = 512;
const KEY_BYTES: usize = 256;
const RANGE_BYTES: usize = 64;

/// A task that is left out counts for the sender's work of looking at it.
const SKIPPED_BYTES: usize = 16;

/// A piece of a copy counts as at least this many bytes in the send window, because even an empty
/// piece may make its receiver create a queue.
const PIECE_BYTES: usize = 4096;

/// A cursor that reads a queue's copy in pieces. The finished ids come first, so that the receiver
/// does not deliver finished tasks. The idempotency keys follow, so that the receiver recognizes
/// resends, and then the tasks in order.
///
/// **Invariant:** a task that is added or reordered gets a new highest position, so it never lands
/// among the tasks that are already read.
#[derive(Clone, Debug)]
pub(in crate::queues) struct Reader {
    /// Where reading the finished ids continues. `None` when all are read.
    finished: Option<TaskId>,
    /// The place of the last task that was read among the tasks merged from other copies. `pushed`
    /// is the same for the tasks pushed to this owner.
    merged: Order,
    pushed: Order,
    /// The reader skips the tasks with a higher position than this.
    until: Option<Position>,
    keys: KeyCursor<u128>,
    /// The position of the queue's newest task when the reader began its pass over the idempotency
    /// keys. That pass can miss the keys of later tasks, so each later task is exported together
    /// with its key.
    keyed: Position,
}

/// One piece that a [`Reader`] has read from a queue's copy, with its size and whether it is the
/// last.
#[derive(Debug)]
pub(in crate::queues) struct Read {
    pub(in crate::queues) piece: Piece,
    /// The number and the bytes of the tasks in the piece.
    pub(in crate::queues) amount: Amount,
    /// How many bytes the piece counts for in the window that limits unacked pieces.
    pub(in crate::queues) weight: usize,
    pub(in crate::queues) is_last: bool,
}

impl Read {
    /// Reads a piece of about `bytes` with the first of `tasks`, and their idempotency keys.
    /// Returns it with the number of ids that it has used, also of tasks that are gone.
    pub(in crate::queues) fn of_listed(
        copy: &QueueCopy,
        tasks: &[TaskId],
        bytes: usize,
        now: Time,
    ) -> (Self, usize) {
        let mut piece = Piece::default();
        let mut amount = Amount::default();
        let mut weight = 0;
        let mut count = 0;
        while weight < bytes
            && let Some(&id) = tasks.get(count)
        {
            count += 1;
            let Some(task) = copy.store.get(id) else {
                weight += SKIPPED_BYTES;
                continue;
            };
            copy.export(id, task, &mut piece, now);
            piece.message_ids.extend(copy.message_id_of(id, now));
            amount.items += 1;
            amount.bytes += task.cost();
            weight += TASK_BYTES + task.body.len();
        }

        let read = Self {
            piece,
            amount,
            weight: weight.max(PIECE_BYTES.min(bytes)),
            is_last: count == tasks.len(),
        };
        (read, count)
    }
}

impl Reader {
    /// Creates a reader for a whole copy of a queue: its finished ids, idempotency keys and tasks.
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

    /// Creates a reader for only the tasks of a queue and their idempotency keys, without the
    /// finished ids.
    pub(in crate::queues) fn of_tasks() -> Self {
        Self {
            finished: None,
            keys: KeyCursor::End,
            ..Self::new()
        }
    }

    /// Creates a reader for only the tasks that are added to `store` from now on.
    pub(in crate::queues) fn after(store: &Store) -> Self {
        let last = store.last_position();
        Self {
            merged: Order::new(Part::Merged, last),
            pushed: Order::new(Part::Pushed, last),
            ..Self::of_tasks()
        }
    }

    /// Makes the reader skip the tasks that are added to `store` from now on. Does nothing if such
    /// a limit is already set.
    pub(in crate::queues) fn limit(&mut self, store: &Store) {
        self.until.get_or_insert(store.last_position());
    }

    pub(in crate::queues) fn lift_limit(&mut self) {
        self.until = None;
    }

    pub(in crate::queues) fn is_at_start(&self) -> bool {
        self.finished == Some(LOWEST_ID)
    }

    /// Makes the reader start over with the queue's finished ids and idempotency keys. It keeps its
    /// place among the tasks.
    pub(in crate::queues) fn rewind_ids(&mut self) {
        self.finished = Some(LOWEST_ID);
        self.keys = KeyCursor::default();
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
    pub(in crate::queues) fn read_tasks(&self, store: &Store) -> impl Iterator<Item = TaskId> {
        let merged = store
            .iter()
            .take_while(|(_, task)| task.order <= self.merged);
        let pushed = store
            .after(Order::PUSHED_START)
            .take_while(|(_, task)| task.order <= self.pushed);
        merged.chain(pushed).map(|(id, _)| id)
    }

    /// The tasks that the reader has yet to read, in order.
    pub(in crate::queues) fn unread_tasks<'a>(
        &self,
        store: &'a Store,
    ) -> impl Iterator<Item = (TaskId, &'a Task)> + use<'a> {
        let until = self.until;
        let is_within =
            move |(_, task): &(TaskId, &Task)| until.is_none_or(|end| task.position() <= end);
        let merged = store
            .after(self.merged)
            .take_while(|(_, task)| task.is_merged());
        let pushed = store.after(self.pushed).take_while(is_within);
        merged.take_while(is_within).chain(pushed)
    }

    /// Whether the finished ids are read, and the next piece begins with a task that `held` lacks.
    pub(in crate::queues) fn brings_new(&self, next: Option<TaskId>, held: &Held) -> bool {
        self.finished.is_none() && next.is_some_and(|id| !held.contains(id))
    }

    /// Reads the next piece of `copy`, of about `bytes`. The piece exceeds that size by at most one
    /// item, such as a task.
    pub(in crate::queues) fn read(&mut self, copy: &QueueCopy, bytes: usize, now: Time) -> Read {
        self.read_except(copy, bytes, |_| false, now)
    }

    /// Like [`Self::read`], but leaves out the tasks that the caller `skips`. These count as read.
    pub(in crate::queues) fn read_except(
        &mut self,
        copy: &QueueCopy,
        bytes: usize,
        mut skips: impl FnMut(TaskId) -> bool,
        now: Time,
    ) -> Read {
        let mut piece = Piece::default();
        let mut amount = Amount::default();
        let mut weight = 0;
        if let Some(from) = self.finished {
            let max_ranges = bytes.div_ceil(RANGE_BYTES);
            (piece.finished, self.finished) = copy.finished.export_from(from, max_ranges, now);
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
        let mut tasks = self.unread_tasks(&copy.store).peekable();
        while let Some((id, task)) = tasks.next_if(|_| weight < bytes) {
            if task.is_merged() {
                self.merged = task.order;
            } else {
                self.pushed = task.order;
            }
            if skips(id) {
                weight += SKIPPED_BYTES;
                continue;
            }

            copy.export(id, task, &mut piece, now);
            if task.position() > self.keyed {
                piece.message_ids.extend(copy.message_id_of(id, now));
            }
            amount.items += 1;
            amount.bytes += task.cost();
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
