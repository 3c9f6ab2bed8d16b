//! A piece of a queue's copy, as nodes send it. Each piece is a valid copy, so pieces can be merged
//! in any order, twice or late.

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};

use super::{Carried, Note, Pushed, TaskId};
use crate::wire::{Frame, Trailing};

/// A part of a queue's copy: some of its finished ids, idempotency keys and tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Piece {
    /// Tasks that are done.
    pub finished: Vec<FinishedIds>,
    /// The idempotency keys of the messages and pushes that the queue has received.
    pub message_ids: Vec<MessageId>,
    /// Tasks that are not done, in order.
    pub tasks: Vec<Entry>,
    /// Rare attributes of tasks, such as delays and reasons of failures.
    pub notes: Trailing<(TaskId, Note)>,
    /// How many milliseconds ago tasks were first due. New and delayed ones have no age yet.
    pub ages: Trailing<(TaskId, u64)>,
    /// The indices of the tasks that are sent without a body, because the receiver has it. Since
    /// version 15.
    pub omitted: Trailing<u16>,
}

impl Encode for Piece {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (&self.finished, &self.message_ids, &self.tasks).encode(encoder)?;
        match self.omitted.is_empty() {
            true => self.notes.encode_before(&self.ages, encoder),
            false => (Some(&self.notes.0), Some(&self.ages.0), &self.omitted).encode(encoder),
        }
    }
}

/// Finished tasks of one origin.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FinishedIds {
    /// The process that has taken the tasks from their pushers, and numbered them.
    pub origin: u64,
    /// How long ago the last of these tasks was finished.
    pub age_ms: u64,
    /// The first and the last number of each range.
    pub ranges: Vec<(u64, u64)>,
}

/// A range of task ids of one origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct IdRange {
    /// The process that has taken the tasks from their pushers, and numbered them.
    pub origin: u64,
    /// The first number.
    pub first: u64,
    /// The last number.
    pub last: u64,
}

/// The idempotency key of a message or push, and the tasks that it and its resends have created.
/// These tasks count as one task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct MessageId {
    /// The idempotency key: a hash of the publisher and the id that it gave the message.
    pub key: u128,
    /// How long ago the first task with this key arrived.
    pub age_ms: u32,
    /// Ignored. This release sends `false`.
    pub is_closed: bool,
    /// The tasks with this key. If the sender still has one of them, that task comes first.
    pub tasks: Vec<TaskId>,
}

/// A task in a copy.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Entry {
    /// The number of the origin's previous task in this queue. The numbers in between belong to
    /// other queues, and are finished with this task, so that finished ids form few ranges.
    pub previous: u64,
    /// The task.
    pub task: Carried,
}

/// A task from its pusher's node.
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
    /// The finished ids from number `first` up to the task `id`, which has just been finished.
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

    /// Sets the redelivery flag of all tasks.
    pub(crate) fn mark(&mut self) {
        self.tasks.iter_mut().for_each(|it| it.task.mark());
    }
}

impl Entry {
    /// Wraps a task so that finishing it finishes only its own number, and no earlier numbers of
    /// its origin. See [`Entry::previous`].
    pub(crate) fn alone(task: Carried) -> Self {
        let previous = task.id.number.saturating_sub(1);
        Self { previous, task }
    }

    /// The first number that counts as finished when this task is finished.
    pub(crate) fn first(&self) -> u64 {
        self.previous.saturating_add(1).min(self.task.id.number)
    }
}

/// A command to pause or resume a queue. It travels as one number among the finished ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PauseCommand {
    /// A later command for the same queue has a higher step.
    pub(crate) step: u64,
    pub(crate) pauses: bool,
}

impl PauseCommand {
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
