//! Messages between nodes about work queues.

mod inquiries;
mod jobs;
mod piece;
mod registration;
mod relayed;
mod task;

use bincode::serde::Compat;
use bincode::{Decode, Encode};
use bytes::Bytes;

pub use self::inquiries::{Addition, Inquiry, Verdict};
pub use self::jobs::{AckedTask, Job, Note};
pub(crate) use self::piece::PauseCommand;
pub use self::piece::{Entry, FinishedIds, IdRange, MessageId, NewEntry, Piece};
pub use self::registration::{Affinity, Registration, Registrations};
pub use self::relayed::{Outcome, Relayed, ReportedTask};
pub use self::task::{Attempts, Carried, Pushed, Standing, TaskId};
use super::{Body, Frame, Retired, Trailing};
use crate::memory::compact;
use crate::mesh::{ClientId, WorkerId};

/// The most tasks in one link message.
const BATCH_TASKS: usize = 512;
const BATCH_BYTES: usize = 256 << 10;

/// The most task ids in one link message that lists only ids, without the tasks' bodies.
pub(crate) const BATCH_IDS: usize = 16_384;

/// Why a worker has not done a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum FailureKind {
    /// The worker had gone before it got the task. So the task was not delivered.
    Unseen,
    /// The task is not the cause of the failure: its worker timed out on an older task, or a node
    /// died. The task is marked as redelivered, but no failure is counted.
    Unlucky,
    /// The worker has timed out, and this was its oldest task. So this task may have blocked the
    /// worker.
    Stuck,
    /// The worker has reported the task as failed.
    Failed,
    /// The worker has rejected the task, so it becomes a dead letter.
    Rejected,
    /// The worker disconnected while it had several unfinished tasks. Any of them may have crashed
    /// it.
    Crashed,
    /// The worker disconnected while this was its only unfinished task, so the task may have
    /// crashed it.
    CrashedAlone,
    /// The worker has reported the task as failed, and asks to delay the retry by this many
    /// milliseconds.
    Deferred(u64),
    /// The worker has reported a failure of a task that had already exceeded its time limit. The
    /// owner has counted a failure at that limit, so this only frees the worker's credit.
    Expired,
}

/// A change of a queue, which the owner sends to the queue's replica.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Change {
    /// A new transfer of the whole queue to the replica begins.
    Reset,
    /// Ends the transfer of the whole queue, so the replica is now complete. The field is unused,
    /// and always empty.
    Seen(Vec<(u64, u64)>),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Add(Retired),
    /// Tasks that the owner has dropped without finishing them.
    Gone(Vec<TaskId>),
    /// A task's count of failed deliveries, its redelivery flag or its status as a dead letter has
    /// changed.
    Attempt {
        /// The id of the changed task.
        id: TaskId,
        /// The task's new count of failed deliveries and its redelivery flag, as in
        /// [`Carried::attempt`].
        attempt: Attempts,
        /// Whether the task is a dead letter now.
        dead: bool,
    },
    /// Tells the receiver to delete its replica of the queue.
    Forget,
    /// Adds new tasks, finished ids or idempotency keys to the replica.
    Merge(Piece),
    /// Tasks that are finished.
    Done(Vec<TaskId>),
    /// Tasks that the owner has forgotten, because the next owner has them.
    HandedOff(Vec<TaskId>),
    /// A piece of the queue's existing content for a new replica. Unlike with [`Change::Merge`],
    /// its tasks are placed before those that were pushed during the transfer.
    Backlog(Piece),
}

/// A message between two nodes about work queues. The wire format numbers the variants in this
/// order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Push(Retired),
    /// Owner → pusher's node: the owner has missed some of the tasks that the receiver has pushed.
    /// Asks the receiver to resend all its uncommitted tasks of the queue.
    PushAgain {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Owner → pusher's node: the tasks that the receiver has pushed to the queue are committed, up
    /// to the sequence number `number`.
    Committed {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The sequence number that the pusher's node has given its last committed task.
        number: u64,
        /// An optional flag, encoded as a list. It has one entry if the queue belongs to a group
        /// and is full, and is empty if not.
        full: Trailing<bool>,
    },
    /// Owner → replica: the next change of a queue.
    Replicate {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The `seq` of this queue's previous change, from which the replica can detect a gap. It
        /// is 0 for a [`Change::Reset`].
        after: u64,
        /// The sequence number of this change. The owner uses one counter for all its queues.
        seq: u64,
        /// The change that the replica must apply.
        change: Change,
    },
    /// Replica → owner: acks all changes of the queue up to the sequence number `seq`.
    Replicated {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The `seq` of the last [`Message::Replicate`] that the sender has applied. It is 0 if the
        /// sender has no replica of the queue, and `u64::MAX` if it has deleted the replica.
        seq: u64,
    },
    /// Worker's node → owner: the complete list of the sender's workers for the queues that the
    /// receiver owns.
    Registrations(Registrations),
    /// Worker's node → owner: a worker was added, changed or removed.
    Registration(Registration),
    /// Owner → worker's node: asks the node to list all its workers for this owner's queues, in
    /// [`Message::Registrations`].
    TellRegistrations,
    /// Owner → worker's node: tasks for a worker.
    Give {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The sequence number of this message, which rises with each `Give` for this worker and
        /// queue.
        seq: u64,
        /// The tasks to deliver, in order.
        tasks: Vec<Carried>,
        /// For a worker that does not ack: the age of the first task, in milliseconds.
        age_ms: Trailing<u64>,
    },
    /// Worker's node → owner: a worker has done these tasks.
    Done {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker that has done the tasks. It need not be connected to the sender, because a
        /// former owner forwards this message to the new owner.
        worker: WorkerId,
        /// The ids of the finished tasks.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: a worker has not done these tasks, and no longer has them.
    Failed {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker that had the tasks. It need not be connected to the sender, because a former
        /// owner forwards this message to the new owner.
        worker: WorkerId,
        /// The ids of the tasks that the worker has not done.
        tasks: Vec<TaskId>,
        /// Why the tasks were not done. This decides whether their counts of failed deliveries
        /// rise.
        why: FailureKind,
        /// The text with which the worker has explained the failure. Empty if it gave none.
        #[bincode(with_serde)]
        reason: Bytes,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Move(Retired),
    /// New owner → former owner: acks one piece of a queue's hand-off, which both the new owner and
    /// its replica now have.
    Moved {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The `seq` of the [`Message::Handoff`] that is acked.
        seq: u64,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Ids(Retired),
    /// Owner → replica: the names of all queues of the sender for which the receiver is to hold the
    /// replica.
    Replicas(Vec<Compat<Bytes>>),
    /// Forwards a command of a worker that is connected to several nodes. For example, the worker
    /// may report a task to one node although another node has delivered it.
    Relayed(Relayed),
    /// Pusher's node → owner: newly pushed tasks for a queue, in the order of their pushes.
    Tasks {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The sequence number of the last task that the sender has sent for this queue before,
        /// from which the owner can detect a gap. It is 0 if this message begins with the sender's
        /// first uncommitted task.
        after: u64,
        /// The new tasks, in order.
        tasks: Vec<NewEntry>,
        /// The idempotency keys and delays of the tasks whose pushers want an ack, in order.
        acked: Trailing<AckedTask>,
    },
    /// Former owner → new owner: a piece of the hand-off of a queue.
    Handoff {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The sequence number of this piece, which the new owner repeats in its ack. The sender
        /// uses one counter for all its queues.
        seq: u64,
        /// Whether this piece completes the hand-off of the queue.
        last: bool,
        /// The tasks, ids of finished tasks and idempotency keys that this message hands off.
        piece: Piece,
    },
    /// A message about long-running tasks. For example, it passes on a worker's progress, or asks
    /// the owners to find a task that a worker has reported but that its node does not know.
    Job(Job),
    /// Asks a queue's owner which tasks are finished, so that the sender can drop them from a copy
    /// that it has parked or is still handing off. The answer is [`Message::FinishedIds`].
    AskFinished {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// The ids of a queue's finished tasks, with which the owner answers [`Message::AskFinished`].
    /// A long answer takes several messages.
    FinishedIds {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The ids of finished tasks of the queue, as ranges. More can follow in other messages.
        ids: Vec<FinishedIds>,
    },
    /// Owner → draining node with a disk: the draining node must not erase the tasks that it hands
    /// off from its disk, because the owner has no replica for them.
    Park,
    /// Client's node → owner or another node: a request about a queue, for example to cancel a
    /// task. The answer is a [`Message::Verdict`].
    Inquire {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Identifies this request, and is repeated in the answer.
        ticket: u64,
        /// The question about the queue or one of its tasks.
        inquiry: Inquiry,
        /// At most one addition to the question. Older nodes ignore it.
        additions: Trailing<Addition>,
    },
    /// The answer to a [`Message::Inquire`], which is a request about a queue, for example to
    /// cancel a task.
    Verdict {
        /// The `ticket` (request id) of the [`Message::Inquire`] that is answered.
        ticket: u64,
        /// The answer to the request, for example that the task was cancelled.
        verdict: Verdict,
    },
    /// Owner → draining node: the owner has stored the tasks that the receiver has pushed, up to
    /// the sequence number `number`. But it cannot commit them, because it has no replica.
    Unreplicated {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The sequence number of the last task that the owner has received from the draining node.
        number: u64,
    },
    /// Former owner → new owner: announces the size of a queue whose hand-off has more pieces to
    /// come, so that the new owner reserves room.
    Announce {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of unfinished tasks in the queue that is handed off.
        tasks: u64,
        /// The size of the unfinished tasks in the queue that is handed off, as counted against the
        /// queue's size limit.
        bytes: u64,
        /// An optional flag, encoded as a list. It has one entry if all due tasks have been sent,
        /// so that only delayed tasks and dead letters follow.
        has_sent_due: Trailing<bool>,
    },
    /// New owner or replica → node that is sending it a queue: lists tasks that it already has or
    /// knows to be finished, so that their bodies need not be sent.
    Has {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The ids of the tasks that the sender of this message already stores, or knows to be
        /// finished.
        ids: Vec<IdRange>,
    },
    /// New owner → former owner: asks for some more pieces of a hand-off, even if the limit of
    /// unacked pieces is reached.
    AskPieces {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Draining node → owner: asks to commit the sender's pushed tasks up to the sequence number
    /// `number` even if the queue is full, because the sender is about to stop.
    LastTasks {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The sequence number of the draining node's last pushed task that the owner is to commit.
        number: u64,
    },
}

impl Message {
    /// The bodies of all tasks in this message, in order. On a link, they are sent together as the
    /// message's second frame.
    pub(crate) fn bodies(&self) -> impl Iterator<Item = &Body> + Clone {
        let mut new: &[NewEntry] = &[];
        let mut carried: &[Carried] = &[];
        let mut entries: &[Entry] = &[];
        match self {
            Self::Tasks { tasks, .. } => new = tasks,
            Self::Give { tasks, .. } => carried = tasks,
            Self::Handoff { piece, .. }
            | Self::Replicate {
                change: Change::Merge(piece) | Change::Backlog(piece),
                ..
            } => entries = &piece.tasks,
            _ => {}
        }
        let pushed = new.iter().map(|it| &it.task);
        let carried = carried.iter().chain(entries.iter().map(|it| &it.task));
        pushed.map(|it| &it.body).chain(carried.map(|it| &it.body))
    }

    /// Copies the bodies of pushed, replicated or handed-off tasks out of the link's read buffer.
    /// Such tasks can stay at this node for long, and would keep the whole buffer in memory.
    pub(crate) fn compact(&mut self) {
        let compact = |body: &mut Body| *body = compact(body).into();
        match self {
            Self::Tasks { tasks, .. } => tasks.iter_mut().for_each(|it| compact(&mut it.task.body)),
            Self::Handoff { piece, .. }
            | Self::Replicate {
                change: Change::Merge(piece) | Change::Backlog(piece),
                ..
            } => (piece.tasks.iter_mut()).for_each(|it| compact(&mut it.task.body)),
            _ => {}
        }
    }
}

/// Splits tasks into batches of limited count and size. Each batch becomes one link message, so
/// that other messages can be sent in between.
pub(crate) fn batches<T>(
    tasks: impl IntoIterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut all = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for task in tasks {
        bytes += bytes_of(&task);
        batch.push(task);
        if batch.len() >= BATCH_TASKS || bytes >= BATCH_BYTES {
            all.push(std::mem::take(&mut batch));
            bytes = 0;
        }
    }
    if !batch.is_empty() {
        all.push(batch);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_go_in_messages_of_moderate_size() {
        let cut = |count, bytes: usize| {
            let batches = batches(vec![bytes; count], |it| *it);
            batches.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert!(cut(0, 1).is_empty());
        assert_eq!(cut(1000, 1), [512, 488]);
        assert_eq!(cut(5, 100 << 10), [3, 2]);
        assert_eq!(cut(2, 1 << 20), [1, 1]);
    }
}
