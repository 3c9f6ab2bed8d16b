//! The messages that a client of a soak run has sent and received, for the checks at the end.

use std::collections::BTreeMap;
use std::fmt;

use super::plan::{ALL, Kind, LIVING, NAMES, SOME};
use crate::live::history::{Findings, Record, Sent, Span};

/// The record of one client. Times are on the monotonic clock.
#[derive(Debug)]
pub(super) struct Account {
    pub number: u16,
    pub kind: Kind,
    pub node: usize,
    pub sent: Vec<Record>,
    pub received: Vec<Record>,
    /// Unanswered messages, by id.
    pub unanswered: BTreeMap<String, Record>,
    pub failures: Vec<Failure>,
    /// Messages with a redelivery mark.
    pub redelivered: u64,
    /// Messages that were published again after an error, by its code.
    pub republished: BTreeMap<String, u64>,
    /// Messages that the node has reported as dropped.
    pub dropped: u64,
    /// Times at which connections ended.
    pub disconnected: Vec<u64>,
    /// Invalid messages.
    pub wrong: Vec<String>,
}

/// A request that failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub service: &'static str,
    pub code: String,
    pub asked: u64,
    pub answered: u64,
}

impl Account {
    pub(super) fn new(number: u16, kind: Kind, node: usize) -> Self {
        Self {
            number,
            kind,
            node,
            sent: Vec::new(),
            received: Vec::new(),
            unanswered: BTreeMap::new(),
            failures: Vec::new(),
            redelivered: 0,
            republished: BTreeMap::new(),
            dropped: 0,
            disconnected: Vec::new(),
            wrong: Vec::new(),
        }
    }

    /// The prefix of the topics that the client subscribes to. Every second subscriber has a longer
    /// prefix.
    pub(super) fn prefix(&self) -> &'static str {
        let round = usize::from(self.number) / LIVING.len();
        match self.kind {
            Kind::Worker => "tasks.dealer",
            Kind::Pull => "tasks.pull",
            Kind::Sub | Kind::Xsub if round % 2 == 1 => SOME,
            Kind::Member => SOME,
            _ => ALL,
        }
    }

    pub(super) fn wants(&self, name: u16) -> bool {
        NAMES[usize::from(name)].starts_with(self.prefix())
    }

    /// Compares the received messages of a subscriber with the sent ones.
    pub(super) fn compare(&self, sent: &Sent, faults: &[Span]) -> Findings {
        let wants = |name| self.wants(name);
        sum(sent.check(&self.received, wants, |_| faults.to_vec()))
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, kind, node) = (self.number, self.kind, self.node + 1);
        write!(f, "client {number} ({kind:?}) at n{node}")
    }
}

/// The sent messages of all clients.
pub(super) fn sent(accounts: &[&Account]) -> Sent {
    let mut sent = Sent::default();
    accounts.iter().for_each(|it| sent.add(&it.sent));
    sent
}

/// Compares the messages that all clients of a kind received together with the sent ones, because
/// each message is for one of them.
pub(super) fn shared(accounts: &[&Account], sent: &Sent, kind: Kind) -> Findings {
    let clients = || accounts.iter().filter(|it| it.kind == kind);
    let received: Vec<Record> = clients().flat_map(|it| &it.received).copied().collect();
    let wants = |name| clients().any(|it| it.wants(name));
    sum(sent.check(&received, wants, |_| Vec::new()))
}

fn sum(findings: BTreeMap<u16, Findings>) -> Findings {
    let mut total = Findings::default();
    findings.values().for_each(|it| total.add(it));
    total
}
