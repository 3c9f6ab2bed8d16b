//! The record of all last values: what to write next, and what the mesh must have.
//!
//! A topic has at most one unacked write, so the order of its writes is known.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::SystemTime;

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
    /// The messages that the mesh must have, oldest first.
    acked: Vec<String>,
    /// The rest of the current visit. The first one is in flight. A deletion is empty.
    unacked: VecDeque<String>,
    /// The round and step of each deletion.
    deletions: Vec<Vec<usize>>,
    /// The attempts of the last visit, to explain a violation.
    attempts: Vec<String>,
}

/// All topics, by their number.
pub(super) struct Values {
    topics: Vec<Topic>,
    visits: usize,
    writes: u64,
    /// The last message that the running subscriber has received on each topic with a value.
    received: BTreeMap<String, String>,
    /// The round and step of the newest value that it has received on each topic.
    newest: BTreeMap<String, Vec<usize>>,
    /// The topics on which a deletion has followed that value.
    deleted: BTreeSet<String>,
    /// Each older value that it has received after that.
    went_back: Vec<String>,
}

impl Values {
    pub(super) fn new() -> Self {
        let topics = (0..TOPICS).map(|number| {
            let (prefix, keep) = RULES[number % RULES.len()];
            Topic {
                name: format!("{prefix}{number}"),
                keep,
                acked: Vec::new(),
                unacked: VecDeque::new(),
                deletions: Vec::new(),
                attempts: Vec::new(),
            }
        });
        Self {
            topics: topics.collect(),
            visits: 0,
            writes: 0,
            received: BTreeMap::new(),
            newest: BTreeMap::new(),
            deleted: BTreeSet::new(),
            went_back: Vec::new(),
        }
    }

    /// Number of acked writes.
    pub(super) fn writes(&self) -> u64 {
        self.writes
    }

    /// Plans the writes of the next topic and returns it, unless it still waits for an ack.
    pub(super) fn visit_next(&mut self) -> Option<usize> {
        let (round, number) = (self.visits / TOPICS, self.visits % TOPICS);
        self.visits += 1;
        let topic = &mut self.topics[number];
        if !topic.unacked.is_empty() {
            return None;
        }
        topic.attempts.clear();
        let writes = VISITS[(number / RULES.len() + round) % VISITS.len()];
        let values = writes.iter().enumerate().map(|(step, write)| match write {
            Write::Change => format!("{round}.{step}"),
            Write::Delete => {
                topic.deletions.push(vec![round, step]);
                String::new()
            }
        });
        topic.unacked.extend(values);
        Some(number)
    }

    /// The name of a topic and the value to publish on it, if its visit has not ended.
    pub(super) fn next_write(&self, topic: usize) -> Option<(String, String)> {
        let topic = &self.topics[topic];
        Some((topic.name.clone(), topic.unacked.front()?.clone()))
    }

    pub(super) fn note_attempt(&mut self, topic: usize, text: &str) {
        let attempt = format!("{text} at {}", unix_time());
        self.topics[topic].attempts.push(attempt);
    }

    pub(super) fn handle_ack(&mut self, topic: usize) {
        self.writes += 1;
        let topic = &mut self.topics[topic];
        let value = topic.unacked.pop_front().expect("a write was in flight");
        if value.is_empty() {
            return topic.acked.clear();
        }
        topic.acked.push(value);
        if topic.acked.len() > topic.keep {
            topic.acked.remove(0);
        }
    }

    /// Notes a message that the running subscriber has received.
    pub(super) fn handle_message(&mut self, topic: &str, value: &str) {
        if value.is_empty() {
            self.received.remove(topic);
            self.deleted.insert(topic.into());
        } else {
            self.received.insert(topic.into(), value.into());
            // With a higher `keep`, a merge can repeat a topic's history.
            if topic.starts_with(RULES[0].0) {
                self.check_order(topic, value);
            }
        }
    }

    fn check_order(&mut self, topic: &str, value: &str) {
        let numbers = value.split('.').map(str::parse::<usize>);
        let rank = Vec::from_iter(numbers.map(|it| it.expect("a value has two numbers")));
        let newest = self.newest.entry(topic.into()).or_default();
        let known = self.topics.iter().filter(|it| it.name == topic);
        let attempts = String::from_iter(known.clone().map(|it| it.attempts.join(", ")));
        let when = format!("at {}, after the attempts {attempts}", unix_time());
        // Deletions look alike. One that was sent between the two values explains any number.
        let mut sent = known.flat_map(|it| &it.deletions);
        if self.deleted.remove(topic) && !sent.any(|it| *newest < *it && *it < rank) {
            self.went_back.push(format!(
                "{topic} with a deletion between {newest:?} and {rank:?}, {when}"
            ));
        }
        if rank < *newest {
            self.went_back
                .push(format!("{topic} from {newest:?} to {rank:?}, {when}"));
        } else {
            *newest = rank;
        }
    }

    /// A violation if a value has gone back at the subscriber, even if it was repaired later.
    pub(super) fn went_back(&self) -> Option<String> {
        let (count, first) = (self.went_back.len(), self.went_back.first()?);
        Some(format!(
            "{count} values went back at the subscriber, such as {first}"
        ))
    }

    /// Notes that a new subscriber has taken the place of the running one.
    pub(super) fn replace_subscriber(&mut self) {
        self.received.clear();
    }

    /// How the topics and values of a get differ from the acked ones.
    pub(super) fn difference_of_get(&self, messages: &[[String; 2]]) -> Option<String> {
        let mut found: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        for [topic, value] in messages {
            found.entry(topic).or_default().push(value);
        }
        self.difference(|topic| {
            let found = found.get(topic.name.as_str()).cloned().unwrap_or_default();
            [found, topic.acked.iter().collect()]
        })
    }

    /// How the last messages of the running subscriber differ from the acked ones.
    pub(super) fn difference_of_subscriber(&self) -> Option<String> {
        self.difference(|topic| {
            [self.received.get(&topic.name), topic.acked.last()].map(Vec::from_iter)
        })
    }

    /// Compares the found and the expected values of each topic.
    fn difference<'a>(
        &'a self,
        pair: impl Fn(&'a Topic) -> [Vec<&'a String>; 2],
    ) -> Option<String> {
        let pairs = self.topics.iter().map(|topic| (&topic.name, pair(topic)));
        let mut wrong = pairs.filter(|(_, [found, expected])| found != expected);
        let (name, [found, expected]) = wrong.next()?;
        let count = 1 + wrong.count();
        Some(format!(
            "{count} topics are wrong, such as {name} with {found:?} instead of {expected:?}"
        ))
    }
}

/// The logs of the nodes have the same clock.
fn unix_time() -> String {
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{:.3}", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the mesh has after the first six visits. The topics 2 and 3 are deleted.
    const RIGHT: [[&str; 2]; 6] = [
        ["state.one.0", "0.0"],
        ["state.three.1", "0.0"],
        ["state.one.4", "0.3"],
        ["state.three.5", "0.1"],
        ["state.three.5", "0.2"],
        ["state.three.5", "0.3"],
    ];

    /// A record after six visits, whose subscriber has received all messages.
    fn written() -> Values {
        let mut values = Values::new();
        for _ in 0..6 {
            let topic = values.visit_next().unwrap();
            while let Some((name, value)) = values.next_write(topic) {
                values.handle_ack(topic);
                values.handle_message(&name, &value);
            }
        }
        values
    }

    fn get(plant: impl FnOnce(&mut Vec<[&str; 2]>)) -> String {
        let mut messages = RIGHT.to_vec();
        plant(&mut messages);
        let messages: Vec<_> = messages.iter().map(|it| it.map(String::from)).collect();
        written().difference_of_get(&messages).unwrap_or_default()
    }

    #[test]
    fn a_get_with_a_lost_old_or_deleted_value_is_found() {
        assert_eq!(get(|_| {}), "");
        let lost = get(|all| all.retain(|it| it[0] != "state.one.0"));
        assert!(lost.ends_with(r#"state.one.0 with [] instead of ["0.0"]"#));
        let old = get(|all| all[2][1] = "0.2");
        assert!(old.ends_with(r#"state.one.4 with ["0.2"] instead of ["0.3"]"#));
        let back = get(|all| all.push(["state.one.2", "0.0"]));
        assert!(back.ends_with(r#"state.one.2 with ["0.0"] instead of []"#));
    }

    #[test]
    fn a_get_with_an_incomplete_or_reordered_history_is_found() {
        assert!(get(|all| all.retain(|it| it[1] != "0.1")).contains("state.three.5"));
        assert!(get(|all| all.swap(3, 4)).contains("state.three.5"));
    }

    #[test]
    fn a_value_that_goes_back_is_found_after_its_repair() {
        let mut values = written();
        values.handle_message("state.one.4", "0.3");
        assert_eq!(values.went_back(), None);
        values.handle_message("state.one.4", "0.2");
        values.handle_message("state.one.4", "0.3");
        assert!(values.went_back().unwrap().contains("state.one.4"));
    }

    #[test]
    fn a_late_deletion_and_a_value_after_its_deletion_are_found() {
        let [mut deleted, mut revived] = [written(), written()];
        deleted.handle_message("state.one.4", "");
        deleted.handle_message("state.one.4", "0.3");
        revived.handle_message("state.one.2", "0.0");
        assert!(deleted.went_back().is_some() && revived.went_back().is_some());
    }

    #[test]
    fn a_subscriber_with_a_lost_old_or_deleted_value_is_found() {
        assert_eq!(written().difference_of_subscriber(), None);
        for [topic, value] in [
            ["state.one.0", ""],
            ["state.three.5", "0.2"],
            ["state.one.2", "0.0"],
        ] {
            let mut values = written();
            values.handle_message(topic, value);
            assert!(values.difference_of_subscriber().unwrap().contains(topic));
        }
    }
}
