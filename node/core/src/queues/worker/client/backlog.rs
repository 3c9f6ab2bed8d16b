//! The tasks and errors that wait to be written to a worker.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::in_flight::{Tasks, mark_unwritten};
use super::silent::Silent;
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::Instance;
use crate::wire::queues::{Carried, TaskId};
use crate::workers::{Outbound, OutboundStats};

/// Waiting tasks are encoded until this many bytes are ready for one write to the worker's socket.
const WRITE_BYTES: usize = 32 << 10;

/// The tasks and errors that wait to be written to one worker.
///
/// **Invariant:** tasks are written in the order in which they were added. `waiting_bytes` is the
/// size of the bodies in `waiting`.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Backlog {
    /// The tasks that wait to be written to the worker. They are encoded only just before the
    /// write, so that they can still be marked as redelivered, or returned to their queue's owner.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    out: Outbound,
    /// Too many bytes wait to be written to the worker. It gets no new tasks until they have fallen
    /// to half the limit.
    is_full: bool,
}

#[derive(Debug)]
struct Waiting {
    task: Carried,
    /// The queue owner that sent the task to this node.
    owner: Instance,
    /// Whether the task is written to the worker without its id, because the worker does not ack.
    is_plain: bool,
}

impl Backlog {
    pub(in crate::queues::worker) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Flags the backlog as full if at least `limit` bytes wait for the worker. This is called
    /// before new tasks are added, so that even a task larger than the limit is accepted.
    pub(super) fn check(&mut self, limit: usize) {
        self.is_full |= self.unread() >= limit;
    }

    /// The bytes that wait to be written to the worker.
    pub(super) fn unread(&self) -> usize {
        self.out.bytes() + self.waiting_bytes
    }

    pub(in crate::queues::worker) fn stats(&self) -> OutboundStats {
        let mut stats = self.out.stats();
        stats.waiting.messages += self.waiting.len() as u64;
        stats.waiting.bytes += self.waiting_bytes as u64;
        stats
    }

    /// Adds a task to those that wait to be written to the worker. Returns `true` if the backlog
    /// was empty, in which case the caller must wake the driver.
    pub(super) fn enqueue(&mut self, task: Carried, owner: Instance) -> bool {
        self.push(task, owner, false)
    }

    /// Queues a task for a worker that does not ack, and so gets the task without its id. Returns
    /// `true` if the backlog was empty, in which case the caller must wake the driver.
    pub(super) fn enqueue_plain(&mut self, task: Carried, owner: Instance) -> bool {
        self.push(task, owner, true)
    }

    fn push(&mut self, task: Carried, owner: Instance, is_plain: bool) -> bool {
        let wakes = self.waiting.is_empty() && self.out.bytes() == 0;
        self.waiting_bytes += task.body.len();
        self.waiting.push_back(Waiting {
            task,
            owner,
            is_plain,
        });
        wakes
    }

    /// The tasks that the worker need not ack, and that are not yet fully written to its socket.
    pub(super) fn unwritten(&self, silent: &Silent) -> HashSet<TaskId> {
        self.waiting
            .iter()
            .filter(|it| it.is_plain)
            .map(|it| it.task.id)
            .chain(silent.unwritten())
            .collect()
    }

    /// Removes the tasks of `queue` that wait for a worker that does not ack, so that another
    /// worker can get them. Returns their ids. Returns `None` if no such task waits, or if the
    /// worker has read no task since the last recall for this queue.
    pub(super) fn recall(
        &mut self,
        silent: &mut Silent,
        tasks: &Tasks,
        queue: &Bytes,
    ) -> Option<Vec<TaskId>> {
        // Encode one task if none is being written, so that it stays with the worker. When that
        // write completes, this node knows that the worker reads again and can get new tasks.
        if silent.unwritten().next().is_none() {
            self.encode(silent, 1);
        }

        if !silent.recall(queue) {
            return None;
        }

        let mut recalled = Vec::new();
        self.waiting.retain(|Waiting { task, is_plain, .. }| {
            let is_recalled = *is_plain && tasks.get(&task.id).is_some_and(|it| it.queue == *queue);
            if is_recalled {
                self.waiting_bytes -= task.body.len();
                recalled.push(task.id);
            }
            !is_recalled
        });
        self.is_full &= self.unread() > 0;
        Some(recalled)
    }

    /// Queues an error message for the worker. Returns whether the driver must be notified that
    /// there is something to write.
    pub(super) fn enqueue_error(&mut self, [code, text, id]: [&str; 3]) -> bool {
        let frames = [b"$zmesh.error", code.as_bytes(), text.as_bytes()];
        self.out.push(&frames, &last_frame(id.as_bytes()))
    }

    /// Marks the tasks that wait to be written to the worker as redelivered, if `is_in_doubt`
    /// returns true for the queue owner that sent them.
    pub(super) fn mark(&mut self, tasks: &mut Tasks, is_in_doubt: impl Fn(Instance) -> bool) {
        for Waiting { task, .. } in self.waiting.iter_mut().filter(|it| is_in_doubt(it.owner)) {
            mark_unwritten(tasks, task);
        }
    }

    /// Takes the next whole messages to write to the worker's socket. A full backlog accepts tasks
    /// again once at most half of `limit` bytes remain.
    pub(super) fn take_bytes(&mut self, silent: &mut Silent, limit: usize) -> Option<Bytes> {
        self.encode(silent, WRITE_BYTES);
        let segment = self.out.pop()?;
        silent.take(segment.len());
        self.is_full = self.is_full && self.unread() > limit / 2;
        Some(segment)
    }

    /// Encodes waiting tasks as ZMTP messages, until at least `bytes` are ready to be written to
    /// the worker.
    fn encode(&mut self, silent: &mut Silent, bytes: usize) {
        while self.out.bytes() < bytes
            && let Some(Waiting { task, is_plain, .. }) = self.waiting.pop_front()
        {
            self.waiting_bytes -= task.body.len();
            if is_plain {
                self.out.push::<&[u8]>(&[], &task.body);
                silent.give(task.id, self.out.bytes());
            } else {
                let id = task.id.shown(task.attempt.mark());
                self.out.push(&[id.as_bytes()], &task.body);
            }
        }
        self.waiting.shrink();
        invariant("an empty backlog counts no bytes", || {
            !self.waiting.is_empty() || self.waiting_bytes == 0
        });
    }
}
