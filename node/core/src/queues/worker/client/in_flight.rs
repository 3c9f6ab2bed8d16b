//! What a node knows about a task that one of its clients has.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::mesh::Time;
use crate::queues::sequences::ArrivalSeq;
use crate::queues::timers::MIN_PROGRESS_TIMEOUT;
use crate::wire::queues::{Carried, TaskId, mark};

/// The tasks of one client.
pub(super) type Tasks = HashMap<TaskId, InFlight, FixedState>;

/// A task that a client has.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) queue: Bytes,
    /// Increases with each task.
    pub(super) number: ArrivalSeq,
    /// How often the client has received it, without a delivery that is held.
    pub(super) times: u32,
    /// The redelivery marks that its id had, one bit for each.
    marks: u128,
    /// Those of the jobs that have exceeded the time limit.
    expired: u128,
    /// When its time began.
    pub(super) at: Time,
    /// When it came from the owner, or when it was no longer held.
    pub(super) given_at: Time,
    /// The client has had it for too long and has asked for other tasks, so it no longer uses
    /// credit.
    pub(super) is_late: bool,
    /// A delivery to the client is held back: see `isolation`.
    pub(super) is_held: bool,
    /// The mark in the client's last report of progress.
    pub(super) reported: Option<u8>,
    /// When it first reported this mark.
    pub(super) began_at: Time,
    /// The owner has yet to learn of this report.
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

    /// When it has exceeded the `time` of its queue.
    pub(super) fn late_at(&self, time: Time) -> Time {
        self.at
            + self
                .reported
                .map_or(time, |_| time.max(MIN_PROGRESS_TIMEOUT))
    }

    pub(super) fn note_mark(&mut self, mark: u8) {
        self.marks |= bit(mark);
        // Marks begin again when a dead letter is retried.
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

/// Marks a task that the client has not got yet, so that it will report it with this mark.
pub(super) fn mark_unwritten(tasks: &mut Tasks, task: &mut Carried) {
    task.mark();
    if let Some(in_flight) = tasks.get_mut(&task.id) {
        in_flight.note_mark(mark(task.attempt));
    }
}

fn bit(mark: u8) -> u128 {
    1 << (mark & 127)
}
