//! Why a worker has not done a task.

use bytes::Bytes;

use crate::mesh::{Time, mix};
use crate::settings::JobRule;
use crate::wire::queues::{FailureKind, Outcome, TaskId};

/// The kind of a failure, and the text that operators see.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) why: FailureKind,
    pub(super) reason: Bytes,
}

impl Failure {
    /// A failure that no worker has explained.
    pub(super) fn new(why: FailureKind, reason: &'static str) -> Self {
        let reason = Bytes::from_static(reason.as_bytes());
        Self { why, reason }
    }

    /// The failure in a worker's report, unless the worker reports success or progress.
    pub(super) fn of(outcome: &Outcome) -> Option<Self> {
        let (why, reason) = match outcome {
            Outcome::Failed(reason) => (FailureKind::Failed, reason.clone()),
            Outcome::Rejected(reason) => (FailureKind::Rejected, reason.clone()),
            Outcome::Deferred(ms, reason) => (FailureKind::Deferred(*ms), reason.clone()),
            Outcome::Done | Outcome::Working => return None,
        };
        Some(Self { why, reason })
    }
}

impl FailureKind {
    /// Whether the worker itself has given the task back.
    pub(super) fn is_reported(self) -> bool {
        matches!(self, Self::Failed | Self::Deferred(_) | Self::Rejected)
    }

    /// Whether this failure uses up one of the task's attempts.
    pub(super) fn is_counted(self) -> bool {
        self.is_reported() || matches!(self, Self::Stuck | Self::CrashedAlone)
    }

    /// The delay that the worker or the rule asks for, for a task that has now failed this many
    /// times.
    pub(super) fn delay(self, rule: &JobRule, id: TaskId, failures: u8) -> Option<Time> {
        match self {
            Self::Deferred(ms) => Some(Time::from_millis(ms)),
            _ => (self.is_counted() && rule.has_delays()).then(|| backoff(rule, id, failures)),
        }
    }
}

/// How long a task waits after this many failures, by its rule. Its id decides the jitter.
pub(super) fn backoff(rule: &JobRule, id: TaskId, failures: u8) -> Time {
    let random = mix(mix(id.origin ^ id.number) ^ u64::from(failures));
    rule.delay_after(failures, random as u16)
}
