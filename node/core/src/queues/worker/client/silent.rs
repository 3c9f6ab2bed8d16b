//! Silent workers, which do not report the outcomes of tasks: PULL sockets, and clients that join a
//! group without a credit.
//!
//! Their task is done when the driver reports it as written to the socket. For most PULL sockets,
//! the driver first waits until the client's side has confirmed the arrival. Silent workers are
//! never disconnected for being slow, because the operating system would discard the tasks that are
//! still in its socket buffer.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::wire::queues::TaskId;

/// Tracks the tasks of a worker that does not ack, such as a PULL socket. Such a task is done once
/// it is written to the socket.
///
/// **Invariant:** a task stays in `unwritten` until its last byte has been written.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Silent {
    queues: BTreeSet<Bytes>,
    /// How many bytes the driver has taken to write to this worker's socket. `written` counts those
    /// that it has written.
    taken: u64,
    written: u64,
    /// The tasks that are encoded but not yet fully written to the socket. Each has the offset of
    /// its end in all bytes that the queues send over this connection.
    unwritten: VecDeque<(u64, TaskId)>,
    /// The queues whose owners have taken tasks back from this worker, because it was slow. It gets
    /// no more tasks of these queues until it reads from its socket again.
    recalled: BTreeSet<Bytes>,
}

impl Silent {
    pub(in crate::queues::worker) fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    pub(in crate::queues::worker) fn recalled(&self) -> &BTreeSet<Bytes> {
        &self.recalled
    }

    pub(in crate::queues::worker) fn has_queue(&self, queue: &Bytes) -> bool {
        self.queues.contains(queue)
    }

    /// Records that the worker does not ack the tasks of `queue`, so they are done once they are
    /// written to its socket.
    pub(super) fn begin(&mut self, queue: Bytes) {
        self.queues.insert(queue);
    }

    /// Removes `queue` from the queues whose tasks the worker does not ack. Either the worker acks
    /// them from now on, or it has left the queue.
    pub(super) fn end(&mut self, queue: &Bytes) {
        self.queues.remove(queue);
    }

    /// Records where a newly encoded task ends in the output for the worker's socket. `waiting` is
    /// the number of bytes that the driver has yet to take, including this task.
    pub(super) fn give(&mut self, id: TaskId, waiting: usize) {
        self.unwritten.push_back((self.taken + waiting as u64, id));
    }

    /// The tasks that are encoded, but not yet fully written to the worker's socket.
    pub(super) fn unwritten(&self) -> impl Iterator<Item = TaskId> {
        self.unwritten.iter().map(|(_, id)| *id)
    }

    /// Records that the owner of `queue` takes its tasks back from this slow worker. Returns
    /// `false` if no task is being written to the worker any more, or if the recall is already
    /// recorded.
    pub(super) fn recall(&mut self, queue: &Bytes) -> bool {
        !self.unwritten.is_empty() && self.recalled.insert(queue.clone())
    }

    /// Counts bytes that the driver has taken to write to the worker's socket.
    pub(super) fn take(&mut self, bytes: usize) {
        self.taken += bytes as u64;
    }

    /// More bytes have been written to the client. Returns the tasks that need no ack and are now
    /// fully written, and so done.
    pub(super) fn note_written(&mut self, bytes: usize) -> Vec<TaskId> {
        self.written += bytes as u64;
        let count = self
            .unwritten
            .partition_point(|(end, _)| *end <= self.written);
        if count > 0 {
            self.recalled.clear();
        }
        self.unwritten.drain(..count).map(|(_, id)| id).collect()
    }
}
