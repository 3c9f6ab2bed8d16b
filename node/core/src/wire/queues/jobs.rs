//! Ids and delays of tasks, and reports of progress.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{ReportedTask, TaskId};
use crate::mesh::{ClientId, Time, WorkerId};
use crate::settings::Scope;

/// The idempotency key and the delay of a task whose pusher wants an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AckedTask {
    /// The number of the task at its pusher's node.
    pub number: u64,
    /// The deduplication key: a hash of the pusher and its id for the push.
    pub key: u128,
    /// How long the task is still held back. Its highest bit marks the task of an edge.
    pub delay_ms: u64,
}

impl AckedTask {
    /// This bit of `delay_ms` marks a task from an edge. The field `key` then holds the task's id,
    /// and the task's `NewEntry::previous` is a number that the edge has assigned.
    const OF_EDGE: u64 = 1 << 63;

    /// This bit of `number` marks an extra entry, whose `delay_ms` is the age of the task.
    const AGE: u64 = 1 << 63;

    pub(crate) fn new(number: u64, key: u128, delay_ms: u64, is_of_edge: bool) -> Self {
        let delay_ms = delay_ms | if is_of_edge { Self::OF_EDGE } else { 0 };
        Self {
            number,
            key,
            delay_ms,
        }
    }

    /// For how many milliseconds the task is still held back.
    pub(crate) fn held_ms(self) -> u64 {
        self.delay_ms & !Self::OF_EDGE
    }

    pub(crate) fn of_age(number: u64, age: Time) -> Option<Self> {
        let delay_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        (delay_ms > 0).then_some(Self {
            number: number | Self::AGE,
            key: 0,
            delay_ms,
        })
    }

    /// The age of task `number` in milliseconds, if `all` has an entry for its age.
    pub(crate) fn age_in(all: &[Self], number: u64) -> Option<u64> {
        let at = all.binary_search_by_key(&(number | Self::AGE), |it| it.number);
        Some(all[at.ok()?].delay_ms)
    }

    pub(crate) fn own_id(self) -> Option<TaskId> {
        let (origin, number) = ((self.key >> 64) as u64, self.key as u64);
        (self.delay_ms >= Self::OF_EDGE).then_some(TaskId { origin, number })
    }
}

/// At a hub, the highest byte of `TaskId::origin` in all tasks that come from edges.
const EDGE_TAG: u64 = 0xED;

impl TaskId {
    /// Converts a task's id at an edge to its id at the hub, by hashing the origin. Workers see
    /// only the hash. So another edge cannot learn the original ids, and use them first to have
    /// these tasks dropped as duplicates.
    pub(crate) fn of_edge((origin, number): (u64, u64)) -> Self {
        let hash = blake3::derive_key("zmesh v1 origin of an edge", &origin.to_le_bytes());
        let origin = hash[..7]
            .iter()
            .fold(EDGE_TAG, |all, it| all << 8 | u64::from(*it));
        Self { origin, number }
    }

    /// Whether an origin may be that of an edge.
    pub(crate) fn is_edge(origin: u64) -> bool {
        origin >> 56 == EDGE_TAG
    }

    pub(crate) fn as_key(self) -> u128 {
        u128::from(self.origin) << 64 | u128::from(self.number)
    }
}

/// An attribute that few tasks have, and that is therefore sent apart from the task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Note {
    /// The task is delayed for this many more milliseconds.
    Delay(u64),
    /// The redelivery mark of the delivery whose worker reports progress, or `None` if such reports
    /// have ended.
    Progress(Option<u8>),
    /// A worker has crashed while it had the task, so the next worker gets no other task with it.
    Suspect,
    /// Why the task has last failed, for a dead letter or a delayed retry.
    Reason(#[bincode(with_serde)] Bytes),
    /// The lowest redelivery mark with which the task has not been given to a worker.
    FreeMark(u8),
    /// How often the task was revived after it had become a dead letter. In a merge, the copy with
    /// the lower number has an outdated count of attempts.
    Retries(u8),
    /// The task's worker first reported progress this many milliseconds ago. Sent after
    /// [`Note::Progress`].
    Running(u64),
    /// Deliveries with a lower redelivery mark are over, because one has exceeded the job's time
    /// limit.
    ExpiredBelow(u8),
}

/// A message about the tasks of one worker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Job {
    /// Worker's node → owner: restarts the timeout of tasks.
    Working {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker, a client of the sender.
        worker: ClientId,
        /// The tasks whose progress the worker has reported.
        reported: Vec<ReportedTask>,
        /// The tasks that wait at the worker behind a task whose progress it has reported.
        waiting: Vec<TaskId>,
    },
    /// Worker's node → all nodes: asks the owners to look for tasks that a worker has reported, but
    /// that are not assigned to any connection of the sender.
    Find {
        /// The worker, a client of the sender.
        worker: ClientId,
        /// The queues whose tasks the worker may report, if it is restricted.
        scope: Option<Arc<Scope>>,
        /// The tasks that the worker has done.
        done: Vec<TaskId>,
        /// The unfinished tasks that the worker wants to have assigned again.
        reclaimed: Vec<ReportedTask>,
    },
    /// Owner → worker's node: answers [`Job::Find`] with the tasks that are now done, or assigned
    /// to the worker again.
    Found {
        /// The queue in which the tasks were found.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The ids of the found tasks.
        tasks: Vec<TaskId>,
    },
    /// The answer to [`super::Relayed::Ended`]: a connection of the sender had these tasks.
    Applied {
        /// The connection over which the worker reported the tasks.
        worker: ClientId,
        /// The tasks whose reports the sender has applied.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: the redelivery marks of the tasks whose progress a worker has
    /// reported. Sent after each registration and before each failure, because those messages have
    /// no marks.
    Holding {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The worker's tasks, with their redelivery marks.
        tasks: Vec<ReportedTask>,
    },
    /// Owner → worker's node: asks to return the tasks that are not yet written to a worker. Only
    /// for workers that report no outcomes.
    Recall {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
    },
    /// Owner → worker's node: a job has exceeded its time limit.
    Expired {
        /// The worker's connection at its node.
        worker: ClientId,
        /// The task's id, and the redelivery mark with which the worker has reported it.
        task: ReportedTask,
    },
}
