//! A task in messages between nodes: its id, its attempts and its body.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::ReportedTask;
use crate::names::id;
use crate::wire::{Body, Frame};

/// The bit of [`Attempts`] for the redelivery flag, which says that a worker may have had the task
/// before. The lower bits count the task's failures.
const AGAIN: u8 = 0x80;

/// The id of a task, unique in the mesh. It consists of the process that received the task from its
/// pusher, and the sequence number that this process assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TaskId {
    /// The instance of the pusher's node.
    pub origin: u64,
    /// The sequence number that the pusher's node has assigned to the task. That node counts from
    /// 1, across all queues.
    pub number: u64,
}

impl TaskId {
    /// Formats the id as the text that a worker gets. The redelivery `mark` is appended after a
    /// dot, unless it is 0.
    pub fn shown(self, mark: u8) -> String {
        id::show(id::Fields {
            node: self.origin,
            number: self.number,
            attempt: Attempts(mark).mark(),
        })
    }

    /// Parses the text from [`TaskId::shown`], with or without the redelivery mark.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_reported(text).map(|task| task.id)
    }

    /// Like [`TaskId::parse`], but also returns the redelivery mark.
    pub(crate) fn parse_reported(text: &[u8]) -> Option<ReportedTask> {
        let id::Fields {
            node: origin,
            number,
            attempt: mark,
        } = id::parse(text)?;
        let id = Self { origin, number };
        Some(ReportedTask { id, mark })
    }
}

/// A task's number of failures, and its redelivery flag. The flag says that a worker may have had
/// the task before, even if no failure was counted. Both share one byte, to save memory in large
/// backlogs.
#[derive(Clone, Copy, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Attempts(u8);

impl Attempts {
    /// No worker has had the task.
    pub const NONE: Self = Self(0);

    /// The highest number of failures that can be counted.
    pub(crate) const MAX_FAILURES: u8 = !AGAIN;

    /// Builds the value for a task with this many `failures` and no redelivery flag. `failures`
    /// must be below 128.
    pub const fn new(failures: u8) -> Self {
        Self(failures)
    }

    pub(crate) fn failures(self) -> u8 {
        self.0 & !AGAIN
    }

    /// Whether a worker may have had the task before: the task has failed at least once, or has the
    /// redelivery flag.
    pub(crate) fn is_any(self) -> bool {
        self != Self::NONE
    }

    /// The redelivery mark: the number that is appended to the task's id to tell a worker of
    /// earlier deliveries. It is the number of failures, but at least 1 if a worker may have had
    /// the task before.
    pub(crate) fn mark(self) -> u8 {
        self.failures().max(self.is_any().into())
    }

    /// Returns this value with the redelivery flag set, which says that a worker may have had the
    /// task before.
    pub(crate) fn flagged(self) -> Self {
        Self(self.0 | AGAIN)
    }

    pub(crate) fn flagged_if(self, is_again: bool) -> Self {
        if is_again { self.flagged() } else { self }
    }

    /// Replaces the number of failures, and leaves the redelivery flag as it is.
    pub(crate) fn with_failures(self, failures: u8) -> Self {
        Self(failures | self.0 & AGAIN)
    }

    /// Merges the attempts in two copies of a task. The result has the higher number of failures,
    /// and has the redelivery flag if either copy has it.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self(self.0 | other.0).with_failures(self.failures().max(other.failures()))
    }
}

impl fmt::Debug for Attempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The state of a task in messages between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Standing {
    /// The task waits for a worker.
    Ready,
    /// A worker has the task.
    Given,
    /// The task is a dead letter, for example because it has failed too often.
    Dead,
    /// The task may have crashed a worker, so its next worker must have no other task at the same
    /// time. Only used when the owner sends the task to a worker's node.
    Alone,
}

/// A task with its state and body, as a queue's owner sends it to the replica, the next owner or a
/// worker's node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Carried {
    /// The task's id.
    pub id: TaskId,
    /// How often the task has failed, and a flag that says that a worker may have had it before.
    pub attempt: Attempts,
    /// The task's state.
    pub standing: Standing,
    /// The task's payload: its ZMTP frames, including the frame headers.
    pub body: Body,
}

impl Carried {
    /// Sets the task's redelivery flag, which says that a worker may have had the task before.
    pub(crate) fn mark(&mut self) {
        self.attempt = self.attempt.flagged();
    }
}

/// A new task, as the pusher's node sends it to the queue's owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Pushed {
    /// The sequence number that the pusher's node has assigned to the task.
    pub number: u64,
    /// Whether the pusher's node has sent the task before. A former owner of the queue may then
    /// have given it to a worker already.
    pub again: bool,
    /// The task's payload: its ZMTP frames, including the frame headers.
    pub body: Body,
}
