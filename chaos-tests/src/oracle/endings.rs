//! Tasks that end without a `done`. The answer to a cancellation is true, and a rejected task is
//! not retried.

use serde::Deserialize;

use super::Effect::{Crash, Cut, Delay, Outage, Pause};
use super::faults::APART;
use super::tasks::duplicates;
use super::{History, Kind, Task, Time, Verdict};

/// The attempts to cancel a task.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cancellations {
    /// When each was sent.
    pub attempts: Vec<Time>,
    /// The outcomes, with the times of their arrival.
    pub answers: Vec<(Time, Cancelled)>,
}

/// The outcome of a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Cancelled {
    /// No worker has received the task, and none will.
    InTime,
    /// The task is not delivered again.
    Removed,
    /// The task runs, or is a dead letter.
    TooLate,
    /// The task was already done or removed.
    Finished,
    /// The queue knows no such task.
    Unknown,
}

/// Whether a cancellation may have removed a task without saying so. Its answer can be lost. And an
/// owner that was apart from the former one can learn only that the task is finished.
pub(super) fn may_be_removed(history: &History, task: &Task) -> bool {
    let Cancellations { attempts, answers } = &task.cancellations;
    let Some(&first) = attempts.first() else {
        return false;
    };
    let mut finished = answers.iter().filter(|it| it.1 == Cancelled::Finished);
    attempts.len() > answers.len() || finished.any(|(at, _)| history.had(APART, first, *at))
}

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for (id, task) in history.tasks.iter().enumerate() {
        let text = || format!("task {id}: {task:?}");
        for (at, outcome) in &task.cancellations.answers {
            if is_false(history, task, *at, *outcome) {
                let is_allowed = may_be_false(history, task, *at, *outcome);
                verdict.reject(Kind::WrongCancellation, is_allowed, text);
            }
        }

        if let Some(rejected) = task.rejected
            && task.deliveries.len() > 1
        {
            verdict.reject(Kind::Redelivered, may_retry(history, task, rejected), text);
        }
    }
}

fn is_false(history: &History, task: &Task, at: Time, outcome: Cancelled) -> bool {
    match outcome {
        Cancelled::InTime => !task.deliveries.is_empty(),
        Cancelled::Unknown => true,
        // The answer to another cancellation can still be on its way.
        Cancelled::Finished => {
            let is_finished = task.finished.is_some_and(|it| it <= history.arrival(at));
            !is_finished && !may_be_removed(history, task)
        }
        // The task counts as finished or as open, and is judged like any other.
        Cancelled::Removed | Cancelled::TooLate => false,
    }
}

/// An owner cannot know of a second task, of a lost one, or of the other side of a cut.
fn may_be_false(history: &History, task: &Task, at: Time, outcome: Cancelled) -> bool {
    let first = task.cancellations.attempts.first().unwrap_or(&at);
    let is_uninformed =
        history.had(APART, *first, at) || history.was_promise_broken(task.sent.at, at);
    match outcome {
        Cancelled::Unknown => is_uninformed,
        Cancelled::InTime => is_uninformed || duplicates(history, task) > 0,
        _ => false,
    }
}

/// A rejection can be lost with its node, or be so late that its task has gone to another worker.
fn may_retry(history: &History, task: &Task, rejected: Time) -> bool {
    let first = task.deliveries[0].at;
    let end = history.arrival(rejected);
    history.had(&[Crash, Delay, Pause, Outage, Cut], first, end) || duplicates(history, task) > 0
}
