//! Checks of topics with kept messages. Each subscriber gets the messages of a publisher in order
//! and once, whenever it connects, and in the end all have the same last ones.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::wire::values::Message;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Planted, Verdict, Watch};
use crate::sim::Time;
use crate::sim::clients::spans;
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
    /// Those whose node could not know the rule.
    ordinary: BTreeSet<(usize, Value)>,
    /// When each process first received a copy of each message.
    copies: BTreeMap<(usize, Value), BTreeMap<ProcessId, Time>>,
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
    /// Notes the values in a message about kept messages that a process receives.
    pub(super) fn note_copies(&mut self, at: ProcessId, message: &Message, now: Time) {
        for body in message.bodies() {
            for span in spans(body) {
                let topic = VALUES
                    .iter()
                    .position(|it| it.as_bytes() == span.topic(body));
                let bytes = body[..span.end as usize].last_chunk();
                if let (Some(topic), Some(&[a, b, c, d, e, f, g, h])) = (topic, bytes) {
                    let value = [[a, b, c, d], [e, f, g, h]].map(u32::from_be_bytes);
                    let holders = self.copies.entry((topic, value)).or_default();
                    holders.entry(at).or_insert(now);
                }
            }
        }
    }

    /// The processes with a copy that can cause a repeat, and from when until when: while they
    /// have the winner, or have the loser and do not know the winner.
    fn holders(&self, topic: usize, both: [Value; 2], now: Time) -> Vec<(ProcessId, Time, Time)> {
        let [losers, winners] = both.map(|it| self.copies.get(&(topic, it)));
        let learnt = |id| winners.and_then(|it| it.get(id)).copied().unwrap_or(now);
        let losers = losers
            .into_iter()
            .flatten()
            .map(|(id, at)| (*id, *at, learnt(id)));
        let winners = winners
            .into_iter()
            .flatten()
            .map(|(id, at)| (*id, *at, now));
        losers.chain(winners).collect()
    }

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
        if !self.may_know_rule(origin) {
            self.values.ordinary.insert((topic, value));
        }
    }

    /// A node has not refused a message, so it replaces a lost value.
    pub fn value_accepted(&mut self, topic: usize) {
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
            let verdict = match before {
                Some(loser) if loser == value => Violation,
                Some(loser) => self.why_old(reader.0, topic, [loser, value], last == Some(number)),
                None => Violation.unless(self.may_be_lost(topic, value), Excuse::ValueRestored),
            };
            let text = format!(
                "{reader:?} got {value:?} on {:?} after number {last:?} of that publisher",
                VALUES[topic]
            );
            self.judge(Kind::OldValue, verdict, |_| text);
        }
    }

    /// Checks a deletion. Nobody publishes one, so the value must be lost.
    pub fn value_deleted(&mut self, reader: ClientAt, topic: usize) {
        self.values.note_delivered(reader.0);
        let topics = self.values.readers.get_mut(&reader);
        let last = topics.and_then(|it| it[topic].last.take());
        let sent = self.values.sent.keys().filter(|it| it.0 == topic);
        let mut candidates = sent.filter(|it| last.is_none_or(|last| last == it.1));
        let is_lost = candidates.any(|it| self.may_be_lost(topic, it.1));
        let verdict = Violation.unless(is_lost, Excuse::ValueRestored);
        self.judge(Kind::OldValue, verdict, |_| {
            format!(
                "{reader:?} got a deletion of {last:?} on {:?}",
                VALUES[topic]
            )
        });
    }

    fn may_be_lost(&self, topic: usize, value: Value) -> bool {
        let (sent, origin) = self.values.sent[&(topic, value)];
        let clients = Vec::from_iter(self.health.ready().chain([origin]));
        self.health
            .was_exposed(&self.with_owners(&clients, VALUES[topic], sent), sent)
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
        let are_apart =
            |nodes: &[_], from, until| self.contacts.between(nodes, from, until).were_apart();
        // A replica can bring a value whose origin and owner have ended.
        let mut holders = self.values.holders(topic, both, self.now).into_iter();
        let were_apart = are_apart(&nodes, since, self.now)
            || holders.any(|(holder, from, until)| {
                let from = from.max(since);
                from < until
                    && nodes
                        .iter()
                        .any(|it| are_apart(&[holder, *it], from, until))
            });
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

    /// Checks that all subscribers have the same last messages, unless these may be lost.
    pub fn check_values(&mut self) {
        self.compare_values(false);
    }

    /// Whether subscribers differ in their last messages.
    pub fn do_values_differ(&self) -> bool {
        let mut lasts = self
            .values
            .readers
            .values()
            .map(|it| it.each_ref().map(|it| it.last));
        lasts
            .next()
            .is_some_and(|first| lasts.any(|it| it != first))
    }

    /// Compares the last messages. `has_waited` says that the nodes have given up on lost ones.
    pub fn compare_values(&mut self, has_waited: bool) {
        for (topic, name) in VALUES.iter().enumerate() {
            let readers = self.values.readers.iter();
            let lasts = Vec::from_iter(readers.map(|(at, topics)| (*at, topics[topic].last)));
            let is_silent = !self.values.written[topic];
            for pair in lasts.windows(2).filter(|it| it[0].1 != it[1].1) {
                let values = || pair.iter().filter_map(|it| it.1).filter(|_| is_silent);
                let is_lost = values().any(|it| self.may_be_lost(topic, it));
                if is_lost && !has_waited {
                    continue;
                }
                let was_ordinary = values().any(|it| self.values.ordinary.contains(&(topic, it)));
                let verdict = Violation
                    .unless(was_ordinary, Excuse::AckedValueWithoutRule)
                    .unless(is_lost && self.state.is_offline, Excuse::GetWhileApart);
                self.judge(Kind::OtherValue, verdict, |_| {
                    format!("on {name:?}, these differ: {pair:?}")
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zmesh_core::mesh::ClientId;

    use super::super::health::{Exit, Sight};
    use super::*;

    /// Whether only one of two subscribers may have a lost value, after another one was sent.
    fn may_differ(is_accepted: bool, has_waited: bool) -> bool {
        let (mut watch, [dead, live]) = (Watch::default(), [1, 2].map(ProcessId));
        watch.health.observe(&Sight::of_healthy(&[1]), watch.now);
        watch.values.sent.insert((0, [1, 1]), (watch.now, dead));
        watch.reads_values((live, ClientId(1)));
        watch.value_read((live, ClientId(1)), 0, [1, 1]);
        watch.health.ended(dead, Exit::Abrupt, watch.now);
        watch.calm = true;
        watch.reads_values((live, ClientId(2)));
        watch.value_written(live, 0, [2, 1]);
        if is_accepted {
            watch.value_accepted(0);
        }
        watch.compare_values(has_waited);
        watch.violations.is_empty()
    }

    #[test]
    fn a_refused_message_does_not_end_the_wait_for_a_lost_value() {
        assert!(may_differ(false, false));
        assert!(!may_differ(false, true));
        assert!(!may_differ(true, false));
    }
}
