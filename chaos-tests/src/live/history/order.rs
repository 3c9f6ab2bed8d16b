//! Checks the order of messages: for each publisher across all its topics, and for topics with one
//! order at all subscribers, as long as the owner does not change.

use super::{Record, Sent};
use std::collections::{HashMap, HashSet};

/// A period in which no topic changed its owner, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Calm {
    /// When all nodes had the same view.
    pub from: u64,
    /// When an event happened that may have moved a topic.
    pub to: u64,
}

/// Number of pairs of successive messages on a topic that two subscribers received in different
/// orders. Only messages that were sent and received within one calm period are compared, because
/// one owner has ordered them.
pub fn disagreements(received: &[Vec<Record>], sent: &Sent, calms: &[Calm]) -> u64 {
    let mut found = 0;
    for calm in calms {
        let within: Vec<Vec<Record>> = received.iter().map(|it| calm.part(it, sent)).collect();
        for (number, one) in within.iter().enumerate() {
            let positions = positions(one);
            let others = within[number + 1..].iter();
            found += others
                .map(|other| inversions(&positions, other))
                .sum::<u64>();
        }
    }
    found
}

/// Number of messages that a subscriber received after a later one of the same publisher, on any
/// topic. Duplicates do not count.
pub fn overtaken(received: &[Record], sent: &Sent) -> u64 {
    let mut seen = HashSet::new();
    let mut latest: HashMap<u16, u64> = HashMap::new();
    let mut found = 0;
    for record in received.iter().filter(|it| seen.insert(message(it))) {
        let Some(at) = sent.at(record) else { continue };
        let latest = latest.entry(record.publisher).or_insert(at);
        found += u64::from(at < *latest);
        *latest = at.max(*latest);
    }
    found
}

impl Calm {
    fn part(&self, received: &[Record], sent: &Sent) -> Vec<Record> {
        let within = |it: &&Record| {
            let after = sent.at(it).is_some_and(|at| at >= self.from);
            after && it.at <= self.to
        };
        received.iter().filter(within).copied().collect()
    }
}

type Message = (u16, u16, u32);

fn message(record: &Record) -> Message {
    (record.publisher, record.topic, record.number)
}

fn positions(received: &[Record]) -> HashMap<Message, usize> {
    received.iter().map(message).zip(0..).collect()
}

/// Number of successive messages that the other subscriber received in the opposite order.
fn inversions(positions: &HashMap<Message, usize>, other: &[Record]) -> u64 {
    let mut last: HashMap<u16, usize> = HashMap::new();
    let mut found = 0;
    for record in other {
        let Some(&position) = positions.get(&message(record)) else {
            continue;
        };
        let before = last.insert(record.topic, position);
        found += u64::from(before.is_some_and(|before| before > position));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The received messages of a subscriber: publisher, topic, number and time of arrival.
    fn records_of(records: &[(u16, u16, u32, u64)]) -> Vec<Record> {
        let record = |&(publisher, topic, number, at)| Record {
            publisher,
            topic,
            number,
            at,
        };
        records.iter().map(record).collect()
    }

    /// Publishers 1, 2 and 3 send on topics 0 and 1 at 10, 20 and so on until 90.
    fn found(received: &[Vec<Record>], calms: &[(u64, u64)]) -> u64 {
        let mut sent = Sent::default();
        for publisher in 1..=3 {
            for topic in 0..2 {
                let times = (0..9).map(|it| (publisher, topic, it, 10 + 10 * u64::from(it)));
                sent.add(&records_of(&times.collect::<Vec<_>>()));
            }
        }
        let calms = calms.iter().map(|&(from, to)| Calm { from, to });
        disagreements(received, &sent, &calms.collect::<Vec<_>>())
    }

    const ALWAYS: [(u64, u64); 1] = [(0, 1000)];

    #[test]
    fn subscribers_disagree_when_they_see_a_topic_in_different_orders() {
        let one = records_of(&[(1, 0, 0, 11), (2, 0, 0, 12), (1, 1, 0, 13)]);
        let apart = records_of(&[(1, 1, 0, 11), (1, 0, 0, 12), (2, 0, 0, 13)]);
        assert_eq!(found(&[one.clone(), apart], &ALWAYS), 0, "topics are apart");
        let other = records_of(&[(2, 0, 0, 12), (1, 0, 0, 13)]);
        assert_eq!(found(&[one, other], &ALWAYS), 1);
    }

    #[test]
    fn a_message_is_overtaken_by_a_later_one_of_its_publisher_on_any_topic() {
        let mut sent = Sent::default();
        sent.add(&records_of(&[(1, 0, 0, 10), (1, 1, 0, 20), (1, 0, 1, 30)]));
        sent.add(&records_of(&[(2, 0, 0, 15)]));
        let in_order = [
            (1, 0, 0, 0),
            (1, 1, 0, 0),
            (2, 0, 0, 0),
            (1, 0, 1, 0),
            (1, 0, 0, 0),
        ];
        assert_eq!(overtaken(&records_of(&in_order), &sent), 0);
        let late = [(1, 0, 0, 0), (1, 0, 1, 0), (1, 1, 0, 0), (2, 0, 0, 0)];
        assert_eq!(overtaken(&records_of(&late), &sent), 1);
    }

    #[test]
    fn all_pairs_of_subscribers_are_compared() {
        let one = records_of(&[(1, 0, 0, 11), (2, 0, 0, 12)]);
        let between = records_of(&[(1, 0, 0, 11), (3, 0, 0, 12)]);
        let last = records_of(&[(2, 0, 0, 11), (1, 0, 0, 12), (3, 0, 0, 13)]);
        assert_eq!(found(&[one.clone(), between.clone()], &ALWAYS), 0);
        assert_eq!(found(&[between.clone(), last.clone()], &ALWAYS), 0);
        assert_eq!(found(&[one, between, last], &ALWAYS), 1);
    }

    #[test]
    fn messages_of_different_owners_are_not_compared() {
        let one = records_of(&[(1, 0, 1, 31), (2, 0, 1, 32)]);
        let other = records_of(&[(2, 0, 1, 31), (1, 0, 1, 32)]);
        let both = [one, other];
        assert_eq!(found(&both, &[(20, 32)]), 1, "sent and come in one calm");
        assert_eq!(found(&both, &[(21, 100)]), 0, "sent before it");
        assert_eq!(found(&both, &[(0, 31)]), 0, "come after it");
        assert_eq!(found(&both, &[(0, 15), (20, 40), (50, 90)]), 1);
        assert_eq!(found(&both, &[]), 0);
    }
}
