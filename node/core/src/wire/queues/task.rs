//! A task in messages between nodes: its id, its attempts and its body.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::ReportedTask;
use crate::names::id;
use crate::wire::{Body, Frame};

/// The bit of [`Attempts`] for the redelivery flag. The lower bits count the failures.
const AGAIN: u8 = 0x80;

/// A task, unique in the mesh: the process that took it from its pusher, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TaskId {
    /// The instance of the pusher's node.
    pub origin: u64,
    /// The task's number at that node, from 1 on.
    pub number: u64,
}

impl TaskId {
    /// The id that the worker gets, with its redelivery mark.
    pub fn shown(self, mark: u8) -> String {
        id::show((self.origin, self.number, Attempts(mark).mark()))
    }

    /// Parses the text from [`TaskId::shown`], with or without the redelivery mark.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_reported(text).map(|task| task.id)
    }

    /// Like [`TaskId::parse`], but also returns the redelivery mark.
    pub(crate) fn parse_reported(text: &[u8]) -> Option<ReportedTask> {
        let (origin, number, mark) = id::parse(text)?;
        let id = Self { origin, number };
        Some(ReportedTask { id, mark })
    }
}

/// How often a task has failed, and a redelivery flag, which says that a worker may have had the
/// task without a counted failure. Both share one byte, because a backlog can have many tasks.
#[derive(Clone, Copy, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Attempts(u8);

impl Attempts {
    /// No worker has had the task.
    pub const NONE: Self = Self(0);

    /// The highest number of failures that can be counted.
    pub(crate) const MAX_FAILURES: u8 = !AGAIN;

    /// The attempts of a task that has failed this often. The count must be below 128.
    pub const fn new(failures: u8) -> Self {
        Self(failures)
    }

    pub(crate) fn failures(self) -> u8 {
        self.0 & !AGAIN
    }

    /// Whether the task has failed or has the redelivery flag.
    pub(crate) fn is_any(self) -> bool {
        self != Self::NONE
    }

    /// The redelivery mark, which follows the task's id: the number of failures, but at least 1 if
    /// the task has the redelivery flag.
    pub(crate) fn mark(self) -> u8 {
        self.failures().max(self.is_any().into())
    }

    /// The same failures with the redelivery flag.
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

    /// Combines the attempts of a task that two nodes have counted.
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
    /// The task is a dead letter, because it failed too often.
    Dead,
    /// In [`Message::Give`]: the task may have crashed a worker, so its next worker must have no
    /// other task.
    Alone,
}

/// A task in messages from owners.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Carried {
    /// The task's id.
    pub id: TaskId,
    /// How often the task has failed, and whether a worker may have had it without a failure.
    pub attempt: Attempts,
    /// The task's state.
    pub standing: Standing,
    /// The task's frames with their headers.
    pub body: Body,
}

impl Carried {
    /// Sets the redelivery flag.
    pub(crate) fn mark(&mut self) {
        self.attempt = self.attempt.flagged();
    }
}

/// A task in messages from its pusher's node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Pushed {
    /// The number of the task at its pusher's node.
    pub number: u64,
    /// Another owner may have received the task, and given it to a worker.
    pub again: bool,
    /// The task's frames with their headers.
    pub body: Body,
}
