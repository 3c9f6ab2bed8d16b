//! Silent workers: PULL sockets, and group members without a credit. They do not report outcomes,
//! so a task is done when the driver reports it as written. For most PULL sockets, the driver waits
//! for a receipt first. Silent workers are never disconnected for being slow, because the operating
//! system would discard the written tasks that it still holds.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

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
    /// The encoded tasks, each with its end in bytes since the connection began.
    unwritten: VecDeque<(u64, TaskId)>,
    /// The queues whose owners have taken tasks back. The client gets no more tasks of these queues
    /// until it reads again.
    recalled: BTreeSet<Bytes>,
}

impl Silent {
    pub(in crate::queues::worker) fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    pub(in crate::queues::worker) fn recalled(&self) -> &BTreeSet<Bytes> {
        &self.recalled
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

    /// Notes an encoded task, which is fully written when the `waiting` bytes have been written.
    pub(super) fn give(&mut self, id: TaskId, waiting: usize) {
        self.unwritten.push_back((self.taken + waiting as u64, id));
    }

    /// The encoded tasks that were not written.
    pub(super) fn unwritten(&self) -> impl Iterator<Item = TaskId> {
        self.unwritten.iter().map(|(_, id)| *id)
    }

    /// Notes that an owner takes the tasks of a queue back. Returns `false` if the client has
    /// caught up, or they were already recalled.
    pub(super) fn recall(&mut self, queue: &Bytes) -> bool {
        !self.unwritten.is_empty() && self.recalled.insert(queue.clone())
    }

    /// Counts bytes that are about to be written.
    pub(super) fn take(&mut self, bytes: usize) {
        self.taken += bytes as u64;
    }

    /// More bytes have been written to the client. Returns the tasks that need no ack and are now
    /// fully written, and so done.
    pub(super) fn note_written(&mut self, bytes: usize) -> Vec<TaskId> {
        self.written += bytes as u64;
        let count = self.unwritten.partition_point(|it| it.0 <= self.written);
        if count > 0 {
            self.recalled.clear();
        }
        self.unwritten.drain(..count).map(|(_, id)| id).collect()
    }
}
