//! Messages between nodes about work queues.

mod inquiries;
mod jobs;
mod piece;
mod relayed;
mod task;

use bincode::serde::Compat;
use bincode::{Decode, Encode};
use bytes::Bytes;

pub use self::inquiries::{Inquiry, Verdict};
pub use self::jobs::{AckedTask, Job, Note};
pub(crate) use self::piece::PauseCommand;
pub use self::piece::{Entry, FinishedIds, IdRange, MessageId, NewEntry, Piece};
pub use self::relayed::{Outcome, Relayed, ReportedTask};
pub use self::task::{Attempts, Carried, Pushed, Standing, TaskId};
use super::{Body, Frame, Retired, Trailing};
use crate::memory::compact;
use crate::mesh::{ClientId, WorkerId};

/// The first link version in which replicas keep incomplete copies, and pieces can omit bodies.
pub(crate) const BACKLOG_PROTOCOL: u16 = 15;

/// The most tasks in one message.
const BATCH_TASKS: usize = 512;
const BATCH_BYTES: usize = 256 << 10;

/// The most task ids in one message that has no bodies.
pub(crate) const BATCH_IDS: usize = 16_384;

/// A worker of a queue, in messages from its node to the owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Registration {
    /// The name of the queue.
    #[bincode(with_serde)]
    pub queue: Bytes,
    /// The worker, a client of the sender.
    pub worker: ClientId,
    /// The worker's credit: how many tasks it can have at a time, or 0 if it takes no more.
    pub credit: u32,
    /// Whether all messages of a topic go to the same member. Only for groups.
    pub sticky: bool,
    /// Whether the worker sends no outcomes. A task then counts as done once it is written to the
    /// worker's connection.
    pub silent: bool,
    /// The worker takes no tasks at the moment, because its node is about to stop or it has too
    /// much to read.
    pub leaves: bool,
    /// Tasks of the queue that the worker has.
    pub holding: Vec<TaskId>,
    /// The number of the last [`Message::Give`] that the worker's node has received from this
    /// owner.
    pub heard: u64,
}

impl Registration {
    /// The registration of a worker that takes no more tasks, but still has the tasks in `holding`.
    pub(crate) fn end(queue: Bytes, worker: ClientId, holding: Vec<TaskId>, heard: u64) -> Self {
        Self {
            queue,
            worker,
            credit: 0,
            sticky: false,
            silent: false,
            leaves: false,
            holding,
            heard,
        }
    }
}

/// Why a worker has not done a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum FailureKind {
    /// The worker had gone before it got the task. So the task was not delivered.
    Unseen,
    /// The task is not to blame: it waited behind other tasks at the worker, or a node died. It is
    /// marked as redelivered, but no failure is counted.
    Unlucky,
    /// The worker has timed out. This was its oldest task, and so may have blocked it.
    Stuck,
    /// The worker has failed the task.
    Failed,
    /// The worker has rejected the task, so it becomes a dead letter.
    Rejected,
    /// The worker disconnected with several tasks. Any of them may be the cause.
    Crashed,
    /// The worker disconnected with only this task.
    CrashedAlone,
    /// The worker has failed the task, and asks for a delay of this many milliseconds.
    Deferred(u64),
    /// The worker has ended a job after its time limit. That failure is already counted.
    Expired,
}

/// A change of a queue, for its replica.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Change {
    /// A new transfer of the whole queue to the replica begins.
    Reset,
    /// The replica has received the whole queue. The list is always empty.
    Seen(Vec<(u64, u64)>),
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Add(Retired),
    /// Tasks that the owner has dropped without finishing them.
    Gone(Vec<TaskId>),
    /// The attempts of a task have changed.
    Attempt {
        /// The task.
        id: TaskId,
        /// The task's new [`Carried::attempt`].
        attempt: Attempts,
        /// Whether the task is a dead letter now.
        dead: bool,
    },
    /// The replica is to be removed.
    Forget,
    /// Adds new tasks, finished ids or idempotency keys to the replica.
    Merge(Piece),
    /// Tasks that are finished.
    Done(Vec<TaskId>),
    /// Tasks that the owner has forgotten, because the next owner has them.
    HandedOff(Vec<TaskId>),
    /// Like [`Change::Merge`], for older tasks that go before the newly pushed tasks. Since version
    /// 15.
    Backlog(Piece),
}

/// A message from one node to another. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Push(Retired),
    /// Owner → pusher's node: tasks are missing. Asks for all uncommitted ones.
    PushAgain {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Owner → pusher's node: its tasks up to this number are committed.
    Committed {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the last committed task.
        number: u64,
        /// Has one entry if the queue is a group that has no room for the next tasks.
        full: Trailing<bool>,
    },
    /// Owner → replica: the next change of a queue.
    Replicate {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the queue's previous change, or 0 for a [`Change::Reset`].
        after: u64,
        /// Increases with every change of any queue, so that each has a different number.
        seq: u64,
        /// The change that the replica must apply.
        change: Change,
    },
    /// Replica → owner: the replica includes everything up to this change.
    Replicated {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the last applied change, or 0 if the sender has no replica.
        seq: u64,
    },
    /// Worker's node → owner: all its workers for queues of this owner.
    Registrations(Vec<Registration>),
    /// Worker's node → owner: a worker was added, changed or removed.
    Registration(Registration),
    /// Owner → worker's node: asks for [`Message::Registrations`].
    TellRegistrations,
    /// Owner → worker's node: tasks for a worker.
    Give {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// Increases with every message for this worker and queue.
        seq: u64,
        /// The tasks to deliver, in order.
        tasks: Vec<Carried>,
    },
    /// Worker's node → owner: a worker has done these tasks.
    Done {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The ids of the finished tasks.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: a worker has not done these tasks, and no longer has them.
    Failed {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The ids of the returned tasks.
        tasks: Vec<TaskId>,
        /// The cause, which decides whether the attempt counts as a failure.
        why: FailureKind,
        /// The reason that the worker gave, if any.
        #[bincode(with_serde)]
        reason: Bytes,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Move(Retired),
    /// New owner → former owner: the new owner and its replica have a piece of a hand-off.
    Moved {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the confirmed piece.
        seq: u64,
    },
    /// No longer sent. The variant stays so that later variants keep their numbers.
    Ids(Retired),
    /// Owner → replica: all queues whose replica belongs to the receiver.
    Replicas(Vec<Compat<Bytes>>),
    /// A worker's command that was sent to another node than the one it concerns.
    Relayed(Relayed),
    /// Pusher's node → owner: tasks in order.
    Tasks {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the task before this batch, or 0 if the batch begins with the first
        /// uncommitted task.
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
        /// Increases with every piece of any queue.
        seq: u64,
        /// Whether it is the last piece.
        last: bool,
        /// The tasks and ids that are handed off.
        piece: Piece,
    },
    /// A message about long jobs: reports of progress, and the search for reported tasks.
    Job(Job),
    /// Node with parked tasks or a waiting hand-off → owner: asks for [`Message::FinishedIds`].
    AskFinished {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Answers [`Message::AskFinished`]. A long answer takes several messages.
    FinishedIds {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Some of the queue's finished ids.
        ids: Vec<FinishedIds>,
    },
    /// Owner → draining node with a disk: the owner has no replica, so the receiver must leave the
    /// tasks that it hands off on its disk.
    Park,
    /// Client's node → owner or any node: asks for a [`Message::Verdict`].
    Inquire {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Increases with every inquiry of the sender.
        ticket: u64,
        /// The question about the queue or one of its tasks.
        inquiry: Inquiry,
    },
    /// Answers [`Message::Inquire`].
    Verdict {
        /// The ticket of the inquiry that is answered.
        ticket: u64,
        /// The result of the inquiry.
        verdict: Verdict,
    },
    /// Owner → draining node: the owner has the receiver's tasks up to this number, but cannot
    /// commit them without a replica.
    Unreplicated {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the last task that the owner has.
        number: u64,
    },
    /// Former owner → new owner: more pieces of a hand-off will follow. Since version 15.
    Announce {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the queue's open tasks.
        tasks: u64,
        /// The bytes that the queue's open tasks count towards the limits.
        bytes: u64,
    },
    /// New owner or replica → sender of a copy: these tasks need no bodies. Since version 15.
    Has {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Tasks that the node has, or knows to be finished.
        ids: Vec<IdRange>,
    },
    /// New owner → former owner: asks for some more pieces of a hand-off, even if the limit of
    /// unacked pieces is reached. Since version 15.
    AskPieces {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Draining node → owner: the sender is about to stop, so its pushed tasks up to this number
    /// cannot wait for room in the queue. Since version 15.
    LastTasks {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the draining node's last task.
        number: u64,
    },
}

impl Message {
    /// The bodies of all tasks in order. They form the second frame.
    pub(crate) fn bodies(&self) -> impl Iterator<Item = &Body> + Clone {
        let (mut new, mut carried, mut entries): (&[NewEntry], &[Carried], &[Entry]) =
            Default::default();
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

    /// Copies the bodies of tasks that will wait at this node, so that they do not keep the link's
    /// read buffer in memory.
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

/// Splits tasks into messages of moderate size, so that other messages can be sent in between.
pub(crate) fn batches<T>(
    tasks: impl IntoIterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let (mut all, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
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
