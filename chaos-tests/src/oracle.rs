//! Judges a [`History`] by the guarantees of the manual.
//!
//! A history has what clients have sent and received, and what the harness has done. It has no
//! counter or opinion of a node, so the oracle stays the same when the nodes change. Each module
//! has the guarantees of one pattern, each with the exceptions that the manual states.

mod edges;
mod endings;
mod failover;
mod faults;
mod followers;
mod groups;
mod history;
mod messages;
mod requests;
mod tasks;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;

use serde::Serialize;

pub use self::edges::{Edges, HUB, MeshFaults};
pub use self::endings::{Cancellations, Cancelled};
pub use self::failover::{Connection, FailoverSubscriber, Receipt};
pub use self::faults::{APART, Death, Effect, Fault, SHORT_CUT};
pub use self::followers::{Follower, Page};
pub use self::history::{
    Change, Client, Delivery, Get, History, Id, Node, Outcome, Pause, Request, Sent, Subscriber,
    Subscription, Task, Time, Watcher, Write,
};

/// A run reports this many violations of each kind.
const MAX_REPORTS: u64 = 100;

/// The broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Kind {
    /// A subscriber missed a message.
    Lost,
    /// A subscription of a library missed a message, although one of its nodes survived.
    MissedInFailover,
    /// A subscriber got a message twice.
    Duplicated,
    /// A subscriber got a message after a later one of the same publisher.
    Reordered,
    /// Two subscribers got a topic with one order in different orders.
    TopicOrder,
    /// A task or a message of a group was neither finished nor became a dead letter.
    TaskLost,
    /// A task was redelivered without a mark.
    Unmarked,
    /// A task was redelivered without a fault, or although its worker reported progress.
    Redelivered,
    /// A finished task was delivered after the nodes had met.
    TaskReturned,
    /// A worker got a task after a later one of the same pusher.
    TaskOrder,
    /// A task was delivered during its delay, or during a pause of its queue.
    EarlyTask,
    /// The answer to a cancellation was false.
    WrongCancellation,
    /// A complete get lacked an acked value or deletion.
    ValueLost,
    /// A subscriber got a value again, or went back to an earlier one.
    OldValue,
    /// A reader did not end with the current values.
    StaleValue,
    /// A follower missed an acked message, and got no gap.
    SilentGap,
    /// A follower got a gap, although it had missed nothing.
    FalseGap,
    /// An operation got no answer, or got it after its deadline.
    Overdue,
    /// An operation failed without a fault.
    Unanswered,
    /// A request had more than one outcome.
    Outcomes,
    /// A reply came from a worker that never had the request.
    WrongWorker,
    /// A request that is not idempotent was delivered to a second worker.
    DeliveredTwice,

    // A harness finds the others by itself.
    /// A requester got the reply to another request.
    WrongAnswer,
    /// A client got an invalid message, or an error for a valid one.
    Refused,
    /// The mesh did not recover: nodes disagree, or work is not done.
    NotConverged,
    /// A node could not drain in time, although nothing was in its way.
    Undrained,
    /// Something exceeded its limit.
    Unbounded,
    /// The records, tables, counters or messages of a node contradict each other.
    Invariant,
    /// The healthy nodes did not detect a single fault in time.
    Undetected,
    /// After a single fault was detected, an operation among the other nodes failed or was late.
    Harmed,
}

/// The result of the checks.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdict {
    /// The first violations of each kind, with their descriptions.
    pub violations: Vec<(Kind, String)>,
    /// The number of all violations.
    pub violated: BTreeMap<Kind, u64>,
    /// The number of outcomes that only an exception of the manual has allowed.
    pub allowed: BTreeMap<Kind, u64>,
}

/// Checks a history that has ended with an idle mesh.
pub fn judge(history: &History) -> Verdict {
    let mut verdict = Verdict::default();
    history.check(&mut verdict);
    verdict
}

impl History {
    /// The same as [`judge`], in addition to the violations that a harness has found.
    pub fn check(&self, verdict: &mut Verdict) {
        messages::check(self, verdict);
        failover::check(self, verdict);
        tasks::check(self, verdict);
        endings::check(self, verdict);
        values::check(self, verdict);
        followers::check(self, verdict);
        requests::check(self, verdict);
        self.check_acks(verdict);
    }

    /// Each attempt gets an answer while its connection lasts. Without faults, that is an ack.
    fn check_acks(&self, verdict: &mut Verdict) {
        let messages = self.messages.iter();
        let tasks = self.tasks.iter().map(|it| &it.sent);
        let all = messages.chain(tasks);
        let all = all.chain(self.writes.iter().map(|it| &it.sent));
        for sent in all.filter(|it| it.wants_answer) {
            if sent.answered.is_none() && sent.abandoned.is_none() {
                verdict.report(Kind::Overdue, || format!("no answer for {sent:?}"));
            } else if sent.acked.is_none() {
                let must_succeed =
                    self.is_quiet(sent.at) || self.with_edges(|it| it.was_calm(sent));
                verdict.reject(Kind::Unanswered, !must_succeed, || {
                    format!("no ack for {sent:?}")
                });
            }
        }
    }
}

impl Verdict {
    /// Adds a violation.
    pub fn report(&mut self, kind: Kind, text: impl FnOnce() -> String) {
        let count = self.violated.entry(kind).or_default();
        *count += 1;
        if *count <= MAX_REPORTS {
            self.violations.push((kind, text()));
        }
    }

    /// Adds an outcome that is a violation, unless an exception allows it.
    pub fn reject(&mut self, kind: Kind, is_allowed: bool, text: impl FnOnce() -> String) {
        match is_allowed {
            true => *self.allowed.entry(kind).or_default() += 1,
            false => self.report(kind, text),
        }
    }
}
