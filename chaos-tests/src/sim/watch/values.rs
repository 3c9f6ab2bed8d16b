//! Checks of topics with kept messages. Each subscriber gets the messages of a publisher in order
//! and once, whenever it connects, and in the end all have the same last ones.

use std::collections::BTreeMap;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, OpenFault, Planted, Verdict, Watch};
use crate::sim::Time;
use crate::sim::patterns::values::VALUES;
use crate::sim::process::ProcessId;

/// A publisher, and the number of its message on this topic.
type Value = [u32; 2];

/// What the checks know about topics with kept messages.
#[derive(Debug, Default)]
pub(super) struct Values {
    readers: BTreeMap<ClientAt, Topics>,
    /// When each message was sent, and to which node.
    sent: BTreeMap<(usize, Value), (Time, ProcessId)>,
    /// Topics that were published on since the mesh has recovered.
    written: [bool; VALUES.len()],
    /// Messages that the subscribers of each process have received.
    delivered: BTreeMap<ProcessId, u64>,
}

/// What a subscriber has received on each topic.
type Topics = [Received; VALUES.len()];

#[derive(Clone, Debug, Default)]
struct Received {
    last: Option<Value>,
    /// The last number of each publisher.
    numbers: BTreeMap<u32, u32>,
}

impl Values {
    /// Counts a message for a subscriber of this process.
    pub(super) fn note_delivered(&mut self, process: ProcessId) {
        *self.delivered.entry(process).or_default() += 1;
    }
}

impl Watch {
    /// A subscriber of all these topics has connected.
    pub fn reads_values(&mut self, reader: ClientAt) {
        self.values.readers.insert(reader, Topics::default());
        self.state.subscribers.entry(reader).or_default().is_new = self.calm;
    }

    /// A subscriber has disconnected.
    pub fn values_reader_gone(&mut self, reader: ClientAt) {
        self.values.readers.remove(&reader);
        self.state.subscribers.remove(&reader);
    }

    /// A publisher sends a message.
    pub fn value_written(&mut self, origin: ProcessId, topic: usize, value: Value) {
        self.values.sent.insert((topic, value), (self.now, origin));
        self.values.written[topic] |= self.calm;
    }

    /// Checks a message that a subscriber receives.
    pub fn value_read(&mut self, reader: ClientAt, topic: usize, value: Value) {
        self.trace(|| format!("{reader:?} gets {value:?} on {}", VALUES[topic]));
        self.values.note_delivered(reader.0);
        let Some(topics) = self.values.readers.get_mut(&reader) else {
            return;
        };
        let (received, [publisher, number]) = (&mut topics[topic], value);
        let last = received.numbers.insert(publisher, number);
        let is_repeated = self.planted == Some(Planted::OldValue) && number % 16 == 3;
        let before = received.last;
        if !(self.planted == Some(Planted::MissedValue) && reader.1.0.is_multiple_of(2)) {
            received.last = Some(value);
        }
        if last >= Some(number) || is_repeated {
            let verdict = before.filter(|it| *it != value).map_or(Violation, |loser| {
                self.why_old(reader.0, topic, [loser, value], last == Some(number))
            });
            let text = format!(
                "{reader:?} got {value:?} on {:?} after number {last:?} of that publisher",
                VALUES[topic]
            );
            self.judge(Kind::OldValue, verdict, |_| text);
        }
    }

    /// Two owners may have published concurrently, so that a losing value came in between. The
    /// winner is not the latest of its publisher only by the clocks, or if copies were lost.
    fn why_old(
        &self,
        reader: ProcessId,
        topic: usize,
        both: [Value; 2],
        is_latest: bool,
    ) -> Verdict {
        let [(one, first), (other, second)] = both.map(|it| self.values.sent[&(topic, it)]);
        let nodes = self.with_owners(&[reader, first, second], VALUES[topic], one.min(other));
        let since = one.max(other);
        let were_apart = self.contacts.between(&nodes, since, self.now).were_apart();
        let has_won = were_apart && (is_latest || self.writes.do_clocks_differ());
        let is_lost = self.health.was_exposed(&nodes, since);
        Violation.unless(has_won || is_lost, Excuse::ValueRestored)
    }

    /// A process has ended, with its subscribers.
    pub(super) fn values_readers_gone(&mut self, process: ProcessId) {
        self.values.readers.retain(|(at, _), _| *at != process);
        self.state.subscribers.retain(|(at, _), _| *at != process);
    }

    /// Messages that the subscribers of a process have received.
    pub(super) fn values_delivered(&self, process: ProcessId) -> u64 {
        self.values
            .delivered
            .get(&process)
            .copied()
            .unwrap_or_default()
    }

    /// Checks that all subscribers have the same last messages.
    pub fn check_values(&mut self) {
        for (topic, name) in VALUES.iter().enumerate() {
            let readers = self.values.readers.iter();
            let lasts = Vec::from_iter(readers.map(|(at, topics)| (*at, topics[topic].last)));
            for pair in lasts.windows(2).filter(|it| it[0].1 != it[1].1) {
                let is_lost = pair.iter().filter_map(|it| it.1).any(|value| {
                    let (sent, origin) = self.values.sent[&(topic, value)];
                    self.health
                        .was_exposed(&self.with_owners(&[origin], name, sent), sent)
                });
                let is_orphan = is_lost && !self.values.written[topic];
                let verdict = Violation.unless(is_orphan, OpenFault::SubscriberKeepsLostValue);
                self.judge(Kind::OtherValue, verdict, |_| {
                    format!("on {name:?}, these differ: {pair:?}")
                });
            }
        }
    }
}
