//! The last values of all partitions that this node stores.
//!
//! A copy of a partition has the last entries of each topic. `merging` joins two copies by their
//! stamps, and `forgetting` keeps them within their limits.

mod backup;
mod batches;
mod changed;
mod digest;
mod expiry;
mod forgetting;
mod index;
mod keys;
mod merging;
mod prefixes;
mod rows;
mod rules;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, Span, WIDEST, item_at};

use self::index::Index;
use self::keys::{Attempt, Keys};
pub(super) use self::rows::topic_entries;
use self::topics::Topics;
use super::clock::{StampClock, nanos};
use super::stamping::{age_of_write, is_of_edge};
use super::timers::AGE_CLOCK_OFFSET;
use super::topic::{Entry, Length, Topic, stand_in};
use super::{Stats, topic};
use crate::copies::Ids;
use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time, mix};
use crate::names;
use crate::pubsub::{Mark, Orders, for_each_message, marked, plain};
use crate::settings::{MAX_KEEP, TopicRule};
use crate::wire::pubsub::Restored;
use crate::wire::values::{Id, Record};
use crate::wire::{MessageSeq, PartitionId, PartitionSet, Stamp};

fn clock(now: Time) -> Time {
    now + AGE_CLOCK_OFFSET
}

/// The last values of a node.
#[derive(Debug, Default)]
pub(super) struct Store {
    rules: Orders,
    /// The memory that messages may take, once the rules are known.
    limit: Option<usize>,
    /// A temporary higher limit, so that a merge or a lowered `kept-size` evicts no acked value.
    taken_over: usize,
    /// The wall clock, and the time at which it was read.
    wall: (Time, Time),
    stamps: StampClock,
    copies: PartitionMap<PartitionId, PartitionCopy>,
    index: Index,
    keys: Keys,
    /// A reused buffer for consecutive messages of one topic. It is empty between calls.
    run: Vec<Span>,
    /// Topics that lost their messages to stay within the limit.
    evicted: u64,
    /// For each partition, the latest write to any topic that was since removed without a trace. A
    /// disk from before that time could bring an older value back.
    forgotten_at: BTreeMap<PartitionId, Time>,
    /// When the messages beyond a lowered `keep` are forgotten.
    trim_at: Option<Time>,
    /// The partitions that may still have messages beyond a lowered `keep`.
    untrimmed: Vec<PartitionId>,
    /// The partitions that are still to be searched for expired topics.
    unsearched: BTreeSet<PartitionId>,
    /// The last partition that was searched for expired topics.
    searched: PartitionId,
    /// The previous rules, and the partitions that may have topics which only those rules covered.
    former: Option<(Orders, Vec<PartitionId>)>,
    /// The partitions in which a `notify-expiry` value has gone, until subscribers are told.
    unannounced: PartitionSet,
    /// The topics whose value a merge has restored after a resend had overwritten it, until the
    /// router is told.
    restored: Vec<Restored>,
}

/// What this node knows about one partition.
#[derive(Debug, Default)]
struct PartitionCopy {
    topics: Topics,
    /// The sequence numbers of each origin, up to the highest stored one. They identify records
    /// that were seen before, but do not decide a merge.
    numbers: Ids,
    /// The highest stamp that was seen or given out.
    latest: Stamp,
    /// The highest stamp of the topics that were removed from this copy completely.
    forgotten: Stamp,
    /// When another copy was last merged into this copy.
    merged_at: Time,
    /// No topic with `notify-expiry` expires before this time of [`clock`].
    expires_at: Option<Time>,
    /// Whether no topic of the partition can expire, so that the sweep can skip it.
    is_lasting: bool,
}

/// Neighbouring messages of one topic in a record.
struct Run<'a> {
    record: &'a Record,
    spans: &'a [Span],
    /// The node at which the messages have entered the mesh.
    origin: Instance,
    number: MessageSeq,
    stamp: Stamp,
    /// Whether a merge may already have brought these messages, or later ones of their origin.
    may_be_seen: bool,
    /// How many overwritten entries the topic may retain for a later merge.
    hidden: usize,
    clock: Time,
    /// For how long the messages have waited at an edge; zero for other messages.
    age: Time,
}

/// How many entries a topic stores. Without a rule it is the maximum, because a rule may yet
/// arrive.
fn keep_of(rules: &mut Orders, name: &[u8]) -> usize {
    keep_in(rules.rule_of(name))
}

fn keep_in(rule: Option<&TopicRule>) -> usize {
    let keep = rule.map(|rule| rule.keep);
    keep.filter(|keep| *keep > 0).unwrap_or(MAX_KEEP) as usize
}

/// The idempotency key and the topic of a record whose publisher wants an ack. Such a record has
/// only one message.
pub(super) fn key_of(record: &Record) -> Option<(u128, &[u8])> {
    if record.header.count != 1 {
        return None;
    }
    let Ok(Item::Message(span)) = item_at(&record.body, 0, WIDEST) else {
        return None;
    };
    match marked(span.topic(&record.body))? {
        (Mark::Acked(key), name) if span.frames == 1 => Some((key, names::stem(name))),
        (Mark::Acked(key), name) => Some((key, name)),
        _ => None,
    }
}

/// The id under which a message with an idempotency key is stored. An edge's write gets a made-up
/// id, so that only its stamp orders it. It can be older than messages to which its origin has
/// given lower sequence numbers.
fn id_of(record: &Record) -> Id {
    match is_of_edge(record) {
        true => stand_in(record.origin.0 ^ mix(record.header.first.get())),
        false => (record.origin, record.header.first),
    }
}

/// Whether the record's publisher has asked for an ack.
pub(super) fn is_acked(record: &Record) -> bool {
    key_of(record).is_some()
}

/// The first attempt of a message that was resent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstAttempt {
    /// The first attempt is the last message of its topic, and has this stamp.
    Current(Stamp),
    /// A later message has followed the first attempt.
    Outdated,
}

impl Store {
    pub(super) fn set_wall(&mut self, wall: Time, now: Time) {
        self.wall = (wall, now);
        self.stamps.estimate(Stamp::ZERO.after(wall), now);
    }

    /// The wall clock in nanoseconds.
    pub(super) fn wall(&self, now: Time) -> u64 {
        nanos(self.wall.0.saturating_add(now.saturating_sub(self.wall.1)))
    }

    pub(super) fn clock(&self) -> &StampClock {
        &self.stamps
    }

    pub(super) fn clock_mut(&mut self) -> &mut StampClock {
        &mut self.stamps
    }

    fn next_stamp(&self, partition: PartitionId, now: Time) -> Stamp {
        let latest = self.latest_stamp(partition);
        self.stamps.read(now).max(latest.next())
    }

    /// Advances the clock and the partition's highest stamp for a record. Returns `stamp`.
    pub(super) fn give_stamp(&mut self, record: &Record, stamp: Stamp, now: Time) -> Stamp {
        let copy = self.copies.get_or_default(record.partition());
        copy.latest = copy
            .latest
            .max(stamp.saturating_add(record.header.count.into()));
        self.stamps.observe(stamp, now);
        stamp
    }

    pub(super) fn has_history(&mut self, name: &[u8]) -> bool {
        keep_of(&mut self.rules, name) > 1
    }

    /// The highest stamp that a topic has had, and the id of its last entry.
    pub(super) fn last_of(&self, name: &[u8]) -> (Stamp, Option<Id>) {
        let last = |it: &Topic| (it.stamp(), it.entries().back().map(Entry::id));
        self.topic(name).map_or((Stamp::ZERO, None), last)
    }

    /// Stores the last messages of each topic in a record. Returns `false` if later ones are
    /// already here, so that subscribers who get this record do not have the last values.
    pub(super) fn store(&mut self, record: &Record, stamp: Stamp, now: Time) -> bool {
        if record.is_empty() {
            self.hurry_rows(record.partition());
            return true;
        }
        self.stamps.observe(stamp, now);
        let (partition, header, body) = (record.partition(), record.header, &record.body);
        let age = is_of_edge(record).then(|| age_of_write(stamp, self.stamps.read(now)));
        let copy = self.copies.get_or_default(partition);
        let mut spans = std::mem::take(&mut self.run);
        let may_be_seen = copy.numbers.contains((record.origin, header.first.get()));
        let may_have_resends = self.keys.may_have_resends(partition);
        let (mut index, mut is_last) = (0, true);
        let mut store_run = |spans: &[Span]| {
            let run = Run {
                record,
                spans,
                origin: record.origin,
                number: header.first + index,
                stamp: stamp.saturating_add(index),
                may_be_seen,
                hidden: self.index.room_to_hide(may_have_resends),
                clock: clock(now),
                age: age.unwrap_or_default(),
            };
            is_last &= copy.store(&run, &mut self.rules, &mut self.index, &mut self.keys);
            index += spans.len() as u64;
        };
        // Ignore a framing error in a peer's record: the messages before it are still stored.
        let _ = for_each_message(body, 0..body.len(), WIDEST, |span| {
            let name = names::name_of(&span, body);
            if (spans.last()).is_some_and(|last| names::name_of(last, body) != name) {
                store_run(&spans);
                spans.clear();
            }
            spans.push(span);
        });
        store_run(&spans);
        spans.clear();
        self.run = spans;
        copy.latest = copy.latest.max(stamp.saturating_add(index));
        copy.numbers
            .insert(record.origin, 1..=header.last().get(), clock(now));
        self.index.note_numbers(partition);
        if self.index.changed.is_some() && is_acked(record) {
            self.hurry_rows(partition);
        }
        self.trim_for_room();
        self.evict_oversized(record, now);
        self.enforce_limits(now);
        is_last
    }

    /// If a record is a publisher's resend, tells whether the first attempt is still the value.
    pub(super) fn first_attempt(&self, record: &Record) -> Option<FirstAttempt> {
        let (key, name) = key_of(record)?;
        let first = self.keys.get(record.partition(), key).map(|it| it.id);
        let first = first.filter(|it| *it != id_of(record))?;
        let last = self.topic(name).and_then(|it| it.entries().back());
        let current = last.filter(|it| it.id() == first);
        Some(current.map_or(FirstAttempt::Outdated, |it| FirstAttempt::Current(it.stamp)))
    }

    /// Whether a record has an idempotency key that the store does not know.
    pub(super) fn lacks_acked(&self, record: &Record) -> bool {
        key_of(record).is_some_and(|(key, _)| self.keys.get(record.partition(), key).is_none())
    }

    /// Whether a record was stored, or a later one of its origin.
    pub(super) fn has_seen(&self, record: &Record) -> bool {
        let copy = self.copies.get(&record.partition());
        copy.is_some_and(|it| {
            it.numbers
                .contains((record.origin, record.header.last().get()))
        })
    }

    fn topic(&self, name: &[u8]) -> Option<&Topic> {
        let copy = self.copies.get(&PartitionId::of_topic(name))?;
        copy.topics.get(name)
    }

    /// A topic's messages that match a prefix, or none if the topic has expired. They are oldest
    /// first, and the first one can be a deletion.
    pub(super) fn entries<'a>(
        &'a mut self,
        name: &[u8],
        prefix: &'a [u8],
        now: Time,
    ) -> impl Iterator<Item = &'a Entry> {
        let keep = keep_of(&mut self.rules, name);
        let keep_for = self.rules.rule_of(name).and_then(|rule| rule.keep_for);
        let is_fresh = |topic: &&Topic| !has_expired(topic, keep_for, now);
        let topic = self.topic(name).filter(is_fresh).into_iter();
        let entries = topic.flat_map(move |topic| {
            let entries = topic.entries();
            entries.range(entries.len().saturating_sub(keep)..)
        });
        entries.filter(move |it| topic::matches(&it.message, prefix))
    }

    pub(super) fn has_value(&self, name: &[u8]) -> bool {
        let last = self.topic(name).and_then(|it| it.entries().back());
        last.is_some_and(|it| !it.is_deletion())
    }

    /// Whether a topic's rule was removed, so that readers no longer get its stored messages.
    pub(super) fn is_hidden(&mut self, name: &[u8]) -> bool {
        self.rules.rule_of(name).is_some_and(|it| it.is_removed) || self.has_lost_rule(name)
    }

    /// Whether the partition has had deleted, evicted or expired topics whose names are forgotten.
    pub(super) fn has_lost_names(&self, partition: PartitionId) -> bool {
        let copy = self.copies.get(&partition);
        copy.is_some_and(|it| it.forgotten > Stamp::ZERO)
    }

    /// The highest number of each origin that was stored in a partition.
    pub(super) fn last_seen(&self, partition: PartitionId) -> impl Iterator<Item = Id> {
        let copy = self.copies.get(&partition).into_iter();
        let highest = copy.flat_map(|it| it.numbers.highest());
        highest.map(|(origin, number)| (origin, MessageSeq::new(number)))
    }

    /// Number of a partition's topics, including deleted ones.
    pub(super) fn topics_in(&self, partition: PartitionId) -> usize {
        self.copies.get(&partition).map_or(0, |it| it.topics.len())
    }

    /// The work of forgetting a partition, as the number of small topics that would take as long.
    pub(super) fn work_in(&self, partition: PartitionId) -> usize {
        self.topics_in(partition) + self.bytes_in(partition) / (16 << 10)
    }

    pub(super) fn stats(&self) -> Stats {
        Stats {
            topics: self.index.live.by_silence.len() + self.index.protected.by_silence.len(),
            messages: self.index.messages,
            bytes: self.index.bytes(),
            limit: self.limit.unwrap_or_default(),
            evicted: self.evicted,
        }
    }
}

/// A record's messages as they are stored: without an idempotency key.
pub(super) fn unmarked_body(record: &Record) -> Bytes {
    match is_acked(record) {
        true => plain(&record.body),
        false => record.body.0.clone(),
    }
}

/// Whether a topic's value has expired: it is older than `keep-for`, and is no deletion.
fn has_expired(topic: &Topic, keep_for: Option<Time>, now: Time) -> bool {
    let silence = clock(now).saturating_sub(topic.touched);
    topic.messages() > 0 && keep_for.is_some_and(|most| silence >= most)
}

impl PartitionCopy {
    /// Stores consecutive messages of one topic. Returns `false` if the topic has a later message.
    fn store(&mut self, run: &Run, rules: &mut Orders, index: &mut Index, keys: &mut Keys) -> bool {
        let (record, body) = (run.record, &run.record.body);
        let Some(last) = run.spans.last() else {
            return true;
        };
        let key = match marked(last.topic(body)) {
            None => return self.store_plain(run, body, rules, index),
            Some((Mark::Trace(_), _)) => return true,
            Some((Mark::Acked(key), _)) => key,
        };
        let message = plain(&body.slice(last.range()));
        let Ok(Item::Message(span)) = item_at(&message, 0, WIDEST) else {
            return true;
        };
        let (name, hidden) = (
            names::name_of(&span, &message),
            index.room_to_hide(keys.are_held()),
        );
        let topic = self.topics.get(name).filter(|_| hidden == 0);
        let (is_deletion, keep) = (names::deletes(&span, &message), keep_of(rules, name));
        let attempt = Attempt {
            stamp: run.stamp,
            id: id_of(record),
            displaced: topic.map_or(Stamp::ZERO, |it| it.displaced(is_deletion, keep)),
            at: run.clock,
        };
        let Attempt { stamp, id, .. } = keys.admit(record.partition(), key, attempt);
        let run = Run {
            spans: &[span],
            origin: id.0,
            number: id.1,
            stamp,
            hidden,
            ..*run
        };
        id != attempt.id || self.store_plain(&run, &message, rules, index)
    }

    /// Stores consecutive messages from `body` that carry no idempotency key or trace mark.
    fn store_plain(
        &mut self,
        run: &Run,
        body: &[u8],
        rules: &mut Orders,
        index: &mut Index,
    ) -> bool {
        let name = names::name_of(&run.spans[0], body);
        let rule = rules.rule_of(name);
        let (keep, keep_for) = (keep_in(rule), rule.and_then(|it| it.keep_for));
        self.is_lasting &= expiry::is_lasting(rule);
        let written = run
            .clock
            .saturating_sub(keep_for.map_or(Time::ZERO, |_| run.age));
        if let Some(time) = rule.and_then(TopicRule::notifies_after) {
            self.search_at(written + time);
        }
        let deletion = run.spans.iter().rposition(|it| names::deletes(it, body));
        let first = deletion
            .unwrap_or(0)
            .max(run.spans.len().saturating_sub(keep));
        let entries = (first..run.spans.len()).map(|at| Entry {
            origin: run.origin,
            number: run.number + at as u64,
            stamp: run.stamp.saturating_add(at as u64),
            message: Bytes::copy_from_slice(&body[run.spans[at].range()]),
        });
        let (hidden, last) = (run.hidden, run.number + (run.spans.len() as u64 - 1));
        let is_last = |it: &Topic| it.entries().back().map(Entry::id) == Some((run.origin, last));
        index.change(run.record.partition(), &mut self.topics, name, |topic| {
            // Ignore a topic that a peer has sent under the wrong partition.
            if topic.is_void() && PartitionId::of_topic(name) != run.record.partition() {
                return true;
            }
            // Drop expired messages first, or the new message would make them visible again.
            let silence = run.clock.saturating_sub(topic.touched);
            if keep_for.is_some_and(|most| silence >= most) && run.stamp > topic.stamp() {
                topic.forget();
            }
            let (length, was_last) = (Length { keep, hidden }, is_last(topic));
            if run.may_be_seen || run.stamp <= topic.stamp() {
                topic.insert(entries, length);
            } else {
                for (at, entry) in (first..).zip(entries) {
                    topic.push(entry, Some(at) == deletion, length);
                }
            }
            if is_last(topic) && !was_last {
                topic.touched = match topic.messages() {
                    0 => run.clock,
                    1 => written,
                    _ => written.max(topic.touched),
                };
            }
            is_last(topic)
        })
    }
}
