//! The current JSON types of work queues and their tasks.

use serde::{Deserialize, Serialize};

use super::{Frame, Worker, WorkerTotals};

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
    /// Whether an operator has paused it.
    #[serde(default)]
    pub paused: bool,
    /// For how many seconds all its tasks have failed, if it is in an outage.
    #[serde(default)]
    pub outage_for_seconds: Option<f64>,
    /// Whether the queue is full, and accepts no more tasks.
    #[serde(default)]
    pub full: bool,
    /// Whether the queue has received only single-frame tasks, and has never had a worker.
    #[serde(default)]
    pub stray: bool,
    /// For how many seconds its oldest task has waited for a worker.
    #[serde(default)]
    pub oldest_seconds: Option<f64>,
    /// Whether `oldest_seconds` exceeds the queue's `warn-after`.
    #[serde(default)]
    pub behind: bool,
    /// Its `warn-after`, if a rule sets it. Tasks may then wait that long without workers.
    #[serde(default)]
    pub warn_after_seconds: Option<f64>,
    /// For how many seconds tasks have failed without any success, if that exceeds the queue's
    /// `warn-after`.
    #[serde(default)]
    pub failing_for_seconds: Option<f64>,
    /// The reason of the last of these failures.
    #[serde(default)]
    pub failing_reason: String,
    /// The workers that fail all their tasks, although other workers then complete them.
    #[serde(default)]
    pub broken_workers: Vec<Worker>,
    /// The task that has been in flight for the longest time.
    #[serde(default)]
    pub longest_job: Option<LongestJob>,
    /// In a sticky group, the topic that has waited longest behind a failing message.
    #[serde(default)]
    pub blocked_topic: Option<BlockedTopic>,
    /// The task that has been failing for the longest time.
    #[serde(default)]
    pub failing_task: Option<FailingTask>,
    /// Whether `owner` is handing the queue off. If so, its workers are already at the next owner.
    #[serde(default)]
    pub moving_away: bool,
}

/// A task in flight.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LongestJob {
    /// Its id.
    pub id: String,
    /// Its worker.
    pub worker: Worker,
    /// For how long this task has been its worker's oldest task.
    pub seconds: f64,
    /// Whether `seconds` exceeds what the queue's `time`, `time-limit` and `warn-after` permit.
    pub overdue: bool,
}

/// A task that has failed several times, and is still to be done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailingTask {
    /// Its id.
    pub id: String,
    /// The reason of its last failure, if the owner knows it.
    pub reason: String,
    /// The time since its first failure at this owner.
    pub seconds: f64,
    /// Whether `seconds` exceeds the queue's `warn-after`.
    pub overdue: bool,
}

/// A failing message of a sticky group, which holds up the later messages of its topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BlockedTopic {
    /// The id of the failing message.
    pub id: String,
    /// Its topic, cut to 255 bytes.
    pub topic: String,
    /// The reason of its last failure, if the owner knows it.
    pub reason: String,
    /// For how long the topic's next message has waited.
    pub seconds: f64,
    /// Whether `seconds` exceeds the queue's `warn-after`.
    pub overdue: bool,
}

/// `GET /api/v1/dead-tasks?queue=NAME`: the dead letters of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeadTasks {
    /// Oldest first; at most 1000.
    pub tasks: Vec<DeadTask>,
    /// Names of members that did not answer: their dead letters are missing.
    #[serde(default)]
    pub silent: Vec<String>,
    /// How many dead letters match the request's `reason`. Older nodes do not report this.
    #[serde(default)]
    pub matching: Option<u64>,
    /// How many further dead letters there are.
    #[serde(default)]
    pub unlisted: u64,
    /// The ids of the unlisted dead letters, if the request has `ids=true`.
    #[serde(default)]
    pub unlisted_ids: Vec<String>,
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
    /// The time since the task was first due. Older nodes do not report this.
    #[serde(default)]
    pub age_seconds: Option<f64>,
    /// The task's frames, each truncated to 1000 bytes; bytes that are not UTF-8 are shown as
    /// U+FFFD.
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

/// `GET /api/v1/dead-task?queue=NAME&id=ID&offset=N`: a part of a dead letter, byte for byte.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadTaskPart {
    /// Its id.
    pub id: String,
    /// How often it has failed.
    pub attempts: u8,
    /// The reason of its last failure.
    pub reason: String,
    /// The size of each frame.
    pub frame_bytes: Vec<usize>,
    /// Up to 256 KiB of the concatenated frames, starting at `offset`, in Base64.
    pub data: String,
    /// The `offset` of the next part, if there is one.
    pub next: Option<usize>,
}

/// `GET /api/v1/running-tasks?queue=NAME`: the tasks in flight of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningTasks {
    /// Oldest first; at most `limit` or 1000.
    pub tasks: Vec<RunningTask>,
    /// Names of members that did not answer: their tasks are missing.
    pub silent: Vec<String>,
}

/// One task in flight.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningTask {
    /// Its id.
    pub id: String,
    /// How often it has failed.
    pub attempts: u8,
    /// The reason of its last failure, if the owner knows it.
    #[serde(default)]
    pub reason: String,
    /// The node of its worker, unless the task waits for a lost worker to return.
    pub node: Option<String>,
    /// The worker's id in that node's `connections`.
    pub worker: Option<u64>,
    /// How long it has been in flight.
    pub age_seconds: f64,
    /// Whether its worker sends `$zmesh.working`.
    pub reports_progress: bool,
    /// The task's frames as text, each truncated to 1000 bytes.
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

/// The answer if a queue is paused or resumed. The owner and its replica have the change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Paused {
    /// Whether the queue is paused now.
    pub paused: bool,
}
