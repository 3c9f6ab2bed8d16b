//! The end of a load: waits for all deliveries, and compares the records.

use super::{Excuse, Site};
use crate::live::history::{Findings, Record, Sent};
use crate::live::load::{Loader, ORDERED, topic};
use crate::live::wait;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The result of a load.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// Messages sent.
    pub sent: u64,
    /// The results of all subscribers, without the pauses that a fault permits. It is `None` if no
    /// subscriber has kept records.
    pub total: Option<Findings>,
    /// Without records: the messages that the nodes have counted as delivered.
    pub delivered: Option<u64>,
    /// Dropped messages, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// Measured times in milliseconds, by name.
    pub measured: BTreeMap<String, Vec<u64>>,
    /// All violations.
    pub complaints: Vec<String>,
}

impl Outcome {
    /// The longest pause in milliseconds, if it was measured.
    pub fn pause(&self) -> Option<u64> {
        Some(self.total.as_ref()?.pause.length.as_millis() as u64)
    }
}

impl Site {
    /// Ends the publishers, waits until all messages are delivered, and compares the records.
    pub fn finish(&mut self) -> Outcome {
        if !self.plan.history {
            return self.finish_unseen();
        }
        self.log_event("the load ends");
        self.publishers.iter_mut().for_each(Loader::end);
        self.publishers
            .iter_mut()
            .for_each(|it| it.wait_lines("sent", 1));
        let missing = self.wait_last();
        self.end_calm();
        let mut complaints = std::mem::take(&mut self.complaints);
        complaints.extend(missing);
        if !complaints.is_empty() {
            self.save_pages();
        }
        let topics = self.plan.publishers.iter().map(|it| it.topics).max();
        let ordered = (0..topics.unwrap_or(0)).filter(|it| topic(*it).starts_with(ORDERED));
        let mut sent = Sent::with_ordered(ordered.collect());
        for publisher in &mut self.publishers {
            sent.add(&publisher.history());
        }
        let wants = self.plan.subscribers.iter();
        let wanted = wants
            .map(|it| sent.messages(|number| it.wants(number)))
            .sum();
        let messages = sent.messages(|_| true);
        complaints.extend(self.wait_at_rest());
        let counted = self.counted();
        let received: Vec<Vec<Record>> = self.subscribers.iter_mut().map(Loader::history).collect();
        let mut total = Findings::default();
        for (number, records) in received.iter().enumerate() {
            total.add(&self.check(&sent, number, records, &mut complaints));
        }
        if let Some(counted) = counted {
            complaints.extend(self.compare(counted, messages, wanted, total.late));
        }
        complaints.extend(sent.disagreements(&received, self.faults()));
        Outcome {
            sent: messages,
            total: (!received.is_empty()).then_some(total),
            delivered: None,
            dropped: self.drops(),
            measured: std::mem::take(&mut self.measured),
            complaints,
        }
    }

    /// Without records, the result has only the nodes' counters, and the violations noted so far.
    fn finish_unseen(&mut self) -> Outcome {
        let statuses = self.up().into_iter().map(|host| self.nodes[host].status());
        let mut outcome = Outcome::default();
        for status in statuses {
            outcome.sent += status.taken_messages;
            *outcome.delivered.get_or_insert(0) += status.delivered_messages;
        }
        outcome.dropped = self.drops();
        outcome.complaints = std::mem::take(&mut self.complaints);
        outcome
    }

    /// Saves the status pages of the nodes.
    fn save_pages(&self) {
        for host in self.up() {
            let node = &self.nodes[host];
            for page in [
                "metrics",
                "api/v1/node",
                "api/v1/connections",
                "api/v1/links",
            ] {
                let text = node.page(&format!("/{page}")).unwrap_or_else(|error| error);
                let file = format!("{}.{}", node.options.name, page.replace('/', "."));
                // If the disk is full, the test fails elsewhere.
                let _ = std::fs::write(self.folder.join(file), text);
            }
        }
    }

    /// Waits until each subscriber has the last message of each topic of each publisher.
    fn wait_last(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        let up = self.up();
        for (plan, subscriber) in self.plan.subscribers.iter().zip(&self.subscribers) {
            for (number, publish) in (1..).zip(&self.plan.publishers) {
                if !up.contains(&plan.host) || !up.contains(&publish.host) {
                    continue;
                }
                let wanted = (0..publish.topics).filter(|it| plan.wants(*it)).count();
                let end = format!("end {number} ");
                if !wait::comes_true(|| subscriber.count_lines(&end) >= wanted) {
                    let got = subscriber.count_lines(&end);
                    let what = subscriber.what();
                    complaints.push(format!(
                        "{what} got {got} of {wanted} last messages of publisher {number}"
                    ));
                }
            }
        }
        complaints
    }

    fn check(
        &self,
        sent: &Sent,
        number: usize,
        received: &[Record],
        complaints: &mut Vec<String>,
    ) -> Findings {
        let plan = &self.plan.subscribers[number];
        let host_of = |publisher: u16| self.plan.publishers[usize::from(publisher) - 1].host;
        let faults = |publisher| {
            let excuses = self.excuses.iter();
            let concerned = excuses.filter(|it| it.concerns(host_of(publisher), plan.host));
            concerned.map(Excuse::span).collect()
        };
        let found = sent.check(received, |number| plan.wants(number), faults);
        let mut total = Findings::default();
        for (publisher, found) in found {
            if found.is_bad() {
                let what = self.subscribers[number].what();
                complaints.push(format!(
                    "{what} of publisher {publisher}: {}",
                    found.describe()
                ));
            }
            total.add(&found);
        }
        total
    }
}
