//! Ids and delays of tasks, and reports of progress.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{ReportedTask, TaskId};
use crate::mesh::{ClientId, Time, WorkerId};
use crate::settings::Scope;

/// The id and the delay of a task from an acked push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AckedTask {
    /// [`TaskId::number`].
    pub number: u64,
    /// A hash of the pusher and its id.
    pub key: u128,
    /// How long the task is still held back. Its highest bit marks the task of an edge.
    pub delay_ms: u64,
}

impl AckedTask {
    /// Such a task has its key as its id, and its `previous` number belongs to that.
    pub(crate) const OF_EDGE: u64 = 1 << 63;

    /// With this bit in its number, an entry has the age of a task in place of its delay. Version
    /// 13 finds no task for it.
    const AGE: u64 = 1 << 63;

    pub(crate) fn of_age(number: u64, age: Time) -> Option<Self> {
        let delay_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        (delay_ms > 0).then_some(Self {
            number: number | Self::AGE,
            key: 0,
            delay_ms,
        })
    }

    /// The milliseconds that a task has waited before, if a list has them.
    pub(crate) fn age_in(all: &[Self], number: u64) -> Option<u64> {
        let at = all.binary_search_by_key(&(number | Self::AGE), |it| it.number);
        Some(all[at.ok()?].delay_ms)
    }

    pub(crate) fn own_id(self) -> Option<TaskId> {
        let (origin, number) = ((self.key >> 64) as u64, self.key as u64);
        (self.delay_ms >= Self::OF_EDGE).then_some(TaskId { origin, number })
    }
}

/// The first byte of the origin of an edge's tasks at the hub.
const EDGE_TAG: u64 = 0xED;

impl TaskId {
    /// The id at the hub of a task with this id at an edge. Workers see only the hash, so another
    /// edge cannot suppress tasks by using their ids first.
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

/// Something that few tasks of a copy have.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Note {
    /// The task is held back for this many more milliseconds.
    Delay(u64),
    /// Its worker reports progress, with this redelivery mark, or no longer does.
    Progress(Option<u8>),
    /// A worker has crashed with it, so workers get it alone.
    Suspect,
    /// Why it has last failed, for a dead letter or a delayed retry.
    Reason(#[bincode(with_serde)] Bytes),
    /// The lowest redelivery mark that no worker has.
    FreeMark(u8),
    /// How often it was retried as a dead letter. A copy with fewer retries has outdated attempts.
    Retries(u8),
    /// Follows [`Note::Progress`]: the first report was this many milliseconds ago.
    Running(u64),
    /// Jobs with a lower mark than this are over, because one has exceeded the time limit.
    ExpiredBelow(u8),
}

/// A message about the tasks of one worker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Job {
    /// Worker's node → owner: restarts the time of tasks.
    Working {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker, a client of the sender.
        worker: ClientId,
        /// The tasks whose progress it has reported.
        reported: Vec<ReportedTask>,
        /// Tasks that it has received after one that it has reported.
        waiting: Vec<TaskId>,
    },
    /// Worker's node → all nodes: a worker has reported tasks that no connection has.
    Find {
        /// The worker, a client of the sender.
        worker: ClientId,
        /// The queues whose tasks it may report, if it is restricted.
        scope: Option<Arc<Scope>>,
        /// The tasks that it has done.
        done: Vec<TaskId>,
        /// The others, which it claims.
        reclaimed: Vec<ReportedTask>,
    },
    /// Owner → worker's node: these tasks of [`Job::Find`] are done, or belong to the worker again.
    Found {
        /// Their queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker.
        worker: ClientId,
        /// The tasks.
        tasks: Vec<TaskId>,
    },
    /// The answer to [`super::Relayed::Ended`]: a connection of the sender had these tasks.
    Applied {
        /// The connection over which the worker reported them.
        worker: ClientId,
        /// The tasks.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: the marks with which a worker has reported progress. They follow each
    /// registration and precede each failure, because those have no marks.
    Holding {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker. A former owner relays this, so it need not be a client of the sender.
        worker: WorkerId,
        /// The tasks.
        tasks: Vec<ReportedTask>,
    },
    /// Owner → worker's node: asks for the unwritten tasks of a silent worker.
    Recall {
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker.
        worker: ClientId,
    },
    /// Owner → worker's node: a job has exceeded its time limit.
    Expired {
        /// The worker.
        worker: ClientId,
        /// The task, with the mark that the worker has reported.
        task: ReportedTask,
    },
}
