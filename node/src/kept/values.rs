//! The kept messages of all partitions that this node stores, and the memory that they take.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_partition::Partition;

use super::message::{self, Record};
use super::topic::{self, Entry, Topic};
use crate::config::TopicRule;
use crate::forward::{Instance, Orders, Time, for_each_message, marked, plain};
use crate::link::wire::Body;
use crate::zmtp::frames::{Span, WIDEST};

/// The order of topics by their silence is only renewed after this time, so that busy topics cost
/// less.
const PRECISION: Time = Time::from_secs(1);

/// Values from other nodes can be older than this node. So the times of topics begin long before
/// its start.
const PAST: Time = Time::from_secs(10 * 365 * 24 * 3600);

fn clock(now: Time) -> Time {
    now + PAST
}

/// The topics of one partition, by name.
type Topics = BTreeMap<Bytes, Topic>;

/// The kept messages of a node.
#[derive(Debug, Default)]
pub(super) struct Values {
    rules: Orders,
    /// Whether a rule has `keep-for`.
    may_expire: bool,
    partitions: HashMap<u16, Topics, FixedState>,
    /// Memory for neighbouring messages of one topic, empty between calls.
    run: Vec<Span>,
    /// The names of all topics, to find those with a prefix quickly.
    names: BTreeSet<Bytes>,
    /// All topics by [`Topic::listed`].
    by_silence: BTreeSet<(Time, Bytes)>,
    pub(super) bytes: usize,
    pub(super) messages: usize,
    pub(super) limit: usize,
    /// Topics that were removed to stay within the limit.
    pub(super) evicted: u64,
}

impl Values {
    pub(super) fn set_rules(&mut self, rules: &[TopicRule], limit: usize) {
        self.rules.set_rules(rules);
        self.may_expire = rules.iter().any(|rule| rule.keep_for.is_some());
        self.limit = limit;
        let partitions: Vec<u16> = self.partitions.keys().copied().collect();
        for partition in partitions {
            self.update(partition, |rules, name, topic| {
                let keep = rules.rule_of(name).map_or(0, |rule| rule.keep as usize);
                let excess = topic.messages.len().saturating_sub(keep);
                topic.messages.drain(..excess);
            });
        }
    }

    /// How many messages of a topic are kept.
    fn keep(&mut self, name: &[u8]) -> usize {
        let rule = self.rules.rule_of(name);
        rule.map_or(0, |rule| rule.keep as usize)
    }

    /// Changes the topics of a partition, and removes those without messages.
    fn update(&mut self, partition: u16, mut change: impl FnMut(&mut Orders, &[u8], &mut Topic)) {
        let Some(topics) = self.partitions.get_mut(&partition) else {
            return;
        };
        topics.retain(|name, topic| {
            let (before, count) = (topic.cost(name), topic.messages.len());
            change(&mut self.rules, name, topic);
            self.messages -= count - topic.messages.len();
            let stays = !topic.messages.is_empty();
            self.bytes -= before;
            if stays {
                self.bytes += topic.cost(name);
            } else {
                self.names.remove(name);
                self.by_silence.remove(&(topic.listed, name.clone()));
            }
            stays
        });
        if topics.is_empty() {
            self.partitions.remove(&partition);
        }
    }

    /// Stores the last messages of each topic in a record.
    pub(super) fn store(&mut self, partition: u16, record: &Record, now: Time) {
        let first = (record.origin, record.header.first);
        self.store_from(partition, &record.body, first, now);
    }

    fn store_from(&mut self, partition: u16, record: &Bytes, mut id: (Instance, u64), now: Time) {
        let mut run = std::mem::take(&mut self.run);
        let whole = 0..record.len();
        let stored = for_each_message(record, whole, WIDEST, |span| {
            let is_same = run
                .last()
                .is_some_and(|last| topic::name_of(last, record) == topic::name_of(&span, record));
            if !is_same {
                self.store_run(partition, record, &run, id, now);
                id.1 += run.len() as u64;
                run.clear();
            }
            run.push(span);
        });
        debug_assert!(stored.is_ok(), "records contain whole messages");
        self.store_run(partition, record, &run, id, now);
        run.clear();
        self.run = run;
        self.make_room();
    }

    /// Stores neighbouring messages of one topic.
    fn store_run(
        &mut self,
        partition: u16,
        record: &Bytes,
        run: &[Span],
        id: (Instance, u64),
        now: Time,
    ) {
        let Some(last) = run.last() else { return };
        if let Some((mark, _)) = marked(last.topic(record)) {
            // An acked message is kept without its mark. A trace message is not kept.
            if mark.is_acked() {
                let message = plain(&record.slice(last.range()));
                self.store_from(partition, &message, id, now);
            }
            return;
        }
        let name = topic::name_of(last, record);
        let keep = self.keep(name);
        let first = run.iter().rposition(|it| topic::deletes(it, record));
        if first.is_some() || keep == 0 {
            self.remove(partition, name);
        }
        if keep == 0 {
            return;
        }
        let skipped = first.unwrap_or(0).max(run.len().saturating_sub(keep));
        let messages = run
            .iter()
            .zip(id.1..)
            .skip(skipped)
            .map(|(it, number)| Entry {
                origin: id.0,
                number,
                stamp: clock(now).as_micros() as u64,
                message: Bytes::copy_from_slice(&record[it.range()]),
            });
        self.push(partition, name, messages, (keep, clock(now)));
    }

    /// Adds messages to a topic, which then has at most `keep`.
    fn push(
        &mut self,
        partition: u16,
        name: &[u8],
        messages: impl Iterator<Item = Entry>,
        (keep, touched): (usize, Time),
    ) {
        let topics = self.partitions.entry(partition).or_default();
        if !topics.contains_key(name) {
            let name = Bytes::copy_from_slice(name);
            self.names.insert(name.clone());
            self.by_silence.insert((touched, name.clone()));
            let topic = Topic::new(touched);
            self.bytes += topic.cost(&name);
            topics.insert(name, topic);
        }
        let Some(topic) = topics.get_mut(name) else {
            return;
        };
        if touched.saturating_sub(topic.listed) >= PRECISION {
            let name = Bytes::copy_from_slice(name);
            self.by_silence.remove(&(topic.listed, name.clone()));
            self.by_silence.insert((touched, name));
            topic.listed = touched;
        }
        let (bytes, count) = (topic.cost(name), topic.messages.len());
        topic.messages.extend(messages);
        let excess = topic.messages.len().saturating_sub(keep);
        topic.messages.drain(..excess);
        topic.touched = touched;
        self.bytes = self.bytes + topic.cost(name) - bytes;
        self.messages = self.messages + topic.messages.len() - count;
    }

    fn remove(&mut self, partition: u16, name: &[u8]) {
        let topics = self.partitions.get_mut(&partition);
        if let Some((name, topic)) = topics.and_then(|topics| topics.remove_entry(name)) {
            self.bytes -= topic.cost(&name);
            self.messages -= topic.messages.len();
            self.names.remove(&name);
            self.by_silence.remove(&(topic.listed, name));
        }
    }

    /// Removes the topics that have been silent longest, if the limit is exceeded.
    fn make_room(&mut self) {
        while self.bytes > self.limit
            && let Some((_, name)) = self.by_silence.pop_first()
        {
            self.remove(Partition::of_topic(&name).get(), &name);
            self.evicted += 1;
        }
    }

    /// Removes the topics of a partition that have been silent for too long.
    pub(super) fn expire(&mut self, partition: u16, now: Time) {
        if !self.may_expire {
            return;
        }
        self.update(partition, |rules, name, topic| {
            let keep_for = rules.rule_of(name).and_then(|rule| rule.keep_for);
            if keep_for.is_some_and(|most| clock(now).saturating_sub(topic.touched) >= most) {
                topic.messages.clear();
            }
        });
    }

    /// Removes a whole partition.
    pub(super) fn forget(&mut self, partition: u16) {
        self.update(partition, |_, _, topic| topic.messages.clear());
    }

    /// All topics of a partition, for another node.
    pub(super) fn export(&self, partition: u16, now: Time) -> Vec<message::Values> {
        let topics = self.partitions.get(&partition).into_iter().flatten();
        let exported = topics.map(|(_, topic)| message::Values {
            silent_ms: clock(now).saturating_sub(topic.touched).as_millis() as u64,
            messages: topic
                .messages
                .iter()
                .map(|it| Body::from(it.message.clone()))
                .collect(),
        });
        exported.collect()
    }

    /// Adds a topic from another node.
    pub(super) fn import(&mut self, partition: u16, values: message::Values, now: Time) {
        let Some(last) = values.messages.last() else {
            return;
        };
        let mut name = Bytes::new();
        let read = for_each_message(last, 0..last.len(), WIDEST, |span| {
            name = Bytes::copy_from_slice(topic::name_of(&span, last));
        });
        if read.is_err() {
            return;
        }
        let silent = Time::from_millis(values.silent_ms);
        let keep = self.keep(&name);
        let messages = values.messages.iter().map(|it| Entry {
            origin: Instance(0),
            number: 0,
            stamp: 0,
            message: Bytes::copy_from_slice(it),
        });
        if keep > 0 {
            let touched = clock(now).saturating_sub(silent);
            self.push(partition, &name, messages, (keep, touched));
            self.make_room();
        }
    }

    /// The names of the topics whose messages can match a prefix, after this one, in order.
    pub(super) fn names<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Bound<&'a [u8]>,
    ) -> impl Iterator<Item = &'a Bytes> {
        // A message with one frame has more in it than the name of its topic.
        let stem = topic::stem(prefix);
        let from = match after {
            Bound::Unbounded => Bound::Included(stem),
            after => after,
        };
        let names = self.names.range::<[u8], _>((from, Bound::Unbounded));
        names.take_while(move |name| name.starts_with(stem))
    }

    /// The messages of a topic that match a prefix, unless it has been silent for too long.
    pub(super) fn read<'a>(
        &'a mut self,
        name: &[u8],
        prefix: &'a [u8],
        now: Time,
    ) -> impl Iterator<Item = &'a Bytes> {
        let entries = self.entries(name, prefix, now);
        entries.filter(|it| !it.is_deletion()).map(|it| &it.message)
    }

    /// The same with their ids, oldest first. The first one can be a deletion.
    pub(super) fn entries<'a>(
        &'a mut self,
        name: &[u8],
        prefix: &'a [u8],
        now: Time,
    ) -> impl Iterator<Item = &'a Entry> {
        let topics = self.partitions.get(&Partition::of_topic(name).get());
        let topic = topics.and_then(|topics| topics.get(name));
        let keep_for = self.rules.rule_of(name).and_then(|rule| rule.keep_for);
        let is_fresh = move |topic: &&Topic| {
            keep_for.is_none_or(|most| clock(now).saturating_sub(topic.touched) < most)
        };
        let messages = topic.filter(is_fresh).into_iter();
        let messages = messages.flat_map(|topic| &topic.messages);
        messages.filter(move |it| topic::matches(&it.message, prefix))
    }

    /// The names of a partition's topics.
    pub(super) fn names_in(&self, partition: u16) -> Vec<Bytes> {
        let topics = self.partitions.get(&partition);
        topics.map_or_else(Vec::new, |topics| topics.keys().cloned().collect())
    }

    /// Number of a partition's topics.
    pub(super) fn topics_in(&self, partition: u16) -> usize {
        self.partitions.get(&partition).map_or(0, BTreeMap::len)
    }

    /// Number of topics.
    pub(super) fn topics(&self) -> usize {
        self.names.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_does_not_stay_longer_because_it_moves_to_a_new_node() {
        let rule = TopicRule {
            keep: 1,
            keep_for: Some(Time::from_secs(60)),
            ..TopicRule::new("")
        };
        let mut values = Values::default();
        values.set_rules(&[rule], 1 << 20);
        let name = b"a";
        let partition = Partition::of_topic(name).get();
        let message = Bytes::from_static(b"\x01\x01a\x00\x01x");
        let moved = message::Values {
            silent_ms: 50_000,
            messages: vec![message.into()],
        };
        // The node started ten seconds ago.
        values.import(partition, moved, Time::from_secs(10));
        let mut count = |at| values.read(name, name, Time::from_secs(at)).count();
        assert_eq!([count(19), count(21)], [1, 0]);
    }
}
