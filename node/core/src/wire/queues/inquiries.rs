//! The questions that a node asks other nodes to cancel a task or to find its id for a client, and
//! the answers.

use bincode::{Decode, Encode};

use super::{FinishedIds, TaskId};

/// A question about a work queue, which a node asks to cancel a task or to find a task's id for a
/// client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Inquiry {
    /// Asks the queue's owner to cancel a task, if the task is still waiting for a worker.
    Cancel(TaskId),
    /// Asks the queue's owner for the id of the task that a committed push has created. If the push
    /// was a duplicate of an earlier push, the answer names the earlier task.
    Identify {
        /// The idempotency key of the push.
        key: u128,
        /// The task id that the pusher's node has assigned. It is the right id unless the push was
        /// a duplicate.
        task: TaskId,
    },
    /// Asks a node other than the queue's owner whether it still has tasks of the queue that the
    /// owner may lack.
    Leftovers,
}

/// What an [`Inquiry`] also asks or tells.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Addition {
    /// With [`Inquiry::Leftovers`]: a command has finished these ids. The answer only says that the
    /// node now remembers them.
    Notice(Vec<FinishedIds>),
    /// With [`Inquiry::Leftovers`]: a former owner that has this task answers as if it cancelled
    /// it, but changes nothing.
    Find(TaskId),
    /// With [`Inquiry::Cancel`]: the task waits at a former owner, which has given this verdict.
    /// The owner cancels it even if it has not arrived.
    Found(Verdict),
}

/// A node's answer to an [`Inquiry`], such as a request to cancel a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Verdict {
    /// The asked node cannot answer yet, and has changed nothing. The asking node must try again.
    Later,
    /// The asked node does not have the task. As an answer to [`Inquiry::Leftovers`], this means
    /// that the node has no tasks that the queue's owner may lack.
    Unknown,
    /// Answers [`Inquiry::Identify`] with the id of the task that a push has created. If the push
    /// was a duplicate, this is the task of the original push.
    Task(TaskId),
    /// The task is now cancelled, and no worker has had it.
    Cancelled,
    /// The task is now cancelled, but a worker may have had it before.
    Removed,
    /// The task was not cancelled, because a worker has it.
    Running,
    /// The task was not cancelled, because it is a dead letter.
    Dead,
    /// The task was not cancelled, because it was already finished.
    Finished,
}
