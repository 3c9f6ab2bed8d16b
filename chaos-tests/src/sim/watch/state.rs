//! Checks of the readers of acked values. A get returns what was acked, and each subscriber ends
//! with the same. No connection gets a message twice, and new readers see no deletion.

use std::collections::{BTreeMap, BTreeSet};

use super::tasks::ClientAt;
use super::writes::WriteId;
use super::{Kind, Planted, Watch};
use crate::sim::Time;
use crate::sim::patterns::state::{STATES, topic_name};
use crate::sim::process::ProcessId;

/// The value of each topic.
pub type Snapshot = [Option<WriteId>; STATES];

/// What the checks know about the readers of acked values.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) subscribers: BTreeMap<ClientAt, Subscriber>,
    /// Processes whose own rules keep these topics.
    keepers: BTreeSet<ProcessId>,
    /// The results of the gets after the recovery.
    results: Vec<(ClientAt, Snapshot)>,
}

#[derive(Debug, Default)]
pub(super) struct Subscriber {
    /// Whether it has connected after the last write.
    pub(super) is_new: bool,
    values: Snapshot,
    seen: BTreeSet<WriteId>,
    deletions: [usize; STATES],
}

impl Watch {
    /// Notes that the rules of a process keep the values.
    pub fn keeps_values(&mut self, process: ProcessId) {
        self.state.keepers.insert(process);
    }

    /// Notes that a publisher sends a write, for the first time or again.
    pub fn sends_write(&mut self, by: ClientAt, id: WriteId) {
        // A node without a reachable seed forms its own mesh, in which no member may have the rule.
        let mut keepers = self.state.keepers.iter();
        let is_kept = keepers.any(|it| self.has_met(by.0, *it));
        self.trace(|| format!("{by:?} sends {}", self.writes.describe(Some(id))));
        self.writes.sent(id, by, is_kept, self.now);
    }

    /// Whether a value was written to this topic.
    pub fn is_value_of(&self, topic: usize, id: WriteId) -> bool {
        let write = self.writes.all.get(id as usize);
        write.is_some_and(|it| it.topic == topic && !it.deletes)
    }

    /// Checks a value, or a deletion, that a subscriber receives.
    pub fn state_read(&mut self, reader: ClientAt, topic: usize, value: Option<WriteId>) {
        self.trace(|| format!("{reader:?} gets {value:?} on {}", topic_name(topic)));
        self.values.note_delivered(reader.0);
        let Some(subscriber) = self.state.subscribers.get_mut(&reader) else {
            return;
        };
        // The subscriber may have got a losing value in between: after a network partition, or from
        // an owner with a slower clock while both copies were out of reach.
        let both = subscriber.values[topic].into_iter().chain(value);
        let since = both.map(|id| self.writes.all[id as usize].sent).max();
        let may_lose = |since| {
            self.health.was_split(since, self.now)
                || self.writes.do_clocks_differ() && !self.health.was_whole(since, self.now)
        };
        let is_restored = subscriber.values[topic] != value && since.is_some_and(may_lose);
        if self.planted != Some(Planted::StaleSubscriber) || subscriber.values[topic].is_none() {
            subscriber.values[topic] = value;
        }
        let is_repeated = match value {
            Some(id) => !subscriber.seen.insert(id) || self.planted == Some(Planted::RepeatedValue),
            None => {
                subscriber.deletions[topic] += usize::from(!is_restored);
                subscriber.deletions[topic] > self.writes.most_deletions(topic, &self.health)
            }
        };
        let name = || topic_name(topic);
        if subscriber.is_new && (value.is_none() || self.planted == Some(Planted::ShownDeletion)) {
            let text = format!("the new subscriber {reader:?} got a deletion of {}", name());
            self.report(Kind::ShownDeletion, text);
        }
        // A resend counts as a new message at an owner that cannot know its id.
        let is_new = value.is_some_and(|id| self.writes.may_be_stored_twice(id, &self.health));
        if is_repeated && !is_restored && !is_new {
            let value = self.writes.describe(value);
            let text = format!("{reader:?} got {value} on {} twice", name());
            self.report(Kind::RepeatedValue, text);
        }
    }

    /// Checks the result of a get that was sent at this time. In a network partition, it can only
    /// have the values of its own side.
    pub fn got_values(&mut self, reader: ClientAt, sent: Time, values: Snapshot) {
        if self.calm && sent >= self.calm_at {
            self.state.results.push((reader, values));
        } else if !self.health.was_whole(sent, self.now) {
            return;
        }
        for (topic, value) in values.into_iter().enumerate() {
            if let Some(missing) = self.writes.missing((topic, value), sent, &self.health) {
                let [found, missing] = [value, Some(missing)].map(|it| self.writes.describe(it));
                let name = topic_name(topic);
                let text = format!("{reader:?} read {found} on {name}, after {missing}");
                self.report(Kind::ValueLost, text);
            }
        }
    }

    /// Checks that all readers have the same values, after this number of final gets.
    pub fn check_state(&mut self, gets: usize) {
        let results = std::mem::take(&mut self.state.results);
        if results.len() < gets {
            let text = format!("only {} of {gets} gets have succeeded", results.len());
            self.report(Kind::NotConverged, text);
        }
        let Some((_, current)) = results.first() else {
            return;
        };
        let subscribers = self.state.subscribers.iter();
        let subscribers = subscribers.map(|(at, it)| (*at, it.values, it.is_new));
        let gets = results.iter().map(|(at, values)| (*at, *values, true));
        for (reader, values, is_new) in subscribers.chain(gets).collect::<Vec<_>>() {
            for topic in (0..STATES).filter(|it| values[*it] != current[*it]) {
                if is_new || !self.may_be_lost(topic, values[topic]) {
                    let [own, current] =
                        [&values, current].map(|it| self.writes.describe(it[topic]));
                    let name = topic_name(topic);
                    let text = format!("{reader:?} has {own} on {name} instead of {current}");
                    self.report(Kind::StaleValue, text);
                }
            }
        }
    }

    /// Whether a subscriber may have this value although no node has a copy of it.
    fn may_be_lost(&self, topic: usize, value: Option<WriteId>) -> bool {
        let mut writes = (0..).zip(&self.writes.all);
        writes.any(|(id, it)| {
            let is_it = value.map_or(it.deletes, |value| value == id);
            it.topic == topic && is_it && (it.may_be_lost || it.was_ordinary)
        })
    }
}
