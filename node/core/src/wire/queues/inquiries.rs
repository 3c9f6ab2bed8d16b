//! What a client's node asks about one task, and the answers.

use bincode::{Decode, Encode};

use super::TaskId;

/// A question about a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Inquiry {
    /// For the owner: finishes a task if it waits.
    Cancel(TaskId),
    /// For the owner: which task stands for a committed push?
    Identify {
        /// See [`AckedTask::key`](super::AckedTask::key).
        key: u128,
        /// The id that the push has unless it was deduplicated.
        task: TaskId,
    },
    /// For any other node: does it still have tasks that the owner may lack?
    Leftovers,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Verdict {
    /// The node cannot tell yet, and has changed nothing.
    Later,
    /// It has no such task, or no leftovers.
    Unknown,
    /// This task stands for the push.
    Task(TaskId),
    /// The task is finished, and no worker has had it.
    Cancelled,
    /// The task is finished, but a worker may have had it.
    Removed,
    /// The task is in flight, and stays so.
    Running,
    /// The task is a dead letter, and stays one.
    Dead,
    /// The task was finished before.
    Finished,
}
