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

/// How many bytes of waiting tasks are encoded for one write.
const WRITE_BYTES: usize = 32 << 10;

/// The tasks and errors that wait to be written to one worker.
///
/// **Invariant:** tasks are written in the order in which they were added. `waiting_bytes` is the
/// size of the bodies in `waiting`.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Backlog {
    /// Tasks that are not encoded yet, so that they can still be marked as redelivered, or returned
    /// to their owner.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    out: Outbound,
    /// Too many bytes wait for the worker, so it gets no tasks until it has read most of them.
    is_full: bool,
}

#[derive(Debug)]
struct Waiting {
    task: Carried,
    /// The owner that gave the task.
    owner: Instance,
    /// Whether the task is written without its id, because the worker does not ack.
    is_plain: bool,
}

impl Backlog {
    pub(in crate::queues::worker) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Notes whether the backlog has reached its limit. It is called before new tasks are added, so
    /// a single task may have any size.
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

    /// Adds a task to those that wait to be written. Returns whether the backlog was empty, so that
    /// the driver must be woken.
    pub(super) fn enqueue(&mut self, task: Carried, owner: Instance) -> bool {
        self.push(task, owner, false)
    }

    /// Like [`Self::enqueue`], for a task that is written without its id.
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

    /// The tasks that need no ack, and are not fully written yet.
    pub(super) fn unwritten(&self, silent: &Silent) -> HashSet<TaskId> {
        let waiting = self.waiting.iter().filter(|it| it.is_plain);
        waiting
            .map(|it| it.task.id)
            .chain(silent.unwritten())
            .collect()
    }

    /// Takes back the waiting tasks of a queue that need no ack, for another worker. Returns `None`
    /// if the client has caught up, or they were already recalled.
    pub(super) fn recall(
        &mut self,
        silent: &mut Silent,
        tasks: &Tasks,
        queue: &Bytes,
    ) -> Option<Vec<TaskId>> {
        // Leave the client at least one task, because its write shows when the client reads again.
        if silent.unwritten().next().is_none() {
            self.encode(silent, 1);
        }
        let mut recalled = silent.recall(queue).then(Vec::new)?;
        self.waiting.retain(|Waiting { task, is_plain, .. }| {
            let goes = *is_plain && tasks.get(&task.id).is_some_and(|it| it.queue == *queue);
            if goes {
                self.waiting_bytes -= task.body.len();
                recalled.push(task.id);
            }
            !goes
        });
        self.is_full &= self.unread() > 0;
        Some(recalled)
    }

    /// Adds an error. Returns whether the driver must be notified.
    pub(super) fn enqueue_error(&mut self, [code, text, id]: [&str; 3]) -> bool {
        let frames = [b"$zmesh.error", code.as_bytes(), text.as_bytes()];
        self.out.push(&frames, &last_frame(id.as_bytes()))
    }

    /// Marks the unwritten tasks as redelivered, if `is_in_doubt` holds for the owner that gave
    /// them.
    pub(super) fn mark(&mut self, tasks: &mut Tasks, is_in_doubt: impl Fn(Instance) -> bool) {
        for Waiting { task, .. } in self.waiting.iter_mut().filter(|it| is_in_doubt(it.owner)) {
            mark_unwritten(tasks, task);
        }
    }

    /// The next bytes to write: whole messages.
    pub(super) fn take_bytes(&mut self, silent: &mut Silent, limit: usize) -> Option<Bytes> {
        self.encode(silent, WRITE_BYTES);
        let segment = self.out.pop()?;
        silent.take(segment.len());
        self.is_full = self.is_full && self.unread() > limit / 2;
        Some(segment)
    }

    /// Encodes waiting tasks until this many bytes are ready.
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
