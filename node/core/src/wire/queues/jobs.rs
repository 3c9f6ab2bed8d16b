//! The wire types for optional attributes of tasks, such as idempotency keys and delays, and the
//! messages between nodes about tasks that run for a long time.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{ReportedTask, TaskId};
use crate::mesh::{ClientId, Time, WorkerId};
use crate::settings::Scope;
use crate::wire::edges::OutboxId;

/// The idempotency key and the delay of a task whose pusher wants an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AckedTask {
    /// The sequence number that the pusher's node has assigned to the task.
    pub number: u64,
    /// The idempotency key: a hash of the pusher's identity and of the id that the pusher gave the
    /// push.
    pub key: u128,
    /// The milliseconds left until the task may be delivered. The highest bit is a flag, which says
    /// that the task comes from an edge.
    pub delay_ms: u64,
}

impl AckedTask {
    /// This bit of `delay_ms` is set if the task comes from an edge. Such a task keeps the sequence
    /// number that the edge gave it. So `key` then holds the task's id, and the number of the
    /// preceding task (`NewEntry::previous`) is in the edge's numbering, too.
    const OF_EDGE: u64 = 1 << 63;

    /// This bit of `number` is set in an additional `AckedTask` that only carries the age of a task
    /// from an edge. Its `delay_ms` then holds that age instead of a delay.
    const AGE: u64 = 1 << 63;

    pub(crate) fn new(number: u64, key: u128, delay_ms: u64, is_of_edge: bool) -> Self {
        let delay_ms = delay_ms | if is_of_edge { Self::OF_EDGE } else { 0 };
        Self {
            number,
            key,
            delay_ms,
        }
    }

    /// The milliseconds left until the task may be delivered.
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

    /// Looks up the age in milliseconds of the task with this `number`. Ages travel as additional
    /// entries in `all`, which must be sorted by number. Returns `None` if no age was sent.
    pub(crate) fn age_in(all: &[Self], number: u64) -> Option<u64> {
        let at = all.binary_search_by_key(&(number | Self::AGE), |it| it.number);
        Some(all[at.ok()?].delay_ms)
    }

    pub(crate) fn own_id(self) -> Option<TaskId> {
        let origin = (self.key >> 64) as u64;
        let number = self.key as u64;
        (self.delay_ms >= Self::OF_EDGE).then_some(TaskId { origin, number })
    }
}

/// A hub sets the highest byte of `TaskId::origin` to this tag in all tasks that come from edges,
/// to recognise them by their ids.
const EDGE_TAG: u64 = 0xED;

impl TaskId {
    /// Converts a task's id at an edge to its id at the hub, by hashing the origin.
    ///
    /// Workers see only the hash, so a malicious edge cannot learn the origin of another edge's
    /// ids. With that origin, it could push tasks under the other edge's future ids, and the hub
    /// would drop the real tasks as duplicates.
    pub(crate) fn of_edge(id: OutboxId) -> Self {
        let (origin, number) = id;
        let hash = blake3::derive_key("zmesh v1 origin of an edge", &origin.to_le_bytes());
        let origin = hash[..7]
            .iter()
            .fold(EDGE_TAG, |all, it| all << 8 | u64::from(*it));
        Self { origin, number }
    }

    /// Whether the origin in a task's id has the tag that a hub gives to tasks from edges. The
    /// random id of an ordinary process can have that tag by chance.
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
    /// Says that a worker is reporting progress on the task. The number is the redelivery mark with
    /// which that worker got the task. `None` says that no worker reports progress any more.
    Progress(Option<u8>),
    /// The task may have crashed a worker. So its next worker must have no other task at the same
    /// time.
    Suspect,
    /// The text that explains the task's last failure. Only dead letters and tasks that wait for a
    /// delayed retry have it.
    Reason(#[bincode(with_serde)] Bytes),
    /// The lowest redelivery mark that the task's next delivery may use. The mark is a number in
    /// the id that a worker gets, and tells the deliveries of one task apart.
    FreeMark(u8),
    /// How often the task was put back into its queue after it had become a dead letter. If two
    /// copies of the task differ in this number, a merge takes the count of failures from the copy
    /// with the higher number.
    Retries(u8),
    /// The task's worker first reported progress this many milliseconds ago. Sent after
    /// [`Note::Progress`].
    Running(u64),
    /// A delivery of the task has exceeded the time limit for jobs. A worker that got the task with
    /// a redelivery mark below this number can no longer claim it by reporting progress.
    ExpiredBelow(u8),
}

/// A message between nodes about the tasks that one worker has got, for example about their
/// progress.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Job {
    /// Worker's node → owner: a worker has reported progress, so the owner must restart the
    /// timeouts of the listed tasks.
    Working {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection to the node that sends this message.
        worker: ClientId,
        /// The tasks whose progress the worker has reported.
        reported: Vec<ReportedTask>,
        /// The tasks that the worker got after the one that it is still working on. Their timeouts
        /// restart, too.
        waiting: Vec<TaskId>,
    },
    /// Worker's node → all nodes: a worker has reported on tasks that are not assigned to any
    /// client of its node. A report names no queue, so each receiver looks for the tasks in its own
    /// queues.
    Find {
        /// The worker's connection to the node that sends this message.
        worker: ClientId,
        /// The queues on whose tasks the worker may report, or `None` if the worker is not a
        /// restricted client.
        scope: Option<Arc<Scope>>,
        /// The tasks that the worker has done.
        done: Vec<TaskId>,
        /// The tasks that the worker still has, for example from before a reconnect. Their owners
        /// are asked to assign them to this worker again.
        reclaimed: Vec<ReportedTask>,
    },
    /// Owner → worker's node: answers [`Job::Find`]. The owner has found these tasks, and has
    /// either finished them or assigned them to the reporting worker again.
    Found {
        /// The queue in which the tasks were found.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The ids of the found tasks.
        tasks: Vec<TaskId>,
    },
    /// Any node → the node that has forwarded a worker's reports: the reports on these tasks are
    /// dealt with, so the receiver can stop searching for the tasks. Answers
    /// [`super::Relayed::Ended`], or a [`Job::Find`] with outdated reports.
    Applied {
        /// The connection over which the worker reported the tasks.
        worker: ClientId,
        /// The tasks for which the sending node has dealt with the worker's reports.
        tasks: Vec<TaskId>,
    },
    /// Worker's node → owner: lists tasks that a worker has reported as running or failed. Their
    /// redelivery marks tell the owner which delivery of each task the worker has.
    ///
    /// This message follows the worker's registration and precedes a report of failure, because
    /// those messages name tasks without their marks.
    Holding {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's node and its connection there. The node is named because a former owner of
        /// the queue may forward this message.
        worker: WorkerId,
        /// The worker's tasks, with their redelivery marks.
        tasks: Vec<ReportedTask>,
    },
    /// Owner → worker's node: asks to give back a worker's tasks that are not yet written to its
    /// socket, so that an idle worker can get them. Only used for workers that never report tasks
    /// as done or failed.
    Recall {
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
    },
    /// Owner → worker's node: a worker has been working on a task for longer than the queue's time
    /// limit for jobs allows.
    Expired {
        /// The worker's connection at its node.
        worker: ClientId,
        /// The task's id, and the redelivery mark with which the worker has reported it.
        task: ReportedTask,
    },
}
