//! The checks at the end of a soak run. They compare the records of the clients with the counters
//! of the nodes.

use std::collections::BTreeMap;
use std::fmt;

use super::account::{self, Account, Failure};
use super::plan::{ALL, Kind, SHARED};
use super::{NODES, Pause, Timeline};
use crate::live::history::{Findings, Sent, Span};
use crate::live::process::Node;

/// Reasons of drops between nodes.
const BETWEEN_NODES: [&str; 3] = ["unreachable", "passed_over", "interest_unknown"];

/// Shorter runs, in samples, consist only of the warm-up. In its first minutes, a node still grows
/// by up to 6 MiB, so they permit additional growth, in MiB.
const LONG_RUN: usize = 600;
const NOISE: f64 = 8.0;

/// Maximum change of a node's memory use after the warm-up, in percent.
const MOST_CHANGE: f64 = 10.0;

/// Maximum number of printed problems for each check.
const PRINTED: usize = 10;

/// A guarantee, with the violations that were found.
#[derive(Debug)]
pub(super) struct Check {
    promise: &'static str,
    figures: String,
    pub problems: Vec<String>,
}

/// All data at the end of a run.
pub(super) struct Outcome<'a> {
    accounts: &'a [&'a Account],
    timeline: &'a Timeline,
    sent: Sent,
    /// Dropped messages, by reason.
    dropped: BTreeMap<String, u64>,
    dead_letters: u64,
}

/// Tasks and messages of groups that became dead letters.
pub(super) fn dead_letters(nodes: &[Node]) -> u64 {
    let dead = |it: &Node| it.metric("zmesh_tasks_ended_total", "outcome=\"dead\"");
    nodes.iter().map(dead).sum()
}

impl<'a> Outcome<'a> {
    pub(super) fn of(nodes: &[Node], accounts: &'a [&'a Account], timeline: &'a Timeline) -> Self {
        let mut dropped = BTreeMap::new();
        for (reason, count) in nodes.iter().flat_map(|it| it.status().dropped_messages) {
            *dropped.entry(reason).or_default() += count;
        }
        Self {
            accounts,
            timeline,
            sent: account::sent(accounts),
            dropped,
            dead_letters: dead_letters(nodes),
        }
    }

    pub(super) fn checks(&self) -> [Check; 6] {
        [
            self.connections(),
            self.delivery(),
            self.counters(),
            self.shared(),
            self.answers(),
            self.memory(),
        ]
    }

    fn connections(&self) -> Check {
        let accounts = self.accounts.iter();
        let ends = accounts.flat_map(|it| it.disconnected.iter().map(move |at| (it, *at)));
        let describe = |(client, at)| format!("{client} at {:.1} s", self.timeline.seconds(at));
        let problems: Vec<String> = ends.map(describe).collect();
        Check {
            promise: "no active client is disconnected",
            figures: format!("{} of {}", problems.len(), self.accounts.len()),
            problems,
        }
    }

    /// Checks that each active subscriber got all messages in order, except while its node was
    /// paused.
    fn delivery(&self) -> Check {
        let republished: u64 = self
            .accounts
            .iter()
            .flat_map(|it| it.republished.values())
            .sum();
        let (mut total, mut problems) = (Findings::default(), Vec::new());
        for client in self.accounts {
            if !client.wrong.is_empty() {
                problems.push(format!("{client} got {:?}", client.wrong));
            }
            if !client.kind.subscribes() || client.kind == Kind::HungSub {
                continue;
            }
            let mut found = client.compare(&self.sent, &self.timeline.spans(client.node));
            // Messages that were published again may arrive after newer ones.
            found.out_of_order = found.out_of_order.saturating_sub(republished);
            if found.is_bad() {
                problems.push(format!("{client}: {}", found.describe()));
            }
            if client.dropped > 0 {
                problems.push(format!("the queue of {client} dropped {}", client.dropped));
            }
            total.add(&found);
        }
        let (received, excused) = (total.received, total.excused);
        Check {
            promise: "active subscribers get all messages while their node is running",
            figures: format!("{received} received, {excused} lost at paused nodes"),
            problems,
        }
    }

    /// Checks that each lost message was counted, between nodes or at a full queue.
    fn counters(&self) -> Check {
        let missing = |it: &Account| it.compare(&self.sent, &[]).lost;
        let mut problems = Vec::new();
        let (mut between, mut full) = (0, 0);
        for node in 0..NODES {
            let wants_all = |it: &&&Account| it.kind.subscribes() && it.prefix() == ALL;
            let here = self.accounts.iter().filter(|it| it.node == node);
            let (hung, living): (Vec<&Account>, Vec<_>) = here
                .filter(wants_all)
                .partition(|it| it.kind == Kind::HungSub);
            // A message that does not reach a node is counted once, even if several of its clients
            // match.
            let not_here = living.first().map_or(0, |it| missing(it) - it.dropped);
            between += not_here;
            for client in hung {
                let (missing, notified) = (missing(client), client.dropped);
                full += notified;
                if missing != not_here + notified {
                    problems.push(format!(
                        "{client} lost {missing}: {not_here} did not reach its node, and \
                         it was notified of {notified}"
                    ));
                }
            }
        }
        for (lost, reasons) in [(between, &BETWEEN_NODES[..]), (full, &["queue_full"])] {
            let counts = reasons.iter().filter_map(|it| self.dropped.get(*it));
            let counted: u64 = counts.sum();
            if counted < lost {
                problems.push(format!("{lost} lost, but {counted} counted as {reasons:?}"));
            }
        }
        let dropped = &self.dropped;
        Check {
            promise: "all lost messages are counted",
            figures: format!("{between} between nodes, {full} at hung subscribers; {dropped:?}"),
            problems,
        }
    }

    /// Checks tasks and messages of groups. Each is for one client, and redeliveries with an id
    /// have a mark. After too many failures, a task becomes a dead letter.
    fn shared(&self) -> Check {
        let (mut figures, mut problems, mut lost) = (Vec::new(), Vec::new(), 0);
        for kind in SHARED {
            let found = account::shared(self.accounts, &self.sent, kind);
            let clients = self.accounts.iter().filter(|it| it.kind == kind);
            let redelivered: u64 = clients.map(|it| it.redelivered).sum();
            lost += found.lost;
            let is_unmarked = kind != Kind::Pull && found.doubled > redelivered;
            if lost > self.dead_letters || found.unknown > 0 || is_unmarked {
                let summary = found.describe();
                problems.push(format!("{kind:?}: {summary}, {redelivered} marked"));
            }
            figures.push(format!(
                "{kind:?} {} ({} again)",
                found.received, found.doubled
            ));
        }
        let (figures, dead) = (figures.join(", "), self.dead_letters);
        Check {
            promise: "every task and every message of a group is done, or a dead letter",
            figures: format!("{figures}, {dead} dead letters"),
            problems,
        }
    }

    /// Checks that each request has one outcome, and that a node was paused during each failed
    /// request.
    fn answers(&self) -> Check {
        let (mut figures, mut problems) = (BTreeMap::new(), Vec::new());
        for client in self.accounts.iter().filter(|it| it.kind.is_answered()) {
            *figures.entry("sent".into()).or_insert(0) += client.sent.len() as u64;
            for (code, count) in &client.republished {
                let what = format!("published again after {code}");
                *figures.entry(what).or_insert(0) += count;
            }
            if !client.unanswered.is_empty() {
                problems.push(format!("{client}: {} unanswered", client.unanswered.len()));
            }
            for failure in &client.failures {
                let Failure { service, code, .. } = failure;
                *figures.entry(code.clone()).or_insert(0) += 1;
                if !self.timeline.pauses.iter().any(|it| it.excuses(failure)) {
                    let asked = self.timeline.seconds(failure.asked);
                    problems.push(format!("{client}: {code} from {service} at {asked:.1} s"));
                }
            }
        }
        Check {
            promise: "every request and acked message is answered",
            figures: format!("{figures:?}"),
            problems,
        }
    }

    /// Checks the memory use. The first half of a run is the warm-up, in which the queues of hung
    /// subscribers fill up. The memory use at its end is compared with the last third of the run.
    fn memory(&self) -> Check {
        let (mut figures, mut problems) = (Vec::new(), Vec::new());
        let samples = &self.timeline.memory;
        let noise = if samples.len() < LONG_RUN { NOISE } else { 0.0 };
        for node in 0..NODES {
            let sorted = |from: usize, to: usize| {
                let part = &samples[samples.len() * from / 6..samples.len() * to / 6];
                let mut used: Vec<u64> = part.iter().map(|it| it[node]).collect();
                used.sort_unstable();
                used
            };
            let (before, after) = (sorted(3, 4), sorted(4, 6));
            let mebibytes = |bytes: u64| bytes as f64 / 1_048_576.0;
            let before = mebibytes(before[before.len() / 2]);
            let [least, most] = [after[0], after[after.len() - 1]].map(mebibytes);
            let summary = format!(
                "n{} {before:.1} MiB, then {least:.1} to {most:.1}",
                node + 1
            );
            let change = (most - before).max(before - least) - noise;
            if change > before * MOST_CHANGE / 100.0 {
                problems.push(summary.clone());
            }
            figures.push(summary);
        }
        Check {
            promise: "memory use is constant after the warm-up",
            figures: figures.join(", "),
            problems,
        }
    }
}

impl Timeline {
    /// Periods in which clients of a node may lose messages.
    fn spans(&self, node: usize) -> Vec<Span> {
        let pauses = self.pauses.iter().filter(|it| it.node == node);
        let span = |it: &Pause| Span {
            began: it.from,
            to: it.in_force,
            may_lose: true,
        };
        pauses.map(span).collect()
    }
}

impl Pause {
    fn excuses(&self, failure: &Failure) -> bool {
        failure.asked <= self.in_force && failure.answered >= self.from
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_kept = self.problems.is_empty();
        let verdict = if is_kept { "ok" } else { "FAILED" };
        writeln!(f, "{verdict:6}  {}: {}", self.promise, self.figures)?;
        for problem in self.problems.iter().take(PRINTED) {
            writeln!(f, "        - {problem}")?;
        }
        match self.problems.len().saturating_sub(PRINTED) {
            0 => Ok(()),
            more => writeln!(f, "        - and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::history::Record;
    use crate::soak::plan::{LIVING, NAMES, QUEUES, TOPICS};

    const SECOND: u64 = 1_000_000_000;

    fn record(publisher: u16, topic: u16, number: u32) -> Record {
        let at = (60 + u64::from(number)) * SECOND;
        Record {
            publisher,
            topic,
            number,
            at,
        }
    }

    /// One client of each kind, which have received all messages. Node 1 was paused when message 3
    /// was published.
    fn good_run() -> (Vec<Account>, Timeline) {
        let number_of = |kind| LIVING.iter().position(|it| *it == kind).unwrap() as u16;
        let published = (0..6).map(|it| record(number_of(Kind::Pub), TOPICS.end - 1, it));
        let pushed = (0..6).map(|it| record(number_of(Kind::Push), QUEUES.start, it));
        let account = |(number, kind): (usize, &Kind)| {
            let mut account = Account::new(number as u16, *kind, number % NODES);
            match kind {
                Kind::Pub => account.sent.extend(published.clone()),
                Kind::Push => account.sent.extend(pushed.clone()),
                Kind::Worker => account.received.extend(pushed.clone()),
                _ if kind.subscribes() => account.received.extend(published.clone()),
                _ => {}
            }
            account
        };
        let kinds = LIVING.iter().chain(&[Kind::HungSub]);
        let timeline = Timeline {
            began: 0,
            pauses: vec![Pause {
                node: 1,
                from: 63 * SECOND,
                in_force: 64 * SECOND,
            }],
            memory: vec![[100 << 20; NODES]; LONG_RUN],
        };
        (kinds.enumerate().map(account).collect(), timeline)
    }

    /// The checks that fail if `change` breaks a good run.
    #[track_caller]
    fn check(harm: impl Fn(&mut [Account], &mut Timeline), counted: u64, broken: &[usize]) {
        let (mut accounts, mut timeline) = good_run();
        harm(&mut accounts, &mut timeline);
        let accounts: Vec<&Account> = accounts.iter().collect();
        let outcome = Outcome {
            accounts: &accounts,
            timeline: &timeline,
            sent: account::sent(&accounts),
            dropped: [("unreachable".to_string(), counted)].into(),
            dead_letters: 0,
        };
        let checks = outcome.checks();
        let found = (0..checks.len()).filter(|it| !checks[*it].problems.is_empty());
        assert_eq!(found.collect::<Vec<_>>(), broken, "{checks:#?}");
    }

    #[test]
    fn each_violation_is_found() {
        check(|_, _| {}, 0, &[]);
        check(|it, _| it[3].disconnected.push(SECOND), 0, &[0]);
        let lose = |clients: &'static [usize], number: usize| {
            move |it: &mut [Account], _: &mut Timeline| {
                for client in clients {
                    it[*client].received.remove(number);
                }
            }
        };
        let (running, paused, hung, worker) = (&[0], &[4, 16], &[16], &[3]);
        check(lose(running, 3), 1, &[1]);
        check(lose(running, 3), 0, &[1, 2]);
        check(lose(paused, 3), 1, &[]);
        check(lose(paused, 3), 0, &[2]);
        check(lose(hung, 3), 0, &[2]);
        check(lose(worker, 3), 0, &[3]);
        let fail = |answered: u64| {
            move |it: &mut [Account], _: &mut Timeline| {
                it[2].failures.push(Failure {
                    service: NAMES[6],
                    code: "timeout".into(),
                    asked: 50 * SECOND,
                    answered,
                });
            }
        };
        check(fail(55 * SECOND), 0, &[4]);
        check(fail(65 * SECOND), 0, &[]);
        check(|_, it| it.memory[LONG_RUN - 1][2] += 11 << 20, 0, &[5]);
    }
}
