//! The replies and acks of a worker, on their way to a node.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::strip_redelivery_mark;
use crate::error::ERROR;
use crate::link::Outbox;
use crate::{Error, Frames, Result};

pub(crate) const DONE: &[u8] = b"$zmesh.done";
pub(crate) const FAILED: &[u8] = b"$zmesh.failed";
pub(crate) const RETRY: &[u8] = b"$zmesh.retry";
pub(crate) const REJECT: &[u8] = b"$zmesh.reject";
pub(crate) const EXPIRED: &[u8] = b"$zmesh.expired";
pub(crate) const FAIL_REQUEST: &[u8] = b"$zmesh.fail-request";

/// A node that dies loses the last acks that it has received. So acks younger than this are resent
/// to the next node.
const RESEND_TIME: Duration = Duration::from_secs(10);
/// How many outcomes are remembered beyond the credit.
const EXTRA: usize = 100;

type Recent = VecDeque<(Instant, Frames)>;

/// Invariant: no list of sent outcomes is longer than `limit`.
#[derive(Default)]
pub(super) struct Outcomes {
    unsent: VecDeque<Frames>,
    /// Outcomes to resend, because the node that received them was lost.
    repeats: VecDeque<Frames>,
    done: Recent,
    rejected: Recent,
    /// Sent outcomes whose commands an older node would refuse.
    newer: Recent,
    /// The message number, on this connection, of the last outcome that cannot be resent.
    last_unique: u64,
    limit: usize,
}

impl Outcomes {
    pub(super) fn new(credit: usize) -> Self {
        Self {
            limit: credit + EXTRA,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, outcome: Frames) {
        self.unsent.push_back(outcome);
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn has_repeats(&self) -> bool {
        !self.repeats.is_empty()
    }

    /// Whether losing the connection could lose an outcome, given that the node has read
    /// `confirmed` messages.
    pub(super) fn are_at_risk(&self, confirmed: u64) -> bool {
        self.last_unique > confirmed || !self.unsent.iter().all(is_repeatable)
    }

    /// Sends the waiting outcomes. If an outcome exceeds the node's limits, queues a shorter
    /// replacement and returns the error.
    pub(super) fn send(&mut self, outbox: &mut Outbox) -> Result<()> {
        while outbox.has_room()
            && let Some(outcome) = self.repeats.pop_front().or_else(|| self.unsent.pop_front())
        {
            // This outcome is left over from a lost connection, whose requests have ended.
            if outcome.at(0) == EXPIRED && !outbox.features().has_deadlines {
                continue;
            }
            if let Err(error) = outbox.send(&outcome) {
                self.unsent.extend(shorten_outcome(&outcome, &error));
                return Err(error);
            }

            if !is_repeatable(&outcome) {
                self.last_unique = outbox.sent();
            }
            let recent = match outcome.at(0) {
                DONE => &mut self.done,
                REJECT => &mut self.rejected,
                RETRY | FAIL_REQUEST => &mut self.newer,
                _ => continue,
            };
            if recent.len() == self.limit {
                recent.pop_front();
            }
            recent.push_back((Instant::now(), outcome));
        }
        Ok(())
    }

    /// Sends the recent acks of another connection again, because they may not have had an effect.
    pub(super) fn resend_recent_acks(&mut self, other: &mut Self) {
        let recent = other
            .done
            .drain(..)
            .chain(other.rejected.drain(..))
            .filter(|(sent_at, _)| sent_at.elapsed() < RESEND_TIME);
        self.repeats.extend(recent.map(|(_, outcome)| outcome));
    }

    /// Takes over the outcomes of a connection that has ended.
    pub(super) fn inherit(&mut self, mut other: Self) {
        self.repeats.append(&mut other.repeats);
        self.resend_recent_acks(&mut other);
        self.unsent.append(&mut other.unsent);
    }

    /// Called when a task is redelivered. Resending its rejection would override the new outcome.
    pub(super) fn forget_rejection(&mut self, task: &[u8]) {
        self.rejected
            .retain(|(_, outcome)| strip_redelivery_mark(outcome.at(1)) != task);
    }

    /// If the error refuses a newer command, queues the outcome in an older form and returns true.
    /// An old node refuses every newer command, in order, so the oldest entry of `newer` matches.
    pub(super) fn fall_back(&mut self, error: &Error) -> bool {
        let is_newer = matches!(error.unknown_command(), Some(RETRY | FAIL_REQUEST));
        if is_newer && let Some((_, refused)) = self.newer.pop_front() {
            let id = refused.at(1);
            self.push(match refused.at(0) {
                RETRY => Frames::new([FAILED, id, refused.at(3)]),
                _ => Frames::new([id, ERROR, b"failed", refused.at(2), id]),
            });
        }
        is_newer
    }
}

/// Whether an outcome is safe to resend. A repeated failure would count twice, and a reply is
/// useless because a request ends with its worker's connection.
pub(super) fn is_repeatable(outcome: &Frames) -> bool {
    matches!(outcome.at(0), DONE | REJECT)
}

/// The replacement for an oversized outcome: a reply becomes a failure, and a failure loses its
/// reason.
fn shorten_outcome(outcome: &Frames, error: &Error) -> Option<Frames> {
    if !outcome.at(0).starts_with(b"$") {
        let reason = format!("the reply is {}", error.text());
        return Some(Frames::new((FAIL_REQUEST, outcome.at(0), reason)));
    }
    let mut frames: Vec<_> = outcome.iter().collect();
    let reason = frames.pop()?;
    (!reason.is_empty()).then(|| Frames::new((frames, "")))
}
