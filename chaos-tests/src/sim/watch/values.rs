//! Checks of topics with kept messages. Each subscriber gets the messages of a publisher in order
//! and once, whenever it connects, and in the end all have the same last ones.

use std::collections::BTreeMap;

use super::tasks::ClientAt;
use super::{Kind, Planted, Watch};
use crate::sim::Time;
use crate::sim::patterns::values::VALUES;
use crate::sim::process::ProcessId;

/// A publisher, and the number of its message on this topic.
type Value = [u32; 2];

/// What the checks know about topics with kept messages.
#[derive(Debug, Default)]
pub(super) struct Values {
    readers: BTreeMap<ClientAt, Topics>,
    /// When each message was sent.
    sent: BTreeMap<(usize, Value), Time>,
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
    pub fn value_written(&mut self, topic: usize, value: Value) {
        self.values.sent.insert((topic, value), self.now);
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
        // Two owners may have published concurrently, so that a losing value came in between. The
        // winner is an earlier message of its publisher only by the clocks, or if copies were lost.
        let sent = |it| self.values.sent.get(&(topic, it)).copied();
        let is_restored = received.last.is_some_and(|loser| {
            let since = sent(value).max(sent(loser)).unwrap_or(self.now);
            let may_go_back =
                self.writes.do_clocks_differ() || self.health.was_exposed_since(since);
            loser != value
                && (last == Some(number) || may_go_back)
                && self.health.was_split(since, self.now)
        });
        let is_old = last.is_some_and(|last| last >= number) && !is_restored || is_repeated;
        if !(self.planted == Some(Planted::MissedValue) && reader.1.0.is_multiple_of(2)) {
            received.last = Some(value);
        }
        if is_old {
            let text = format!(
                "{reader:?} got {value:?} on {:?} after number {last:?} of that publisher",
                VALUES[topic]
            );
            self.report(Kind::OldValue, text);
        }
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

    /// Checks that all subscribers have the same last messages on topics that were published on
    /// after the recovery. Before that, two nodes may have died at once, or two meshes have joined.
    pub fn check_values(&mut self) {
        let mut found = Vec::new();
        for (reader, topics) in &self.values.readers {
            let earlier = self.values.readers.range(..*reader);
            // Nodes without a reachable seed form their own mesh.
            let mut same = earlier.filter(|(other, _)| !self.is_apart(other.0, reader.0));
            let Some((other, expected)) = same.next() else {
                continue;
            };
            for (topic, (received, expected)) in topics.iter().zip(expected).enumerate() {
                if self.values.written[topic] && received.last != expected.last {
                    found.push((topic, (*reader, received.last), (*other, expected.last)));
                }
            }
        }
        for (topic, one, other) in found {
            let text = format!("on {:?}, {one:?} differs from {other:?}", VALUES[topic]);
            self.report(Kind::OtherValue, text);
        }
    }
}
