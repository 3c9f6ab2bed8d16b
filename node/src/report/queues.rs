//! The JSON types of the routes for work queues, and of tasks in `/api/v1/overview`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use super::{Worker, WorkerTotals};

/// `GET /api/v1/queues`: the work queues of the whole mesh, as their owners know them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Queues {
    /// Sorted by name; at most 10,000 of each owner.
    pub queues: Vec<Queue>,
    /// Names of members that did not answer: their queues are missing.
    #[serde(default)]
    pub silent: Vec<String>,
}

/// One queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    /// Its name; bytes that are not text are written as `\xff`.
    pub name: String,
    /// The node that owns the queue. During a hand-off, two nodes can have some of its tasks.
    pub owner: String,
    /// The node that has the replica, if there is another node.
    pub copy: Option<String>,
    /// Whether the replica is complete. If so, no task is lost when the owner dies.
    pub copied: bool,
    /// For how many seconds the replica has been incomplete, although there is another node.
    #[serde(default)]
    pub uncopied_for_seconds: Option<f64>,
    /// How many of the two nodes, owner and replica, store the queue on a disk.
    #[serde(default)]
    pub disks: u8,
    /// Tasks that wait for a worker.
    pub ready: u64,
    /// Tasks that wait for the end of their delay.
    #[serde(default)]
    pub delayed: u64,
    /// Tasks in flight.
    pub given: u64,
    /// Dead letters.
    pub dead: u64,
    /// Uncommitted tasks, which wait for the replica or for room in the queue. Their pushers may
    /// have to wait, too.
    pub untaken: u64,
    /// Bytes of all tasks, counting 128 extra bytes per task.
    pub bytes: u64,
    /// Deliveries of tasks to workers, since this node became the owner.
    pub given_total: u64,
    /// How many of these deliveries were redeliveries.
    pub again_total: u64,
    /// Tasks that were done, since this node became the owner.
    pub done_total: u64,
    /// Tasks that became dead letters, since this node became the owner.
    #[serde(default)]
    pub dead_total: u64,
    /// Totals of its workers.
    #[serde(default)]
    pub staff: WorkerTotals,
    /// Each worker, sorted by the node's instance and the worker's id; empty in `/api/v1/mesh`.
    pub workers: Vec<Worker>,
}

/// Tasks at one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Tasks {
    /// Committed tasks of its pushers, since start.
    pub pushed_total: u64,
    /// Uncommitted tasks of its pushers.
    pub untaken: u64,
    /// Tasks of queues here that were done, since start.
    pub done_total: u64,
    /// Tasks of queues here that became dead letters, since start.
    pub dead_total: u64,
    /// Tasks of queues here that wait for a worker.
    pub ready: u64,
    /// The `ready` tasks whose queues have no worker.
    pub unattended: u64,
    /// Tasks of queues here that are in flight.
    pub given: u64,
    /// Dead letters of queues here.
    pub dead: u64,
    /// Queues that this node owns.
    pub queues: u64,
    /// Its clients that are workers for a queue.
    pub workers: u64,
    /// Queues that have received only single-frame tasks, and have never had a worker.
    #[serde(default)]
    pub stray_queues: u64,
}

/// `GET /api/v1/dead-tasks?queue=NAME`: the dead letters of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeadTasks {
    /// Oldest first; at most 1000.
    pub tasks: Vec<DeadTask>,
    /// Names of members that did not answer: their dead letters are missing.
    #[serde(default)]
    pub silent: Vec<String>,
}

/// The answer to `POST /api/v1/dead-tasks?queue=NAME`, which gives the dead letters of a queue to
/// workers again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Retried {
    /// Number of these tasks.
    pub tasks: u64,
    /// Names of members that did not answer, which may have more dead letters.
    #[serde(default)]
    pub silent: Vec<String>,
}

/// One dead letter.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeadTask {
    /// Its id.
    pub id: String,
    /// How often it has failed.
    pub attempts: u8,
    /// The reason that the last worker gave. If the worker disconnected or took too long, the node
    /// gives the reason.
    #[serde(default)]
    pub reason: String,
    /// The task's frames, each truncated to 1000 bytes; bytes that are not UTF-8 are shown as
    /// U+FFFD.
    pub frames: Vec<String>,
}

/// `GET /api/v1/tasks?queue=NAME`: the tasks of a queue that wait for a worker or for the end of
/// their delay.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingTasks {
    /// The first tasks, in order; at most `limit` or 1000.
    pub tasks: Vec<WaitingTask>,
    /// Names of members that did not answer: their tasks are missing.
    pub silent: Vec<String>,
}

/// One waiting task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingTask {
    /// Its id.
    pub id: String,
    /// How often it has failed.
    pub attempts: u8,
    /// The reason of its last failure, if the owner knows it.
    #[serde(default)]
    pub reason: String,
    /// The time since the task was first due. Older nodes do not report this.
    #[serde(default)]
    pub age_seconds: Option<f64>,
    /// How long it is still held back.
    pub delay_seconds: f64,
    /// Its frames, as in [`DeadTask::frames`].
    pub frames: Vec<String>,
    /// The task's frames in a lossless encoding, up to 1000 bytes of each.
    #[serde(default)]
    pub payload: Vec<Frame>,
    /// The total size of the frames before truncation.
    #[serde(default)]
    pub bytes: u64,
    /// Whether any frame is truncated.
    #[serde(default)]
    pub truncated: bool,
}

/// The answer if a queue is purged or deleted, or one dead letter is retried or discarded. The
/// owner and its replica have the change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Changed {
    /// The number of affected tasks.
    pub tasks: u64,
}

/// A frame in a lossless encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Frame {
    /// A frame that is valid UTF-8.
    Text(String),
    /// A frame that is not valid UTF-8.
    Binary {
        /// The frame's bytes in Base64.
        base64: String,
    },
}

impl Frame {
    /// The frame with these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.into()),
            Err(_) => Self::Binary {
                base64: BASE64_STANDARD.encode(bytes),
            },
        }
    }
}
