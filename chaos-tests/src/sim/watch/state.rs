//! Checks of the readers of acked values. Each subscriber ends with what a get returns. No
//! connection gets a message twice or goes back to an earlier value, and new readers see no
//! deletion.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::writes::{Write, WriteId};
use super::{Excuse, Kind, Planted, Verdict, Watch};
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
    /// One of them keeps several messages, so late ones are delivered.
    has_history: bool,
    /// The last node cannot tell the loss of the other hosts from a cut, so it deletes nothing.
    pub(super) is_offline: bool,
    /// The results of the gets after the recovery.
    pub(super) results: Vec<(ClientAt, Snapshot)>,
    /// The writes that gets have lacked, so that each counts once.
    pub(super) judged: BTreeSet<(Verdict, WriteId)>,
}

#[derive(Debug, Default)]
pub(super) struct Subscriber {
    /// Whether it has connected after the last write.
    pub(super) is_new: bool,
    values: Snapshot,
    /// The same, without deletions.
    last_values: Snapshot,
    seen: BTreeSet<WriteId>,
    /// For each deletion that was not judged yet, the value before it and the time.
    deletions: [Vec<(Option<WriteId>, Time)>; STATES],
    /// How many more deletions it got because they were stored twice.
    doubled: [usize; STATES],
}

impl Watch {
    /// Notes that the rules of a process keep this many messages of each topic.
    pub fn keeps_values(&mut self, process: ProcessId, keep: u32) {
        self.state.keepers.insert(process);
        self.state.has_history |= keep > 1;
    }

    /// Notes that a publisher sends a write, for the first time or again.
    pub fn sends_write(&mut self, by: ClientAt, id: WriteId) {
        let is_kept = self.may_know_rule(by.0);
        self.trace(|| format!("{by:?} sends {}", self.writes.describe(Some(id))));
        self.writes.sent(id, by, is_kept, self.now);
        let has_met = self.has_met(by.0, self.writes.all[id as usize].attempts[0].by.0);
        let is_id_away = self.are_both_away(self.writes.holders(&self.writes.all[id as usize]));
        if let Some(attempt) = self.writes.all[id as usize].attempts.last_mut() {
            (attempt.is_at_stranger, attempt.is_id_away) = (!has_met, is_id_away);
        }
    }

    /// A node without a reachable seed forms its own mesh, in which no member may have the rule.
    pub(super) fn may_know_rule(&self, node: ProcessId) -> bool {
        self.state.keepers.iter().any(|it| self.has_met(node, *it))
    }

    /// Notes that the run ends with one node, which is cut off from the others.
    pub fn note_offline(&mut self) {
        self.state.is_offline = true;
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
        if let Some(id) = value.filter(|_| !self.state.has_history) {
            self.check_advance(reader, topic, id);
        }
        let Some(subscriber) = self.state.subscribers.get_mut(&reader) else {
            return;
        };
        let before = subscriber.values[topic];
        if self.planted != Some(Planted::StaleSubscriber) || subscriber.values[topic].is_none() {
            subscriber.values[topic] = value;
        }
        let is_repeated = match value {
            Some(id) => !subscriber.seen.insert(id) || self.planted == Some(Planted::RepeatedValue),
            None => {
                subscriber.deletions[topic].push((before, self.now));
                let sent = self.writes.of_topic(topic).filter(|(_, it)| it.deletes);
                subscriber.deletions[topic].len() > sent.count() + subscriber.doubled[topic]
            }
        };
        let name = || topic_name(topic);
        if subscriber.is_new && (value.is_none() || self.planted == Some(Planted::ShownDeletion)) {
            let text = format!("the new subscriber {reader:?} got a deletion of {}", name());
            self.report(Kind::ShownDeletion, text);
        }
        if !is_repeated {
            return;
        }
        let verdict = match value {
            Some(id) => self.why_repeated(reader.0, before, id),
            None => self.explain_deletion(reader, topic),
        };
        self.judge(Kind::RepeatedValue, verdict, |watch| {
            let [value, before] = [value, before].map(|it| watch.writes.describe(it));
            format!("{reader:?} got {value} on {} again, after {before}", name())
        });
    }

    /// Checks that a subscriber's value does not go back, even if a merge repairs that later.
    fn check_advance(&mut self, reader: ClientAt, topic: usize, id: WriteId) {
        let Some(subscriber) = self.state.subscribers.get_mut(&reader) else {
            return;
        };
        let was_deleted = subscriber.values[topic].is_none();
        let Some(before) = subscriber.last_values[topic].replace(id) else {
            return;
        };
        let mut ids = [before, id];
        if self.planted == Some(Planted::LateValue) {
            ids.reverse();
        }
        let [first, second] = ids.map(|it| &self.writes.all[it as usize]);
        let mut verdict = self.why_back(reader.0, first, second);
        if was_deleted && first.loss.is_none() {
            // Deletions look alike, so the one that fits best counts.
            let deletions = self.sources(topic, None).map(|it| {
                (self.why_back(reader.0, first, it)).max(self.why_back(reader.0, it, second))
            });
            verdict = verdict.max(deletions.min().flatten());
        }
        let Some(verdict) = verdict else { return };
        self.judge(Kind::ValueWentBack, verdict, |watch| {
            let [first, second] = ids.map(|it| watch.writes.describe(Some(it)));
            let (name, deletion) = (
                topic_name(topic),
                if was_deleted { " and a deletion" } else { "" },
            );
            format!("{reader:?} got {second} on {name} after {first}{deletion}")
        });
    }

    /// If a subscriber goes back with the second of two writes: why.
    fn why_back(&self, reader: ProcessId, first: &Write, second: &Write) -> Option<Verdict> {
        let is_ordinary = first.was_ordinary || second.was_ordinary;
        second.precedes(first).then(|| {
            self.why_undone((reader, first.sent), second, first)
                .unless(first.loss.is_some(), Excuse::ValueRestored)
                .unless(is_ordinary, Excuse::AckedValueWithoutRule)
        })
    }

    fn why_repeated(&self, reader: ProcessId, before: Option<WriteId>, id: WriteId) -> Verdict {
        let write = &self.writes.all[id as usize];
        let restored = self.why_restored(reader, write.topic, [before, Some(id)], self.now);
        match (restored, self.unrecognized(write).next()) {
            (Violation, Some((_, cause))) => cause.into(),
            _ => restored,
        }
    }

    /// Finds a cause for one deletion too many, and uses it up. Deletions look alike, so any of
    /// them may be the repeated one.
    fn explain_deletion(&mut self, reader: ClientAt, topic: usize) -> Verdict {
        let got = self.state.subscribers[&reader].deletions[topic].iter();
        let got = got.map(|(before, at)| self.why_restored(reader.0, topic, [*before, None], *at));
        let restored = got.zip(0..).min().filter(|it| it.0 != Violation);
        let sent = self.writes.of_topic(topic).filter(|(_, it)| it.deletes);
        let resends = sent.flat_map(|(_, it)| self.unrecognized(it).take(it.attempts.len() - 1));
        let causes = Vec::from_iter(resends.map(|(_, cause)| cause));
        let subscriber = self.state.subscribers.entry(reader).or_default();
        if let Some(&cause) = causes.get(subscriber.doubled[topic]) {
            subscriber.doubled[topic] += 1;
            return cause.into();
        }
        restored.map_or(Violation, |(verdict, index)| {
            subscriber.deletions[topic].remove(index);
            verdict
        })
    }

    /// Why a subscriber went from one value back to another, at this time.
    fn why_restored(
        &self,
        reader: ProcessId,
        topic: usize,
        [from, to]: [Option<WriteId>; 2],
        at: Time,
    ) -> Verdict {
        let is_lost = |id: WriteId| self.writes.all[id as usize].loss.is_some();
        let was_withdrawn = match (from, to) {
            (Some(id), None) | (None, Some(id)) => is_lost(id),
            // The subscriber's queue has dropped the lost value.
            (None, None) => self
                .writes
                .of_topic(topic)
                .any(|(id, it)| it.sent <= at && is_lost(id)),
            _ => false,
        };
        if was_withdrawn {
            return Excuse::ValueRestored.into();
        }
        if from == to {
            return Violation;
        }
        let sources = |value| self.sources(topic, value).filter(|it| it.sent <= at);
        let pairs = sources(from).flat_map(|loser| sources(to).map(move |it| (loser, it)));
        let verdicts = pairs.map(|(loser, winner)| {
            let nodes = self.nodes_of_writes(&[loser, winner], Some(reader));
            let obstacles = self
                .contacts
                .between(&nodes, loser.sent.max(winner.sent), at);
            let is_lost = loser.loss.is_some() || loser.was_ordinary;
            // The merge undoes a resend that counted as new.
            let mut resends = loser.attempts.iter().skip(1);
            let is_undone = loser.sent < winner.sent
                && resends.any(|it| it.is_id_away && (winner.sent..at).contains(&it.sent));
            Violation
                .unless(is_lost || is_undone, Excuse::ValueRestored)
                .unless(obstacles.were_apart(), Excuse::ValueRestored)
        });
        verdicts.min().unwrap_or(Violation)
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
        for (topic, value) in current.iter().enumerate() {
            let is_lost = self.writes.of_topic(topic).last().is_some_and(|(id, it)| {
                it.acked.is_none() && *value != Some(id).filter(|_| !it.deletes)
            });
            if is_lost {
                self.tally.count(Excuse::UnackedValueLost);
            }
        }
        let subscribers = self.state.subscribers.iter();
        let subscribers = subscribers.map(|(at, it)| (*at, it.values, it.is_new));
        let gets = results.iter().map(|(at, values)| (*at, *values, true));
        for (reader, values, is_new) in subscribers.chain(gets).collect::<Vec<_>>() {
            for topic in (0..STATES).filter(|it| values[*it] != current[*it]) {
                let was_ordinary =
                    !is_new && self.sources(topic, values[topic]).any(|it| it.was_ordinary);
                let is_lost = self
                    .sources(topic, values[topic])
                    .any(|it| it.loss.is_some());
                let verdict = Violation
                    .unless(was_ordinary, Excuse::AckedValueWithoutRule)
                    .unless(
                        !is_new && is_lost && self.state.is_offline,
                        Excuse::GetWhileApart,
                    );
                self.judge(Kind::StaleValue, verdict, |watch| {
                    let [own, current] =
                        [&values, current].map(|it| watch.writes.describe(it[topic]));
                    let name = topic_name(topic);
                    format!("{reader:?} has {own} on {name} instead of {current}")
                });
            }
        }
    }

    /// The writes that give a topic this value, or none.
    fn sources(&self, topic: usize, value: Option<WriteId>) -> impl Iterator<Item = &Write> {
        let writes = self.writes.of_topic(topic);
        let writes = writes.filter(move |(id, it)| value.map_or(it.deletes, |value| value == *id));
        writes.map(|(_, write)| write)
    }
}
