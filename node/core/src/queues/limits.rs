//! The limits of work queues at a node.

use super::copy::OVERHEAD_BYTES;

/// The limits of work queues at one node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Tasks of one queue, without dead letters. Further tasks stay at their pushers' nodes.
    pub queue_tasks: usize,
    /// The bytes of the tasks of one queue, plus 128 for each.
    pub queue_bytes: usize,
    /// How many queues a node may own.
    pub queues: usize,
    /// How many queues without tasks and workers a node keeps. Beyond this, it forgets the oldest
    /// at once.
    pub unused_queues: usize,
    /// Bytes of the tasks of all queues. Further tasks stay at their pushers, but each queue may
    /// always have an equal share, so the total can exceed this limit.
    pub all_bytes: usize,
    /// The part of `all_bytes` that is divided equally among the queues, as room that each may
    /// always use. It is less than the whole if memory is short. It also limits the number of
    /// tasks, because a small task can take several times the bytes that it counts as.
    pub shared_bytes: usize,
    /// How many dead letters a queue may have in addition to its limit of tasks. Further dead
    /// letters count against that limit, and new tasks evict them.
    pub dead_tasks: usize,
    /// How many bytes of dead letters a queue may have in addition to its limit for tasks. New
    /// tasks can evict the excess.
    pub dead_bytes: usize,
    /// How many bytes of dead letters all queues together may have in addition to the budget for
    /// tasks.
    pub all_dead_bytes: usize,
    /// Uncommitted tasks of one pusher. The node stops reading from a pusher that has this many.
    /// For a client with notices, the limit applies to each queue, and further pushes are refused.
    pub pusher_tasks: usize,
    /// Bytes of the uncommitted tasks of one pusher.
    pub pusher_bytes: usize,
    /// Bytes of the uncommitted tasks of all pushers.
    pub uncommitted_bytes: usize,
    /// How many bytes may wait to be written to one worker.
    pub client_bytes: usize,
    /// How many bytes of hand-offs to one peer may be unacked. The same limit applies to filling
    /// new replicas there. `piece_bytes` and `step_tasks` are derived from it.
    pub window_bytes: usize,
}

impl Limits {
    /// About the memory of a queue without tasks.
    pub const EMPTY_QUEUE_BYTES: usize = 8 << 10;

    /// The minimum that a task counts against the node's budget `all_bytes`, however small the task
    /// is.
    pub(super) fn min_task_bytes(&self) -> usize {
        self.all_bytes.saturating_mul(OVERHEAD_BYTES) / self.shared_bytes.max(1)
    }

    /// The size of a piece of a copy.
    pub(super) fn piece_bytes(&self) -> usize {
        (self.window_bytes / 16).max(1)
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
