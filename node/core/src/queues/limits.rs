//! The limits of work queues at a node.

use super::copy::OVERHEAD_BYTES;

/// The limits of work queues at one node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How many tasks one queue may have, not counting dead letters. Tasks beyond this limit stay
    /// uncommitted, and wait at their pushers' nodes.
    pub queue_tasks: usize,
    /// How many bytes the tasks of one queue may take. Each task counts as its body plus 128 bytes.
    pub queue_bytes: usize,
    /// How many queues a node may own.
    pub queues: usize,
    /// How many queues without tasks and workers a node keeps. Beyond this, it forgets the oldest
    /// at once.
    pub unused_queues: usize,
    /// How many bytes the tasks of all queues that a node owns may take. Beyond this, new tasks
    /// wait at their pushers' nodes. A queue that uses less than an equal share still accepts
    /// tasks, so the total can exceed this limit.
    pub all_bytes: usize,
    /// The part of the task budget `all_bytes` that is divided equally among the queues, as room
    /// that each may always use. It is below `all_bytes` on a node with little memory. A node also
    /// accepts only one task for each 128 of these bytes, because a small task can take several
    /// times its counted size in memory.
    pub shared_bytes: usize,
    /// How many dead letters a queue may have on top of its limit of tasks. Dead letters beyond
    /// this number count against the limit of tasks, and are evicted when new tasks need the room.
    pub dead_tasks: usize,
    /// How many bytes of dead letters a queue may have on top of its byte limit for tasks. Dead
    /// letters beyond this are evicted when new tasks need the room.
    pub dead_bytes: usize,
    /// How many bytes of dead letters all queues together may have in addition to the budget for
    /// tasks.
    pub all_dead_bytes: usize,
    /// How many uncommitted tasks one pusher may have before the node stops reading from it. If the
    /// client has asked for notices from the node, the limit applies to each queue separately, and
    /// pushes beyond it are refused instead.
    pub pusher_tasks: usize,
    /// How many bytes the uncommitted tasks of one pusher may take.
    pub pusher_bytes: usize,
    /// How many bytes the uncommitted tasks of all pushers at this node may take.
    pub uncommitted_bytes: usize,
    /// How many bytes of tasks may wait to be written to one worker's socket.
    pub client_bytes: usize,
    /// How many bytes of hand-offs to one peer may be unacked. The backfills of replicas at that
    /// peer have a separate limit of the same size. The sizes of a piece and of a step of bulk work
    /// are derived from this value.
    pub window_bytes: usize,
}

impl Limits {
    /// The approximate memory that a queue without tasks takes.
    pub const EMPTY_QUEUE_BYTES: usize = 8 << 10;

    /// The minimum that a task counts against the node's budget `all_bytes`, however small the task
    /// is.
    pub(super) fn min_task_bytes(&self) -> usize {
        self.all_bytes.saturating_mul(OVERHEAD_BYTES) / self.shared_bytes.max(1)
    }

    /// The target size of the pieces in which a queue's copy is sent to another node.
    pub(super) fn piece_bytes(&self) -> usize {
        (self.window_bytes / 16).max(1)
    }

    /// How many bytes of tasks an operator retries in one step. Two disks write them again, and all
    /// acks wait meanwhile.
    pub(super) fn retry_bytes(&self) -> usize {
        (self.window_bytes / 8).max(1)
    }

    /// How many tasks are merged, marked as redelivered or dropped in one go, before the node turns
    /// to other work. By default, that takes a few milliseconds.
    pub(super) fn step_tasks(&self) -> usize {
        (self.window_bytes / 2048).max(1)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            queue_tasks: 1_000_000,
            queue_bytes: 512 << 20,
            queues: 10_000,
            unused_queues: usize::MAX,
            all_bytes: 1 << 30,
            shared_bytes: usize::MAX,
            dead_tasks: 10_000,
            dead_bytes: 64 << 20,
            all_dead_bytes: 256 << 20,
            pusher_tasks: 20_000,
            pusher_bytes: 4 << 20,
            uncommitted_bytes: 256 << 20,
            client_bytes: 256 << 20,
            window_bytes: 4 << 20,
        }
    }
}
