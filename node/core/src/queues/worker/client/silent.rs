//! Silent workers: PULL sockets, and group members without a credit. They do not report outcomes,
//! so a task is done when it has been written.

use std::collections::{BTreeSet, HashSet, VecDeque};

use bytes::Bytes;

use crate::mesh::Time;
use crate::wire::queues::TaskId;

/// The tasks that a client gets without reporting their outcomes.
///
/// **Invariant:** a task is unwritten until its last byte has been written.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Silent {
    queues: BTreeSet<Bytes>,
    /// Bytes that were taken for writing, and bytes that have been written.
    taken: u64,
    written: u64,
    unwritten: VecDeque<Unwritten>,
    /// When something was last written, or nothing was waiting.
    progress_at: Time,
}

#[derive(Debug)]
struct Unwritten {
    /// Where the task ends, in bytes since the connection began.
    end: u64,
    id: TaskId,
    /// If nothing is written for this long, the client is disconnected and others get the task.
    patience: Time,
}

impl Silent {
    pub(in crate::queues::worker) fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    pub(in crate::queues::worker) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    pub(in crate::queues::worker) fn is_of(&self, queue: &Bytes) -> bool {
        self.queues.contains(queue)
    }

    /// The client does not report tasks of this queue.
    pub(super) fn begin(&mut self, queue: Bytes) {
        self.queues.insert(queue);
    }

    /// The client reports tasks of this queue from now on, or gets none.
    pub(super) fn end(&mut self, queue: &Bytes) {
        self.queues.remove(queue);
    }

    /// Notes a task that ends after `waiting` bytes.
    pub(super) fn give(&mut self, id: TaskId, waiting: usize, patience: Time, now: Time) {
        if self.unwritten.is_empty() {
            self.progress_at = now;
        }
        let end = self.taken + waiting as u64;
        self.unwritten.push_back(Unwritten { end, id, patience });
    }

    /// The tasks that were not written.
    pub(super) fn unwritten(&self) -> HashSet<TaskId> {
        self.unwritten.iter().map(|it| it.id).collect()
    }

    /// Whether it has not read for too long.
    pub(in crate::queues::worker) fn is_stuck(&self, now: Time, resumed_at: Time) -> bool {
        let since = self.progress_at.max(resumed_at);
        let first = self.unwritten.front();
        first.is_some_and(|it| since + it.patience <= now)
    }

    /// Counts bytes that are about to be written.
    pub(super) fn take(&mut self, bytes: usize) {
        self.taken += bytes as u64;
    }

    /// More bytes have been written. Returns the tasks that are done with this.
    pub(super) fn note_written(&mut self, bytes: usize, now: Time) -> Vec<TaskId> {
        self.written += bytes as u64;
        self.progress_at = now;
        std::iter::from_fn(|| self.next_written()).collect()
    }

    fn next_written(&mut self) -> Option<TaskId> {
        let first = self.unwritten.front()?;
        if first.end > self.written {
            return None;
        }
        self.unwritten.pop_front().map(|it| it.id)
    }
}
