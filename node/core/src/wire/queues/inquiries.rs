//! The questions of a client's node about one task, and their answers.

use bincode::{Decode, Encode};

use super::TaskId;

/// A question about a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Inquiry {
    /// Asks the owner to cancel a task, if the task is still waiting.
    Cancel(TaskId),
    /// Asks the owner which task a committed push has created. For a duplicate push, that is the
    /// task of the first push.
    Identify {
        /// The deduplication key of the push.
        key: u128,
        /// The id that the push has unless it was deduplicated.
        task: TaskId,
    },
    /// Asks a node other than the owner whether it still has tasks that the owner may lack.
    Leftovers,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Verdict {
    /// The node cannot tell yet, and has changed nothing.
    Later,
    /// The node does not have the task. To [`Inquiry::Leftovers`]: it has no tasks that the owner
    /// may lack.
    Unknown,
    /// The id of the task that the push has created, or of the earlier task if the push was a
    /// duplicate.
    Task(TaskId),
    /// The task is now cancelled, and no worker has had it.
    Cancelled,
    /// The task is now cancelled, but a worker may have had it before.
    Removed,
    /// The task is in flight, and stays so.
    Running,
    /// The task is a dead letter, and stays one.
    Dead,
    /// The task was finished before.
    Finished,
}
