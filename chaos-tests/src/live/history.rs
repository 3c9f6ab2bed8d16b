//! Records of all sent and received messages. The oracle judges them, and this module measures.

use crate::oracle::{self, Fault, History, Id, Kind, Subscriber, Subscription, Time, judge};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Size of a record in a file.
pub const RECORD_BYTES: usize = 16;

/// For this long after the beginning of a fault, the nodes must count the dropped messages: those
/// in flight, and those that are sent until a silent node is reported dead. Without a link to that
/// node, later messages are not counted, because nobody knows its subscriptions. In nanoseconds.
const COUNTED: u64 = 3_500_000_000;

/// Messages that were sent this long before a fault may still have been in flight, because the
/// machine can be busy. In nanoseconds.
const IN_FLIGHT: u64 = 3_000_000_000;

/// A message that a client sent or received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Number of its publisher.
    pub publisher: u16,
    /// Number of its topic.
    pub topic: u16,
    /// Its number among the messages of this publisher on this topic, from 0.
    pub number: u32,
    /// Time on the monotonic clock of this machine, in nanoseconds.
    pub at: u64,
}

/// The period in which a fault separates a publisher from a subscriber, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The beginning of the fault.
    pub began: u64,
    /// Its end. If it may lose messages, all subscriptions are ready again by then.
    pub to: u64,
    /// Whether messages may be lost, and not only delayed.
    pub may_lose: bool,
}

/// All sent messages.
#[derive(Debug, Default)]
pub struct Sent {
    /// The messages of each publisher, in order.
    publishers: BTreeMap<u16, Vec<Record>>,
    /// The topics with one order.
    ordered: Vec<u16>,
}

/// The longest time between two successive messages of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pause {
    /// Its length.
    pub length: Duration,
    /// Its beginning.
    pub from: u64,
    /// The topic.
    pub topic: u16,
}

/// The results of one subscriber and one publisher, or a sum of such results.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    /// Messages received.
    pub received: u64,
    /// Lost messages, without those that a fault permits to be lost.
    pub lost: u64,
    /// Lost messages that a fault permits to be lost.
    pub excused: u64,
    /// Those of them that the nodes do not have to count as dropped.
    pub late: u64,
    /// Duplicates.
    pub doubled: u64,
    /// Messages that arrived after a later one of their publisher.
    pub out_of_order: u64,
    /// Messages that were never sent.
    pub unknown: u64,
    /// The longest pause of a stream.
    pub pause: Pause,
    /// The oracle's description of the first violation.
    pub first: Option<String>,
}

/// Sent messages as the oracle reads them, and the id of each.
#[derive(Default)]
struct Messages {
    history: History,
    /// The ids of each publisher and topic, by number.
    ids: HashMap<(u16, u16), Vec<Id>>,
}

/// Reads the records of a client that has ended.
///
/// # Errors
/// If the file cannot be read, or ends within a record.
pub fn read(path: &Path) -> Result<Vec<Record>> {
    let bytes = fs::read(path).with_context(|| path.display().to_string())?;
    let (records, rest) = bytes.as_chunks::<RECORD_BYTES>();
    ensure!(rest.is_empty(), "{} is cut off", path.display());
    Ok(records.iter().map(Record::from_bytes).collect())
}

impl Record {
    /// The encoding in files, and at the beginning of a message's body.
    pub fn to_bytes(&self) -> [u8; RECORD_BYTES] {
        let mut bytes = [0; RECORD_BYTES];
        bytes[..2].copy_from_slice(&self.publisher.to_le_bytes());
        bytes[2..4].copy_from_slice(&self.topic.to_le_bytes());
        bytes[4..8].copy_from_slice(&self.number.to_le_bytes());
        bytes[8..].copy_from_slice(&self.at.to_le_bytes());
        bytes
    }

    /// Decodes a record.
    pub fn from_bytes(bytes: &[u8; RECORD_BYTES]) -> Self {
        let [p0, p1, t0, t1, n0, n1, n2, n3, at @ ..] = *bytes;
        Self {
            publisher: u16::from_le_bytes([p0, p1]),
            topic: u16::from_le_bytes([t0, t1]),
            number: u32::from_le_bytes([n0, n1, n2, n3]),
            at: u64::from_le_bytes(at),
        }
    }
}

impl Sent {
    /// Begins a load in which these topics have one order.
    pub fn with_ordered(ordered: Vec<u16>) -> Self {
        Self {
            ordered,
            ..Self::default()
        }
    }

    /// Adds the messages of a publisher.
    pub fn add(&mut self, records: &[Record]) {
        for record in records {
            let own = self.publishers.entry(record.publisher).or_default();
            own.push(*record);
        }
    }

    /// Number of messages on the topics that match.
    pub fn messages(&self, wanted: impl Fn(u16) -> bool) -> u64 {
        let all = self.publishers.values().flatten();
        all.filter(|it| wanted(it.topic)).count() as u64
    }

    /// Judges the received messages of a subscriber, for each publisher. `wanted` selects the
    /// subscribed topics. `faults` returns the periods in which a publisher was separated from it.
    /// Each pair has a history of its own, so that a fault excuses nothing between other clients.
    pub fn check(
        &self,
        received: &[Record],
        wanted: impl Fn(u16) -> bool,
        faults: impl Fn(u16) -> Vec<Span>,
    ) -> BTreeMap<u16, Findings> {
        let publishers = self.publishers.keys().map(|it| (*it, Vec::new()));
        let mut publishers: BTreeMap<u16, Vec<Record>> = publishers.collect();
        for record in received {
            let own = publishers.entry(record.publisher).or_default();
            own.push(*record);
        }
        let check = |(publisher, received): (u16, Vec<Record>)| {
            let sent = self.publishers.get(&publisher).into_iter().flatten();
            let messages = self.translate(sent.filter(|it| wanted(it.topic)));
            (publisher, messages.check(&received, &faults(publisher)))
        };
        publishers.into_iter().map(check).collect()
    }

    /// Describes the topics with one order that these subscribers received in different orders.
    pub fn disagreements(&self, received: &[Vec<Record>], faults: &[Fault]) -> Vec<String> {
        let all = self.publishers.values().flatten();
        let mut messages = self.translate(all.filter(|it| self.ordered.contains(&it.topic)));
        let subscribers = received.iter().map(|it| messages.subscriber(it));
        messages.history.subscribers = subscribers.collect();
        messages.history.faults = faults.to_vec();
        let violations = judge(&messages.history).violations.into_iter();
        let violations = violations.filter(|(kind, _)| *kind == Kind::TopicOrder);
        violations.map(|(_, text)| text).collect()
    }

    fn translate<'a>(&self, records: impl Iterator<Item = &'a Record>) -> Messages {
        let mut messages = Messages::default();
        for (id, record) in (0..).zip(records) {
            let ids = messages.ids.entry((record.publisher, record.topic));
            let ids = ids.or_default();
            assert_eq!(ids.len(), record.number as usize, "numbers without gaps");
            ids.push(id);
            messages.history.messages.push(oracle::Sent {
                name: record.topic.to_string(),
                is_ordered: self.ordered.contains(&record.topic),
                client: record.publisher.into(),
                at: Time::from_nanos(record.at),
                ..oracle::Sent::default()
            });
        }
        messages
    }
}

impl Messages {
    /// A subscriber that has received these records, without those that were never sent.
    fn subscriber(&self, received: &[Record]) -> Subscriber {
        let known = received.iter().filter_map(|it| {
            let ids = self.ids.get(&(it.publisher, it.topic))?;
            Some((*ids.get(it.number as usize)?, Time::from_nanos(it.at)))
        });
        Subscriber {
            received: known.collect(),
            ..Subscriber::default()
        }
    }

    fn check(mut self, received: &[Record], faults: &[Span]) -> Findings {
        let mut subscriber = self.subscriber(received);
        subscriber.subscriptions = subscriptions(faults);
        let known = subscriber.received.len();
        let mut missing = Vec::from_iter(self.history.messages.iter().map(|it| Some(it.at)));
        for (id, _) in &subscriber.received {
            missing[*id as usize] = None;
        }
        let missing = missing.iter().flatten().map(|at| at.as_nanos() as u64);
        let late = (missing.clone()).filter(|at| faults.iter().any(|it| it.is_late(*at)));
        self.history.subscribers.push(subscriber);
        self.history.transit = Time::from_nanos(IN_FLIGHT);
        let verdict = judge(&self.history);
        let count = |kind| verdict.violated.get(&kind).copied().unwrap_or(0);
        Findings {
            received: known as u64,
            lost: count(Kind::Lost),
            excused: missing.count() as u64 - count(Kind::Lost),
            late: late.count() as u64,
            doubled: count(Kind::Duplicated),
            out_of_order: count(Kind::Reordered),
            unknown: (received.len() - known) as u64,
            pause: longest_pause(received, faults),
            first: (verdict.violations.first()).map(|(kind, text)| format!("{kind:?}: {text}")),
        }
    }
}

/// A fault that may lose messages interrupts the subscription, until that is ready again.
fn subscriptions(faults: &[Span]) -> Vec<Subscription> {
    let mut faults = Vec::from_iter(faults.iter().filter(|it| it.may_lose));
    faults.sort_by_key(|it| it.began);
    let period = |ready, until: Option<u64>| Subscription {
        prefix: String::new(),
        ready: Some(Time::from_nanos(ready)),
        until: until.map(Time::from_nanos),
    };
    let (mut periods, mut ready) = (Vec::new(), 0);
    for fault in faults {
        periods.push(period(ready, Some(fault.began)));
        ready = ready.max(fault.to);
    }
    periods.push(period(ready, None));
    periods
}

/// The longest pause of any topic of one publisher, apart from those during faults.
fn longest_pause(received: &[Record], faults: &[Span]) -> Pause {
    let mut last = HashMap::new();
    let pauses = received.iter().filter_map(|&Record { topic, at, .. }| {
        let from = last.insert(topic, at)?;
        let is_excused = |it: &Span| it.began <= at + IN_FLIGHT && from <= it.to;
        (!faults.iter().any(is_excused)).then(|| Pause {
            length: Duration::from_nanos(at.saturating_sub(from)),
            from,
            topic,
        })
    });
    pauses.max().unwrap_or_default()
}

impl Span {
    /// Whether the nodes do not have to count a dropped message that was sent at this time.
    fn is_late(&self, sent: u64) -> bool {
        self.may_lose && self.began + COUNTED < sent && sent <= self.to
    }
}

impl Findings {
    /// Adds the results of another publisher or subscriber.
    pub fn add(&mut self, other: &Self) {
        self.received += other.received;
        self.lost += other.lost;
        self.excused += other.excused;
        self.late += other.late;
        self.doubled += other.doubled;
        self.out_of_order += other.out_of_order;
        self.unknown += other.unknown;
        self.pause = self.pause.max(other.pause);
        self.first = self.first.take().or_else(|| other.first.clone());
    }

    /// Describes the violations.
    pub fn describe(&self) -> String {
        let first = self.first.as_ref().map(|it| format!(". {it}"));
        format!(
            "lost {}, doubled {}, out of order {}, unknown {}{}",
            self.lost,
            self.doubled,
            self.out_of_order,
            self.unknown,
            first.unwrap_or_default()
        )
    }

    /// Whether the results violate a guarantee.
    pub fn is_bad(&self) -> bool {
        self.lost + self.doubled + self.out_of_order + self.unknown > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn record(publisher: u16, number: u32) -> Record {
        Record {
            publisher,
            topic: 0,
            number,
            at: u64::from(number) * SECOND,
        }
    }

    /// A publisher sends the messages 0 to 7, one a second. A fault lasts from 2.5 to 6.5 s.
    fn findings(received: &[u32], may_lose: bool) -> Findings {
        let mut sent = Sent::default();
        sent.add(&Vec::from_iter((0..8).map(|it| record(1, it))));
        let received = Vec::from_iter(received.iter().map(|it| record(1, *it)));
        let fault = Span {
            began: 5 * SECOND / 2,
            to: 13 * SECOND / 2,
            may_lose,
        };
        sent.check(&received, |_| true, |_| vec![fault])[&1].clone()
    }

    #[test]
    fn records_get_the_verdict_of_the_oracle() {
        let cases: [(&[u32], bool, [u64; 5]); 7] = [
            (&[0, 1, 2, 3, 4, 5, 6, 7], false, [0, 0, 0, 0, 0]),
            (&[0, 1, 2, 7], false, [4, 0, 0, 0, 0]),
            (&[0, 1, 7], true, [0, 5, 0, 0, 0]),
            (&[0, 2, 3], true, [2, 3, 0, 0, 0]),
            (&[0, 1, 2, 1, 7], true, [0, 4, 1, 0, 0]),
            (&[0, 2, 1, 7], true, [0, 4, 0, 1, 0]),
            (&[0, 1, 2, 7, 8], true, [0, 4, 0, 0, 1]),
        ];
        for (received, may_lose, expected) in cases {
            let it = findings(received, may_lose);
            let found = [it.lost, it.excused, it.doubled, it.out_of_order, it.unknown];
            assert_eq!(found, expected, "{received:?}");
        }
    }

    #[test]
    fn only_pauses_outside_of_faults_are_measured() {
        assert_eq!(findings(&[0, 7], true).pause.length, Duration::ZERO);
        let pause = longest_pause(&[0, 1, 4, 5].map(|it| record(1, it)), &[]);
        assert_eq!((pause.from, pause.length.as_secs()), (SECOND, 3));
    }

    #[test]
    fn subscribers_must_agree_on_a_topic_with_one_order() {
        let (mut sent, one, other) = (Sent::with_ordered(vec![0]), record(1, 0), record(2, 0));
        sent.add(&[one, other]);
        let count = |second| sent.disagreements(&[vec![one, other], second], &[]).len();
        assert_eq!([count(vec![one, other]), count(vec![other, one])], [0, 1]);
    }

    #[test]
    fn files_of_clients_can_be_read() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let path = folder.path().join("history");
        fs::write(&path, [1, 0, 2, 0, 3, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0]).expect("room");
        let record = Record {
            publisher: 1,
            topic: 2,
            number: 3,
            at: 4,
        };
        assert_eq!(read(&path).expect("it is whole"), [record]);
        fs::write(&path, [0; 15]).expect("room");
        assert!(read(&path).is_err());
    }
}
