//! A task in messages between nodes: its id, its attempts and its body.

use bincode::{Decode, Encode};

use super::ReportedTask;
use crate::names::id;
use crate::wire::{Body, Frame};

/// The redelivery flag in a task's attempts: a worker may have had the task, even if no failure is
/// counted.
pub(crate) const AGAIN: u8 = 0x80;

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
    pub fn shown(self, attempts: u8) -> String {
        id::show((self.origin, self.number, mark(attempts)))
    }

    /// Reads what [`TaskId::shown`] writes, with or without the mark.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_reported(text).map(|task| task.id)
    }

    /// Like [`TaskId::parse`], but also returns the mark.
    pub(crate) fn parse_reported(text: &[u8]) -> Option<ReportedTask> {
        let (origin, number, mark) = id::parse(text)?;
        let id = Self { origin, number };
        Some(ReportedTask { id, mark })
    }
}

/// The number of failures in the attempts of a task.
pub(crate) fn failures(attempts: u8) -> u8 {
    attempts & !AGAIN
}

/// The redelivery mark, which follows the task's id: the number of failures, but at least 1.
pub(crate) fn mark(attempts: u8) -> u8 {
    failures(attempts).max(u8::from(attempts > 0))
}

/// Combines the attempts of a task that two nodes have counted.
pub(crate) fn merge(one: u8, other: u8) -> u8 {
    failures(one).max(failures(other)) | (one | other) & AGAIN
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
    /// How often the task has failed, plus 0x80 if a worker may have had it without a failure.
    pub attempt: u8,
    /// The task's state.
    pub standing: Standing,
    /// The task's frames with their headers.
    pub body: Body,
}

impl Carried {
    /// Sets the redelivery flag.
    pub(crate) fn mark(&mut self) {
        self.attempt |= AGAIN;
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
