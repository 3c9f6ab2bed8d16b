//! Notes are the state that few tasks have: a delay, reports of progress, or earlier workers. They
//! are stored apart, so that the other tasks take no memory for them.

use std::collections::BTreeMap;

use crate::command::MAX_DELAY;
use crate::mesh::Time;
use crate::wire::queues::{Note, TaskId};

/// The extra state that only few tasks of a queue have, such as a delay or a worker's reports of
/// progress.
#[derive(Debug, Default)]
pub(in crate::queues) struct Notes(BTreeMap<TaskId, TaskNotes>);

/// The extra state of one task, such as its delay or its worker's reports of progress. [`Note`]
/// explains the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queues) struct TaskNotes {
    pub(in crate::queues) due_at: Option<Time>,
    pub(in crate::queues) progress: Option<u8>,
    pub(in crate::queues) is_suspect: bool,
    pub(in crate::queues) free_mark: u8,
    pub(in crate::queues) retries: u8,
    running: Option<Running>,
    expired_below: u8,
}

/// For how long a task's worker has been reporting progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Running {
    /// When this node learned that the worker reports progress.
    noted_at: Time,
    /// For how long the worker had been reporting by then.
    elapsed: Time,
}

impl TaskNotes {
    /// Whether a worker's report counts as the task's first report of progress. `mark` identifies
    /// the delivery that the report is about. The report counts if no progress is known yet, and
    /// that delivery is the latest and has not exceeded its time limit.
    pub(in crate::queues) fn is_first_report(self, mark: u8) -> bool {
        self.progress.is_none()
            && mark.saturating_add(1) >= self.free_mark
            && !self.has_expired(mark)
            && !self.precedes_retry(mark)
    }

    /// Whether a worker's report is outdated, because the task has since become a dead letter and
    /// was retried by an operator. `mark` is the number of the reported delivery. The report is
    /// outdated if no delivery since the retry can have had that number.
    pub(in crate::queues) fn precedes_retry(self, mark: u8) -> bool {
        self.retries > 0 && self.progress != Some(mark) && !(1..=self.free_mark).contains(&mark)
    }

    /// The time since the task's worker first reported progress, if it has.
    pub(in crate::queues) fn running_for(self, now: Time) -> Option<Time> {
        self.running
            .map(|it| it.elapsed + now.saturating_sub(it.noted_at))
    }

    /// Whether the task's delivery with the number `mark` has ended, because it or a later delivery
    /// has exceeded the job's time limit.
    pub(in crate::queues) fn has_expired(self, mark: u8) -> bool {
        mark < self.expired_below
    }
}

impl Notes {
    pub(in crate::queues) fn of(&self, id: TaskId) -> TaskNotes {
        self.0.get(&id).copied().unwrap_or_default()
    }

    /// Applies a note to a task's extra state. A task whose state is back at the default takes no
    /// entry.
    pub(in crate::queues) fn add(&mut self, id: TaskId, note: &Note, now: Time) {
        let mut notes = self.of(id);
        match *note {
            Note::Delay(0) => notes.due_at = None,
            Note::Delay(ms) => notes.due_at = Some(now + Time::from_millis(ms).min(MAX_DELAY)),
            Note::Progress(mark) if mark == notes.progress => {}
            Note::Progress(mark) => {
                notes.progress = mark;
                notes.running = mark.map(|_| Running {
                    noted_at: now,
                    elapsed: Time::ZERO,
                });
            }
            Note::Running(ms) => {
                notes.running = notes.progress.map(|_| Running {
                    noted_at: now,
                    elapsed: Time::from_millis(ms),
                });
            }
            Note::ExpiredBelow(mark) => notes.expired_below = mark,
            Note::Suspect => notes.is_suspect = true,
            Note::FreeMark(mark) => notes.free_mark = mark,
            // Forget which deliveries have exceeded the time limit, because their numbers (the
            // redelivery marks) start over when a dead letter is retried.
            Note::Retries(count) => {
                notes.retries = count;
                notes.expired_below = 0;
            }
            Note::Reason(_) => {}
        }
        if notes == TaskNotes::default() {
            self.remove(id);
        } else {
            self.0.insert(id, notes);
        }
    }

    pub(super) fn remove(&mut self, id: TaskId) {
        self.0.remove(&id);
    }

    /// Exports a task's extra state, such as its remaining delay, for another copy of the queue.
    pub(super) fn export(&self, id: TaskId, now: Time) -> impl Iterator<Item = Note> + use<> {
        let notes = self.of(id);
        let delay = notes
            .due_at
            .map(|at| millis_until(at, now))
            .filter(|ms| *ms > 0)
            .map(Note::Delay);
        let progress = notes.progress.map(|mark| Note::Progress(Some(mark)));
        let suspect = notes.is_suspect.then_some(Note::Suspect);
        let mark = (notes.free_mark > 0).then_some(Note::FreeMark(notes.free_mark));
        let retries = (notes.retries > 0).then_some(Note::Retries(notes.retries));
        let running = notes
            .running_for(now)
            .map(|it| Note::Running(it.as_millis() as u64));
        let expired = (notes.expired_below > 0).then_some(Note::ExpiredBelow(notes.expired_below));
        [delay, progress, running, suspect, mark, retries, expired]
            .into_iter()
            .flatten()
    }
}

/// The milliseconds until `at`. They are rounded up, so that no delayed task is delivered early.
pub(in crate::queues) fn millis_until(at: Time, now: Time) -> u64 {
    at.saturating_sub(now).as_nanos().div_ceil(1_000_000) as u64
}
