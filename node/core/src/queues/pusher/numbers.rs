//! Numbers the tasks of this node, so that the finished ids of each queue form few ranges.

use std::collections::HashMap;

use bytes::Bytes;

/// For how many queues without uncommitted tasks the last number is remembered.
const MAX_IDLE_QUEUES: usize = 100_000;

/// One sequence of numbers for all queues.
///
/// **Invariant:** no number repeats. The range between a task's `previous` number and its own
/// contains no other task of the same queue, because the whole range is finished with the task.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    last: u64,
    /// The number of the last task of each queue without uncommitted tasks.
    idle: HashMap<Bytes, u64>,
    /// The lowest number that a new task may name as the previous task of its queue. It rises when
    /// `idle` is cleared, because it is then unknown to which queues the lower numbers belong.
    floor: u64,
}

impl Numbers {
    /// Returns the number of a new task, and the number of the previous task in its queue. `newest`
    /// is the queue's last uncommitted task, if any.
    pub(super) fn next(&mut self, queue: &Bytes, newest: Option<u64>) -> (u64, u64) {
        self.last += 1;
        let previous = newest.or_else(|| self.idle.remove(queue)).unwrap_or(0);
        (self.last, previous.max(self.floor).min(self.last - 1))
    }

    /// All tasks of a queue are committed. `newest` is the number of the last one.
    pub(super) fn note_idle(&mut self, queue: Bytes, newest: u64) {
        if self.idle.len() >= MAX_IDLE_QUEUES {
            (self.idle, self.floor) = (HashMap::new(), self.last);
        }
        self.idle.insert(queue, newest);
    }
}
