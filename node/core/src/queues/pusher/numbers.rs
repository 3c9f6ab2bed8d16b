//! Gives sequence numbers to the tasks that this node's clients push. Each task also names the
//! previous number in its queue, so that a queue can store its finished ids as a few ranges without
//! gaps.

use std::collections::HashMap;

use bytes::Bytes;

/// For how many queues this node remembers the sequence number of the last task that it has pushed
/// there, after all its tasks for the queue are committed.
const MAX_IDLE_QUEUES: usize = 100_000;

/// Gives sequence numbers to the tasks that this node's clients push, from one counter for all
/// queues.
///
/// **Invariant:** no number repeats. Each task names a `previous` number, and no task of the same
/// queue lies between the two. That matters because finishing the task records all numbers in
/// between as finished in its queue.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    last: u64,
    /// For each queue for which this node has no uncommitted tasks, the sequence number of the last
    /// task that it has pushed there.
    idle: HashMap<Bytes, u64>,
    /// The lowest sequence number that a new task may name as its predecessor in its queue. It is
    /// raised to the newest number when the map `idle` overflows and is cleared, because the real
    /// predecessors are then unknown.
    floor: u64,
}

impl Numbers {
    /// Returns the sequence number for a new task, and that of this node's previous task in the
    /// same queue. `newest` is the number of this node's last uncommitted task for the queue, if
    /// any.
    pub(super) fn next(&mut self, queue: &Bytes, newest: Option<u64>) -> (u64, u64) {
        self.last += 1;
        let previous = newest.or_else(|| self.idle.remove(queue)).unwrap_or(0);
        (self.last, previous.max(self.floor).min(self.last - 1))
    }

    /// Remembers `newest`, the sequence number of this node's last task for `queue`, so that the
    /// next task can name it as its predecessor. Called when all of this node's tasks for the queue
    /// are committed.
    pub(super) fn note_idle(&mut self, queue: Bytes, newest: u64) {
        if self.idle.len() >= MAX_IDLE_QUEUES {
            self.idle = HashMap::new();
            self.floor = self.last;
        }
        self.idle.insert(queue, newest);
    }
}
