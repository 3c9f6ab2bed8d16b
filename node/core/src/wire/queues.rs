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
pub use self::piece::{Entry, FinishedIds, IdRange, MessageId, NewEntry, Piece};
pub use self::relayed::{Outcome, Relayed, ReportedTask};
pub(crate) use self::task::{AGAIN, failures, mark, merge};
pub use self::task::{Carried, Pushed, Standing, TaskId};
use super::{Body, Frame, Retired, Trailing};
use crate::memory::compact;
use crate::mesh::{ClientId, WorkerId};

/// The first link version in which replicas keep incomplete copies, and pieces can omit bodies.
pub(crate) const BACKLOG_PROTOCOL: u16 = 15;

/// Tasks in one message, and their bytes.
const BATCH_TASKS: usize = 512;
const BATCH_BYTES: usize = 256 << 10;

/// Ids without their tasks in one message.
pub(crate) const BATCH_IDS: usize = 16_384;

/// A worker of a queue, in messages from its node to the owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Registration {
    /// The queue.
    #[bincode(with_serde)]
    pub queue: Bytes,
    /// The worker, a client of the sender.
    pub worker: ClientId,
    /// Its credit: how many tasks it can have at a time, or 0 if it takes no more.
    pub credit: u32,
    /// Whether the messages of a topic stay together. Only for groups.
    pub sticky: bool,
    /// Whether it does not report outcomes. Then a task is done when its node has written it.
    pub silent: bool,
    /// It takes no tasks at the moment, because its node is about to stop or it has too much to
    /// read.
    pub leaves: bool,
    /// Tasks of the queue that it has.
    pub holding: Vec<TaskId>,
    /// The last [`Message::Give`] from this owner that its node has received.
    pub heard: u64,
}

impl Registration {
    /// A worker that takes no more tasks, and holds these.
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
    /// The task waited behind others, or a node died. It is marked as redelivered, but has not
    /// failed.
    Unlucky,
    /// The worker took too long, and this was its oldest task, so it may be the cause.
    Stuck,
    /// The worker has failed it.
    Failed,
    /// The worker has rejected it, so it becomes a dead letter.
    Rejected,
    /// The worker disconnected with several tasks. Any of them may be the cause.
    Crashed,
    /// The worker disconnected with only this task.
    CrashedAlone,
    /// The worker has failed it, and asks for a delay of this many milliseconds.
    Deferred(u64),
    /// The worker has ended a job after its time limit. That failure is already counted.
    Expired,
}

/// A change of a queue, for its replica.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Change {
    /// Starts the replica again from the beginning.
    Reset,
    /// The replica is complete. The list is empty.
    Seen(Vec<(u64, u64)>),
    /// No longer sent.
    Add(Retired),
    /// Tasks that the owner has forgotten.
    Gone(Vec<TaskId>),
    /// The attempts of a task have changed.
    Attempt {
        /// The task.
        id: TaskId,
        /// Its new [`Carried::attempt`].
        attempt: u8,
        /// Whether it is a dead letter now.
        dead: bool,
    },
    /// The replica is to be removed.
    Forget,
    /// New tasks, finished ids or message ids.
    Merge(Piece),
    /// Tasks that are finished.
    Done(Vec<TaskId>),
    /// Tasks that the owner has forgotten, because the next owner has them.
    HandedOff(Vec<TaskId>),
    /// Like [`Change::Merge`], but its tasks precede the pushed ones. Since version 15.
    Backlog(Piece),
}

/// A message from one node to another. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// No longer sent.
    Push(Retired),
    /// Owner → pusher's node: tasks are missing. Asks for all uncommitted ones.
    PushAgain {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Owner → pusher's node: its tasks up to this number are committed.
    Committed {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number.
        number: u64,
        /// Has one entry if the queue is a group that has no room for the next tasks.
        full: Trailing<bool>,
    },
    /// Owner → replica.
    Replicate {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The change before it, or 0 for a [`Change::Reset`].
        after: u64,
        /// Increases with every change of any queue, so that each has a different number.
        seq: u64,
        /// What has changed.
        change: Change,
    },
    /// Replica → owner: the replica includes everything up to this change.
    Replicated {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The change, or 0 if there is no replica.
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
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker.
        worker: ClientId,
        /// Increases with every message for this worker and queue.
        seq: u64,
        /// The tasks.
        tasks: Vec<Carried>,
    },
    /// Worker's node → owner: a worker has done these.
    Done {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The tasks.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: a worker has not done these, and no longer has them.
    Failed {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The tasks.
        tasks: Vec<TaskId>,
        /// The cause.
        why: FailureKind,
        /// The reason that the worker gave, if any.
        #[bincode(with_serde)]
        reason: Bytes,
    },
    /// No longer sent.
    Move(Retired),
    /// New owner → former owner: it and its replica have a piece.
    Moved {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The piece.
        seq: u64,
    },
    /// No longer sent.
    Ids(Retired),
    /// Owner → replica: all queues whose replica belongs to the receiver.
    Replicas(Vec<Compat<Bytes>>),
    /// A worker's command that was sent to another node than the one it concerns.
    Relayed(Relayed),
    /// Pusher's node → owner: tasks in order.
    Tasks {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of the task before them, or 0 if they begin with the first uncommitted one.
        after: u64,
        /// The tasks.
        tasks: Vec<NewEntry>,
        /// Those of them that come from acked pushes, in order.
        acked: Trailing<AckedTask>,
    },
    /// Former owner → new owner: a piece of the hand-off of a queue.
    Handoff {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Increases with every piece of any queue.
        seq: u64,
        /// Whether it is the last piece.
        last: bool,
        /// Its content.
        piece: Piece,
    },
    /// Reports of progress, and the search for tasks.
    Job(Job),
    /// Node with parked tasks or a waiting hand-off → owner: asks for [`Message::FinishedIds`].
    AskFinished {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// The answer, in any number of parts.
    FinishedIds {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Some of its finished ids.
        ids: Vec<FinishedIds>,
    },
    /// Owner → draining node with a disk: there is no replica, so it must park what it releases.
    Park,
    /// Client's node → owner or any node: asks for a [`Message::Verdict`].
    Inquire {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Increases with every inquiry of the sender.
        ticket: u64,
        /// The question.
        inquiry: Inquiry,
    },
    /// The answer.
    Verdict {
        /// That of the inquiry.
        ticket: u64,
        /// Its content.
        verdict: Verdict,
    },
    /// Owner → draining node: it has that node's tasks up to this number, but cannot commit them
    /// without a replica.
    Unreplicated {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number.
        number: u64,
    },
    /// Former owner → new owner: more pieces of a hand-off will follow. Since version 15.
    Announce {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number of its open tasks.
        tasks: u64,
        /// The bytes that they count as.
        bytes: u64,
    },
    /// New owner or replica → sender of a copy: these tasks need no bodies. Since version 15.
    Has {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// Tasks that the node has, or knows to be finished.
        ids: Vec<IdRange>,
    },
    /// New owner → former owner: asks for some pieces beyond the window. Since version 15.
    AskPieces {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Draining node → owner: its tasks up to this number cannot wait for room. Since version 15.
    LastTasks {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The number.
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

    /// Copies tasks that will wait here out of their buffer.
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
