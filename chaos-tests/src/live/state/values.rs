//! The record of all last values: what to write next, and what the mesh must have.
//!
//! A topic has at most one unacked write, so the order of its writes is known. No fault may change
//! this order, so the oracle is told of none. A value is the id of its write.

use std::collections::{BTreeMap, VecDeque};

use super::{complaints, now};
use crate::oracle::{self, Change, Get, History, Id, Sent, Time, Watcher, judge};

/// The prefix of all topics.
pub(super) const PREFIX: &str = "state.";

/// The prefix and `keep` of each rule. Topics alternate between them.
pub(super) const RULES: [(&str, usize); 2] = [("state.one.", 1), ("state.three.", 3)];

/// Number of topics. The load visits them in turn, and needs half a minute for all. So a new write
/// rarely hides a lost one before the next check.
pub(super) const TOPICS: usize = 750;

/// The writes of a visit. Each follows the ack of the previous one at once, so that a late resend
/// of that one would undo it.
const VISITS: [&[Write]; 4] = [
    &[Write::Change],
    &[Write::Change, Write::Delete],
    &[Write::Change, Write::Change, Write::Change, Write::Change],
    &[Write::Delete],
];

#[derive(Clone, Copy)]
enum Write {
    Change,
    Delete,
}

struct Topic {
    name: String,
    keep: usize,
    /// The values that the mesh must have, oldest first.
    acked: Vec<Id>,
    /// The rest of the current visit.
    planned: VecDeque<Write>,
    in_flight: Option<Id>,
}

/// A complete answer to `$zmesh.get`.
pub(super) struct Answer {
    /// When the get was sent.
    pub(super) at: Time,
    /// The topic and the body of each message.
    pub(super) values: Vec<[String; 2]>,
}

/// All topics, by their number.
pub(super) struct Values {
    topics: Vec<Topic>,
    visits: usize,
    history: History,
    /// The subscribers so far. The last one runs.
    watchers: Vec<Watcher>,
    /// The last message that it has received on each topic.
    received: BTreeMap<String, Option<Id>>,
}

impl Values {
    pub(super) fn new() -> Self {
        let topics = (0..TOPICS).map(|number| {
            let (prefix, keep) = RULES[number % RULES.len()];
            Topic {
                name: format!("{prefix}{number}"),
                keep,
                acked: Vec::new(),
                planned: VecDeque::new(),
                in_flight: None,
            }
        });
        Self {
            topics: topics.collect(),
            visits: 0,
            history: History::default(),
            watchers: vec![Watcher::default()],
            received: BTreeMap::new(),
        }
    }

    /// Number of acked writes.
    pub(super) fn writes(&self) -> u64 {
        let writes = self.history.writes.iter();
        writes.filter(|it| it.sent.acked.is_some()).count() as u64
    }

    /// Plans the writes of the next topic and returns it, unless it still waits for an ack.
    pub(super) fn visit_next(&mut self) -> Option<usize> {
        let (round, number) = (self.visits / TOPICS, self.visits % TOPICS);
        self.visits += 1;
        let topic = &mut self.topics[number];
        if topic.in_flight.is_some() {
            return None;
        }
        topic
            .planned
            .extend(VISITS[(number / RULES.len() + round) % VISITS.len()]);
        Some(number)
    }

    /// Begins the next write of a visit, and returns its topic and body.
    pub(super) fn next_write(&mut self, topic: usize) -> Option<(String, String)> {
        let (topic, id) = (&mut self.topics[topic], self.history.writes.len() as Id);
        let deletes = matches!(topic.planned.pop_front()?, Write::Delete);
        topic.in_flight = Some(id);
        let sent = Sent {
            name: topic.name.clone(),
            at: now(),
            wants_answer: true,
            ..Sent::default()
        };
        self.history.writes.push(oracle::Write { sent, deletes });
        let body = (!deletes).then(|| id.to_string());
        Some((topic.name.clone(), body.unwrap_or_default()))
    }

    pub(super) fn note_resend(&mut self, topic: usize) {
        let id = self.topics[topic].in_flight.expect("a write is in flight");
        self.history.writes[id as usize].sent.resent = Some(now());
    }

    pub(super) fn handle_ack(&mut self, topic: usize) {
        let topic = &mut self.topics[topic];
        let id = topic.in_flight.take().expect("a write was in flight");
        let write = &mut self.history.writes[id as usize];
        write.sent.acked = Some(now());
        write.sent.answered = write.sent.acked;
        if write.deletes {
            return topic.acked.clear();
        }
        topic.acked.push(id);
        if topic.acked.len() > topic.keep {
            topic.acked.remove(0);
        }
    }

    /// Notes a message that the running subscriber has received.
    pub(super) fn handle_message(&mut self, topic: &str, body: &str) {
        let value = (!body.is_empty()).then(|| id_of(body));
        let is_new = self.received.insert(topic.into(), value) != Some(value);
        // A merge can repeat the current value, and with a higher `keep` its history.
        if is_new && topic.starts_with(RULES[0].0) {
            let watcher = self.watchers.last_mut().expect("a subscriber runs");
            watcher.changes.push(change(topic, value));
        }
    }

    /// Notes that a new subscriber has taken the place of the running one.
    pub(super) fn replace_subscriber(&mut self) {
        self.received.clear();
        self.watchers.push(Watcher::default());
    }

    /// The violations among all that the subscribers have received, even if it was repaired later.
    pub(super) fn old_values(&mut self) -> Vec<String> {
        self.history.gets.clear();
        self.history.watchers = std::mem::take(&mut self.watchers);
        self.replace_subscriber();
        complaints(&judge(&self.history))
    }

    /// The violations if the run ended with this get, and with what the subscriber has now.
    pub(super) fn differences(&mut self, answer: &Answer) -> Vec<String> {
        let values = answer.values.iter();
        let values = values.map(|[topic, body]| (topic.clone(), id_of(body)));
        let changes = self.received.iter().map(|(topic, it)| change(topic, *it));
        self.history.quiet_from = Some(answer.at);
        self.history.gets = vec![Get {
            prefix: String::new(),
            at: answer.at,
            ended: now(),
            values: values.collect(),
            ..Get::default()
        }];
        self.history.watchers = vec![Watcher {
            changes: changes.collect(),
            ..Watcher::default()
        }];
        let mut found = complaints(&judge(&self.history));
        found.extend(self.wrong_history(answer));
        found
    }

    /// The oracle knows only the last value of a topic, and not those before it.
    fn wrong_history(&self, answer: &Answer) -> Option<String> {
        let mut found: BTreeMap<&str, Vec<Id>> = BTreeMap::new();
        for [topic, body] in &answer.values {
            found.entry(topic).or_default().push(id_of(body));
        }
        self.topics.iter().find_map(|Topic { name, acked, .. }| {
            let found = found.remove(name.as_str()).unwrap_or_default();
            let is_wrong = found.iter().rev().skip(1).ne(acked.iter().rev().skip(1));
            is_wrong.then(|| format!("the history of {name} is {found:?} instead of {acked:?}"))
        })
    }
}

fn id_of(body: &str) -> Id {
    body.parse().expect("a value is a number")
}

fn change(topic: &str, value: Option<Id>) -> Change {
    Change {
        waited: Time::ZERO,
        at: now(),
        topic: topic.into(),
        value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the mesh has after the first six visits. The topics 2 and 3 are deleted.
    const RIGHT: [[&str; 2]; 6] = [
        ["state.one.0", "0"],
        ["state.three.1", "1"],
        ["state.one.4", "9"],
        ["state.three.5", "11"],
        ["state.three.5", "12"],
        ["state.three.5", "13"],
    ];

    /// A record after six visits, whose subscriber has received all messages and then these.
    fn written(messages: &[[&str; 2]]) -> Values {
        let mut values = Values::new();
        for _ in 0..6 {
            let topic = values.visit_next().unwrap();
            while let Some((name, value)) = values.next_write(topic) {
                values.handle_ack(topic);
                values.handle_message(&name, &value);
            }
        }
        for [topic, body] in messages {
            values.handle_message(topic, body);
        }
        values
    }

    fn get(mut values: Values, plant: impl FnOnce(&mut Vec<[&str; 2]>)) -> String {
        let mut messages = RIGHT.to_vec();
        plant(&mut messages);
        let answer = Answer {
            at: now(),
            values: messages.iter().map(|it| it.map(String::from)).collect(),
        };
        values.differences(&answer).concat()
    }

    #[test]
    fn a_wrong_get_or_subscriber_is_found() {
        let right = || written(&[]);
        assert_eq!(get(right(), |_| {}), "");
        assert!(get(right(), |all| all[2][1] = "8").contains("ValueLost"));
        assert!(get(right(), |all| all.push(["state.one.2", "2"])).contains("ValueLost"));
        assert!(get(right(), |all| all.swap(3, 4)).contains("history of state.three.5"));
        assert!(get(written(&[["state.three.5", "12"]]), |_| {}).contains("StaleValue"));
    }

    #[test]
    fn an_old_value_or_deletion_is_found_after_its_repair() {
        let is_found = |messages| !written(messages).old_values().is_empty();
        assert!(!is_found(&[["state.one.4", "9"]]));
        assert!(is_found(&[["state.one.4", "8"], ["state.one.4", "9"]]));
        assert!(is_found(&[["state.one.4", ""], ["state.one.4", "9"]]));
        assert!(is_found(&[["state.one.2", "2"], ["state.one.2", ""]]));
    }
}
