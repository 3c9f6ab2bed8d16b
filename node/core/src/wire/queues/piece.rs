//! A piece of a queue's copy, as nodes send it. Each piece is a valid copy, so pieces can be merged
//! in any order, twice or late.

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};

use super::{Carried, Note, Pushed, TaskId};
use crate::wire::{Frame, Trailing};

/// A part of a queue's copy, as one node sends it to another. It has some of the queue's tasks, ids
/// of finished tasks, and idempotency keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Piece {
    /// The ids of finished tasks, as ranges for each origin.
    pub finished: Vec<FinishedIds>,
    /// The idempotency keys of the messages and pushes that the queue has received.
    pub message_ids: Vec<MessageId>,
    /// The unfinished tasks in this piece, in the order of the queue.
    pub tasks: Vec<Entry>,
    /// Rare attributes of tasks, such as delays and reasons of failures.
    pub notes: Trailing<(TaskId, Note)>,
    /// The age of each listed task: the milliseconds since it first became due for delivery. New
    /// tasks and those that are still delayed are not listed.
    pub ages: Trailing<(TaskId, u64)>,
    /// The indices in `tasks` of the tasks that are sent without their bodies, because the
    /// receiving node already has these bodies.
    pub omitted: Trailing<u16>,
}

impl Encode for Piece {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (&self.finished, &self.message_ids, &self.tasks).encode(encoder)?;
        if self.omitted.is_empty() {
            self.notes.encode_before(&self.ages, encoder)
        } else {
            (Some(&self.notes.0), Some(&self.ages.0), &self.omitted).encode(encoder)
        }
    }
}

/// The ids of finished tasks that were pushed at one process (their origin), as ranges of task
/// numbers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FinishedIds {
    /// The process that has taken the tasks from their pushers, and numbered them.
    pub origin: u64,
    /// How many milliseconds ago a task of this origin was last finished.
    pub age_ms: u64,
    /// The numbers of the finished tasks, as inclusive ranges `(first, last)`.
    pub ranges: Vec<(u64, u64)>,
}

/// A range of task ids of one origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct IdRange {
    /// The process that has taken the tasks from their pushers, and numbered them.
    pub origin: u64,
    /// The number of the first task in the range.
    pub first: u64,
    /// The number of the last task in the range, inclusive.
    pub last: u64,
}

/// An idempotency key, with the ids of all tasks that were created under it. Each resend of a
/// message or push can create another task id. The queue treats them as one task, and finishes all
/// when one is done.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct MessageId {
    /// The idempotency key: a hash of the publisher and the id that it gave the message.
    pub key: u128,
    /// How long ago the first task with this key arrived.
    pub age_ms: u32,
    /// Unused, but still part of the wire format. This release sends `false`, and ignores the
    /// received value.
    pub is_closed: bool,
    /// The ids of the tasks that were created with this idempotency key. If one of these tasks is
    /// still in the sending node's copy of the queue, its id comes first.
    pub tasks: Vec<TaskId>,
}

/// A task as it is sent in a piece of a queue's copy, with the number of the preceding task from
/// the same origin.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Entry {
    /// The number of the previous task that the same origin has pushed to this queue.
    ///
    /// An origin numbers its tasks across all queues, so each queue sees gaps. When this task is
    /// finished, the gap before it counts as finished, too, so that the finished ids form few
    /// ranges.
    pub previous: u64,
    /// The task.
    pub task: Carried,
}

/// A newly pushed task, as the pusher's node sends it to the queue's owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct NewEntry {
    /// The number of the origin's previous task in this queue: see [`Entry::previous`].
    pub previous: u64,
    /// The task.
    pub task: Pushed,
}

impl IdRange {
    pub(crate) fn up_to(first: u64, last: TaskId) -> Self {
        Self {
            origin: last.origin,
            first,
            last: last.number,
        }
    }

    pub(crate) fn start(self) -> TaskId {
        TaskId {
            origin: self.origin,
            number: self.first,
        }
    }
}

impl FinishedIds {
    /// Whether these ids stand for a command to pause or resume the queue.
    pub(crate) fn is_switch(&self) -> bool {
        self.origin == 0
    }

    /// Builds the ids that count as finished now that the task `id` is finished: the task numbers
    /// of its origin from `first` through `id.number`.
    pub(crate) fn of_task(first: u64, id: TaskId) -> Self {
        Self {
            origin: id.origin,
            age_ms: 0,
            ranges: vec![(first, id.number)],
        }
    }

    pub(crate) fn id_ranges(&self) -> impl Iterator<Item = IdRange> {
        let origin = self.origin;
        self.ranges.iter().map(move |&(first, last)| IdRange {
            origin,
            first,
            last,
        })
    }
}

impl Piece {
    pub(crate) fn of_tasks(tasks: Vec<Entry>) -> Self {
        Self {
            tasks,
            ..Self::default()
        }
    }

    pub(crate) fn of_finished(finished: Vec<FinishedIds>) -> Self {
        Self {
            finished,
            ..Self::default()
        }
    }

    pub(crate) fn of_message_ids(message_ids: Vec<MessageId>) -> Self {
        Self {
            message_ids,
            ..Self::default()
        }
    }

    pub(crate) fn of_notes(notes: Vec<(TaskId, Note)>) -> Self {
        Self {
            notes: Trailing(notes),
            ..Self::default()
        }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = TaskId> + Clone {
        self.tasks.iter().map(|it| it.task.id)
    }

    /// Sets the redelivery flag of all tasks in this piece. The flag says that a worker may have
    /// had the task before.
    pub(crate) fn mark(&mut self) {
        self.tasks.iter_mut().for_each(|it| it.task.mark());
    }
}

impl Entry {
    /// Builds an entry whose `previous` is the number directly before the task's own. Finishing the
    /// task then records only its own id as finished, instead of a range of ids. See
    /// [`Entry::previous`].
    pub(crate) fn alone(task: Carried) -> Self {
        let previous = task.id.number.saturating_sub(1);
        Self { previous, task }
    }

    /// The start of the range of task numbers that count as finished once this task is finished.
    /// The range begins after the origin's previous task in this queue, and ends with this task.
    pub(crate) fn first(&self) -> u64 {
        self.previous.saturating_add(1).min(self.task.id.number)
    }
}

/// A command to pause or resume a queue. It is encoded as the id of a finished task with the
/// reserved origin 0, so that it is replicated and merged with the queue's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PauseCommand {
    /// Orders the commands that pause and resume one queue: a later command has a higher number.
    pub(crate) step: u64,
    pub(crate) pauses: bool,
}

impl PauseCommand {
    /// No real task has this origin.
    pub(crate) const ORIGIN: u64 = 0;
    pub(crate) const MAX_STEP: u64 = u64::MAX / 2;
}

impl From<u64> for PauseCommand {
    fn from(number: u64) -> Self {
        Self {
            step: number / 2,
            pauses: number % 2 == 1,
        }
    }
}

impl From<PauseCommand> for u64 {
    fn from(command: PauseCommand) -> Self {
        command.step * 2 + Self::from(command.pauses)
    }
}
