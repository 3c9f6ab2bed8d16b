//! Why a worker has not done a task.

use bytes::Bytes;

use crate::mesh::{Time, mix};
use crate::settings::JobRule;
use crate::text;
use crate::wire::queues::{FailureKind, Outcome, TaskId};

/// Why a delivery of a task has failed: the kind of failure, and the text that operators see.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) why: FailureKind,
    pub(super) reason: Bytes,
}

impl Failure {
    /// Creates a task's failure with a fixed text, for cases in which no worker has reported a
    /// reason.
    pub(super) fn new(why: FailureKind, reason: &'static str) -> Self {
        let reason = Bytes::from_static(reason.as_bytes());
        Self { why, reason }
    }

    /// A copy whose reason has at most this many bytes.
    pub(super) fn shortened(&self, bytes: usize) -> Self {
        let end = text::boundary(&self.reason, bytes);
        Self {
            why: self.why,
            reason: Bytes::copy_from_slice(&self.reason[..end]),
        }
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
    /// Whether the worker has reported this failure itself, unlike a timeout or a lost connection.
    pub(super) fn is_reported(self) -> bool {
        matches!(self, Self::Failed | Self::Deferred(_) | Self::Rejected)
    }

    /// Whether this failure uses up one of the task's attempts.
    pub(super) fn is_counted(self) -> bool {
        self.is_reported() || matches!(self, Self::Stuck | Self::CrashedAlone)
    }

    /// How long a task waits for its retry after its failure number `failures`, if the worker or
    /// the queue's `rule` asks for a delay.
    pub(super) fn delay(self, rule: &JobRule, id: TaskId, failures: u8) -> Option<Time> {
        match self {
            Self::Deferred(ms) => Some(Time::from_millis(ms)),
            _ => (self.is_counted() && rule.has_delays()).then(|| backoff(rule, id, failures)),
        }
    }
}

/// How long a task waits for its retry after this many failures, according to the queue's `rule`.
/// The jitter is derived from the task's id.
pub(super) fn backoff(rule: &JobRule, id: TaskId, failures: u8) -> Time {
    let random = mix(mix(id.origin ^ id.number) ^ u64::from(failures));
    rule.delay_after(failures, random as u16)
}
