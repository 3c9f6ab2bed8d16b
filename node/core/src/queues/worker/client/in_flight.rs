//! The state of a task that is assigned to a worker of this node.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::mesh::Time;
use crate::queues::sequences::ArrivalSeq;
use crate::queues::timers::MIN_PROGRESS_TIMEOUT;
use crate::wire::queues::{Carried, TaskId};

/// The unfinished tasks that are assigned to one worker's connection.
pub(super) type Tasks = HashMap<TaskId, InFlight, FixedState>;

/// A task that is assigned to a worker of this node, and has no outcome yet.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) queue: Bytes,
    /// The task's position in the order in which tasks have arrived for this worker, over all
    /// queues.
    pub(super) number: ArrivalSeq,
    /// How many times the worker has been given this task without reporting an outcome yet. A
    /// delivery that this node still holds back from the worker does not count.
    pub(super) deliveries: u32,
    /// The redelivery marks with which the worker has got this task, as a bit set. A mark is a
    /// small number that tells the deliveries of a task apart.
    marks: u128,
    /// The deliveries of this task that have exceeded the queue's `time-limit`, as a bit set
    /// indexed by redelivery mark.
    expired: u128,
    /// When the task's timeout (the queue's setting `time`) last started: at the delivery, or when
    /// the worker made progress.
    pub(super) timeout_started_at: Time,
    /// When the task arrived from the queue's owner. If this node holds the task back at first, the
    /// time is reset when the worker gets the task.
    pub(super) given_at: Time,
    /// Whether the task no longer uses the worker's credit, because it has timed out and the worker
    /// has since asked for more tasks.
    pub(super) is_late: bool,
    /// A delivery of the task is held back from the client, so that a task suspected of crashing
    /// workers runs alone.
    pub(super) is_held: bool,
    /// The redelivery mark in the worker's last report that this task is still running. It tells
    /// which delivery the worker is running.
    pub(super) reported: Option<u8>,
    /// When the worker first reported the current delivery of this task as running. This node
    /// measures the queue's `time-limit` from then.
    pub(super) began_at: Time,
    /// Whether the worker's last report that this task is still running has yet to be sent to the
    /// queue's owner.
    pub(super) is_unsent: bool,
}

impl InFlight {
    pub(super) fn new(queue: &Bytes, number: ArrivalSeq, now: Time) -> Self {
        Self {
            queue: queue.clone(),
            number,
            deliveries: 0,
            marks: 0,
            expired: 0,
            timeout_started_at: now,
            given_at: now,
            is_late: false,
            is_held: false,
            reported: None,
            began_at: now,
            is_unsent: false,
        }
    }

    /// When the task times out unless its worker makes progress. `time` is the timeout that its
    /// queue's rule sets.
    pub(super) fn late_at(&self, time: Time) -> Time {
        let timeout = match self.reported {
            Some(_) => time.max(MIN_PROGRESS_TIMEOUT),
            None => time,
        };
        self.timeout_started_at + timeout
    }

    pub(super) fn note_mark(&mut self, mark: u8) {
        self.marks |= bit(mark);
        // Forget that an earlier delivery with this redelivery mark has exceeded the time limit. A
        // dead letter that is retried reuses its marks, and its new delivery has not expired.
        self.expired &= !bit(mark);
    }

    pub(super) fn expire(&mut self, mark: u8) {
        self.expired |= bit(mark);
        self.reported.take_if(|it| *it == mark);
    }

    pub(super) fn has_expired(&self, mark: u8) -> bool {
        self.expired & bit(mark) != 0
    }

    pub(super) fn had_mark(&self, mark: u8) -> bool {
        self.marks & bit(mark) != 0
    }
}

/// Marks a task as redelivered before it is written to the worker. Also records the new redelivery
/// mark in `tasks`, so that the worker's reports, which repeat the mark, match the task.
pub(super) fn mark_unwritten(tasks: &mut Tasks, task: &mut Carried) {
    task.mark();
    if let Some(in_flight) = tasks.get_mut(&task.id) {
        in_flight.note_mark(task.attempt.mark());
    }
}

fn bit(mark: u8) -> u128 {
    1 << (mark & 127)
}
