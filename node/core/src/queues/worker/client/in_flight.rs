//! A node's record of a task that one of its clients has.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::mesh::Time;
use crate::queues::sequences::ArrivalSeq;
use crate::queues::timers::MIN_PROGRESS_TIMEOUT;
use crate::wire::queues::{Carried, TaskId};

/// The tasks of one client.
pub(super) type Tasks = HashMap<TaskId, InFlight, FixedState>;

/// A task that a client has.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) queue: Bytes,
    /// The place of the task among all tasks that have arrived for this client.
    pub(super) number: ArrivalSeq,
    /// How many deliveries of the task the client has yet to report. A held-back delivery does not
    /// count.
    pub(super) times: u32,
    /// The redelivery marks with which the client has got this task, one bit for each.
    marks: u128,
    /// The redelivery marks of the jobs that have exceeded the time limit, one bit for each.
    expired: u128,
    /// When the task's `time` last started: with its delivery, or with a report.
    pub(super) at: Time,
    /// When the task came from the owner. If it was held back, when it was passed on to the client.
    pub(super) given_at: Time,
    /// The client has had the task for too long and has asked for other tasks, so the task no
    /// longer uses credit.
    pub(super) is_late: bool,
    /// A delivery of the task is held back from the client, so that a task suspected of crashing
    /// workers runs alone.
    pub(super) is_held: bool,
    /// The redelivery mark in the client's last report of progress.
    pub(super) reported: Option<u8>,
    /// When the client first reported progress with the mark in `reported`.
    pub(super) began_at: Time,
    /// The owner has yet to learn of the last report of progress.
    pub(super) is_unsent: bool,
}

impl InFlight {
    pub(super) fn new(queue: &Bytes, number: ArrivalSeq, now: Time) -> Self {
        Self {
            queue: queue.clone(),
            number,
            times: 0,
            marks: 0,
            expired: 0,
            at: now,
            given_at: now,
            is_late: false,
            is_held: false,
            reported: None,
            began_at: now,
            is_unsent: false,
        }
    }

    /// When the task exceeds the `time` of its queue.
    pub(super) fn late_at(&self, time: Time) -> Time {
        self.at
            + self
                .reported
                .map_or(time, |_| time.max(MIN_PROGRESS_TIMEOUT))
    }

    pub(super) fn note_mark(&mut self, mark: u8) {
        self.marks |= bit(mark);
        // Make the redelivery mark valid again if it had expired, because a retried dead letter
        // reuses its marks.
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

/// Marks an unwritten task as redelivered, and notes the mark, because the client's reports will
/// have it.
pub(super) fn mark_unwritten(tasks: &mut Tasks, task: &mut Carried) {
    task.mark();
    if let Some(in_flight) = tasks.get_mut(&task.id) {
        in_flight.note_mark(task.attempt.mark());
    }
}

fn bit(mark: u8) -> u128 {
    1 << (mark & 127)
}
