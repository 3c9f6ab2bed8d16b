//! The last values of all partitions that this node stores.
//!
//! A copy of a partition has the last entries of each topic. `merging` joins two copies by their
//! stamps, and `forgetting` keeps them within their limits.

mod backup;
mod batches;
mod changed;
mod cursors;
mod digest;
mod eviction_order;
mod expiry;
mod fingerprints;
mod forgetting;
mod index;
mod keys;
mod merging;
mod news;
mod originals;
mod prefetching;
mod prefixes;
mod readable;
mod resends;
mod rows;
mod rules;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, Span, WIDEST, item_at};

pub(super) use self::cursors::Unread;
pub(super) use self::fingerprints::Precedence;
use self::index::Index;
use self::keys::{Attempt, Keys};
pub(super) use self::news::{News, TopicHash};
use self::resends::id_of;
pub(super) use self::resends::{FirstAttempt, is_acked, key_of};
pub(super) use self::rows::topic_entries;
use self::topics::Topics;
use super::clock::{StampClock, nanos};
use super::stamping::{age_of_write, is_of_edge};
use super::timers::AGE_CLOCK_OFFSET;
use super::topic::{Entry, Length, StoredMessage, Topic};
use super::{Stats, Trimmed, topic};
use crate::copies::Ids;
use crate::memory::PartitionMap;
use crate::mesh::{Instance, Time};
use crate::names;
use crate::pubsub::{Mark, Orders, for_each_message, marked, plain};
use crate::settings::{MAX_KEEP, TopicRule};
use crate::wire::pubsub::Restored;
use crate::wire::values::{Ancestry, Id, Record};
use crate::wire::{MessageSeq, PartitionId, PartitionSet, Stamp};

fn clock(now: Time) -> Time {
    now + AGE_CLOCK_OFFSET
}

/// The last values of a node.
#[derive(Debug, Default)]
pub(super) struct Store {
    rules: Orders,
    /// The bytes of memory that last values may take (`kept-size`); `None` until the rules are set.
    limit: Option<usize>,
    /// A memory limit that temporarily overrides a lower `limit`, so that merging a copy or
    /// lowering `kept-size` evicts no acked value.
    raised_limit: usize,
    /// The last known time of the wall clock, and the node's monotonic time at that moment.
    wall: (Time, Time),
    stamps: StampClock,
    copies: PartitionMap<PartitionId, PartitionCopy>,
    index: Index,
    keys: Keys,
    /// A reused buffer for consecutive messages of one topic. It is empty between calls.
    run: Vec<Span>,
    /// How many topics were evicted to stay within the memory limit.
    evicted: u64,
    trimmed: Trimmed,
    early_drops: forgetting::EarlyDrops,
    /// For each partition, the time of the latest write to a topic whose tombstone has since been
    /// dropped. Merging a disk from before that time could bring an older value of the topic back.
    forgotten_at: BTreeMap<PartitionId, Time>,
    /// When to drop the surplus messages of topics whose `keep` was lowered.
    trim_at: Option<Time>,
    /// The partitions whose topics may still have surplus messages after their `keep` was lowered.
    untrimmed: Vec<PartitionId>,
    /// The partitions that are still to be searched for expired topics.
    unsearched: BTreeSet<PartitionId>,
    /// The last partition that was searched for expired topics.
    searched: PartitionId,
    /// The last change of the topic rules, until all topics that have lost their rule are erased.
    rule_change: Option<rules::RuleChange>,
    /// The partitions in which a value with `notify-expiry` has expired or was evicted, and whose
    /// subscribers have yet to be told.
    unannounced: PartitionSet,
    /// The values that a resend of an older message had overwritten, and that a merge has restored.
    /// They wait here to be reported to the router.
    restored: Vec<Restored>,
}

/// This node's copy of one partition's last values.
#[derive(Debug, Default)]
struct PartitionCopy {
    topics: Topics,
    /// For each origin, all sequence numbers up to the highest one stored in this partition. They
    /// identify records that were seen before, but do not decide which value wins a merge.
    numbers: Ids,
    ancestry: Ancestry,
    /// The highest stamp that this node has seen or assigned in this partition.
    latest: Stamp,
    /// The highest stamp of the deleted, evicted or expired topics whose tombstones were dropped.
    forgotten: Stamp,
    /// When another copy was last merged into this copy.
    merged_at: Time,
    /// The earliest time, by [`clock`], at which a topic with `notify-expiry` may expire here.
    expires_at: Option<Time>,
    /// Whether no topic of the partition can expire, so that the search for expired topics skips
    /// it.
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
    /// Whether the store may already have these messages or later ones of their origin, for example
    /// from a peer's copy.
    may_be_seen: bool,
    /// How many overwritten messages the topic may retain, in case a merge must restore them.
    hidden: usize,
    clock: Time,
    /// For how long the messages have waited at an edge; zero for other messages.
    age: Time,
}

/// How many messages a topic stores: its `keep`. Without such a rule, it is the highest allowed
/// `keep`, because a rule may yet arrive from a peer.
fn keep_of(rules: &mut Orders, name: &[u8]) -> usize {
    keep_in(rules.rule_of(name))
}

fn keep_in(rule: Option<&TopicRule>) -> usize {
    match rule {
        Some(rule) if rule.keep > 0 => rule.keep as usize,
        _ => MAX_KEEP as usize,
    }
}

impl Store {
    pub(super) fn set_wall(&mut self, wall: Time, now: Time) {
        self.wall = (wall, now);
        self.stamps.estimate(Stamp::ZERO.after(wall), now);
    }

    /// The wall clock in nanoseconds.
    pub(super) fn wall(&self, now: Time) -> u64 {
        let (wall, read_at) = self.wall;
        nanos(wall.saturating_add(now.saturating_sub(read_at)))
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

    /// Notes that a record gets `stamp`, by advancing the stamp clock and the partition's highest
    /// stamp. Returns `stamp` unchanged.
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

    pub(super) fn is_feed(&mut self, name: &[u8]) -> bool {
        self.rules.is_feed(name)
    }

    pub(super) fn news_mut(&mut self) -> &mut News {
        &mut self.index.news
    }

    /// The highest stamp that a topic has had, and the id of its last entry.
    pub(super) fn last_of(&self, name: &[u8]) -> (Stamp, Option<Id>) {
        let last = |it: &Topic| (it.stamp(), it.entries().back().map(Entry::id));
        self.topic(name).map_or((Stamp::ZERO, None), last)
    }

    /// Stores a record's messages as the last values of their topics. Returns `false` if a topic
    /// already has a later message, so that the record would leave subscribers with an old value.
    pub(super) fn store(&mut self, record: &Record, stamp: Stamp, now: Time) -> bool {
        if record.is_empty() {
            self.hurry_rows(record.partition());
            return true;
        }

        self.stamps.observe(stamp, now);
        let partition = record.partition();
        let header = record.header;
        let body = &record.body;
        let age = is_of_edge(record).then(|| age_of_write(stamp, self.stamps.read(now)));
        let copy = self.copies.get_or_default(partition);
        let mut spans = std::mem::take(&mut self.run);
        let may_be_seen = copy.numbers.contains((record.origin, header.first.get()));
        let may_have_resends = self.keys.may_have_resends(partition);
        let mut index = 0;
        let mut is_last = true;
        let mut store_run = |spans: &[Span]| {
            let run = Run {
                record,
                spans,
                origin: record.origin,
                number: header.first + index,
                stamp: stamp.saturating_add(index),
                may_be_seen,
                hidden: self.index.most_overwritten(may_have_resends),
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
        self.make_room(record, now);
        is_last
    }

    /// Whether this record, or a later record of the same origin and partition, was stored before.
    pub(super) fn has_seen(&self, record: &Record) -> bool {
        let copy = self.copies.get(&record.partition());
        copy.is_some_and(|copy| {
            copy.numbers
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
        topic
            .flat_map(move |topic| {
                let entries = topic.entries();
                entries.iter().skip(entries.len().saturating_sub(keep))
            })
            .filter(move |it| topic::matches(&it.message, prefix))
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

    /// For each origin, the highest sequence number that was stored in a partition.
    pub(super) fn last_seen(&self, partition: PartitionId) -> impl Iterator<Item = Id> {
        self.copies
            .get(&partition)
            .into_iter()
            .flat_map(|it| it.numbers.highest())
            .map(|(origin, number)| (origin, MessageSeq::new(number)))
    }

    /// Number of a partition's topics, including deleted ones.
    pub(super) fn topics_in(&self, partition: PartitionId) -> usize {
        self.copies.get(&partition).map_or(0, |it| it.topics.len())
    }

    /// The work of dropping a partition from memory, as a number of topics for the work budget.
    pub(super) fn work_in(&self, partition: PartitionId) -> usize {
        self.topics_in(partition) + self.bytes_in(partition) / (16 << 10)
    }

    pub(super) fn stats(&self) -> Stats {
        Stats {
            topics: self.index.live.len() + self.index.protected.by_silence.len(),
            messages: self.index.messages,
            bytes: self.index.bytes(),
            limit: self.limit.unwrap_or_default(),
            evicted: self.evicted,
        }
    }
}

/// A record's messages as they are stored: without an idempotency key.
pub(super) fn unmarked_body(record: &Record) -> Bytes {
    if is_acked(record) {
        plain(&record.body)
    } else {
        record.body.0.clone()
    }
}

/// Whether a topic's value has expired: it is older than `keep-for`, and is no deletion.
fn has_expired(topic: &Topic, keep_for: Option<Time>, now: Time) -> bool {
    let idle = clock(now).saturating_sub(topic.touched());
    topic.messages() > 0 && keep_for.is_some_and(|most| idle >= most)
}

impl PartitionCopy {
    /// Stores consecutive messages of one topic. Returns `false` if the topic has a later message.
    fn store(&mut self, run: &Run, rules: &mut Orders, index: &mut Index, keys: &mut Keys) -> bool {
        let record = run.record;
        let body = &run.record.body;
        let Some(last) = run.spans.last() else {
            return true;
        };

        let key = match marked(last.topic(body)) {
            None => return self.store_plain(run, body, rules, index),
            Some((Mark::Trace(_), _)) => return true,
            Some((Mark::Acked(_), _)) if record.header.is_resent() => return true,
            Some((Mark::Acked(key), _)) => key,
        };

        let message = plain(&body.slice(last.range()));
        let Ok(Item::Message(span)) = item_at(&message, 0, WIDEST) else {
            return true;
        };

        let name = names::name_of(&span, &message);
        let hidden = index.most_overwritten(keys.are_held());
        let topic = self.topics.get(name).filter(|_| hidden == 0);
        let is_deletion = names::deletes(&span, &message);
        let keep = keep_of(rules, name);
        let attempt = Attempt {
            stamp: run.stamp,
            id: id_of(record),
            displaced: topic.map_or(Stamp::ZERO, |it| it.displaced(is_deletion, keep)),
            at: run.clock,
        };

        let first = keys.admit(record.partition(), key, attempt);
        if first.id != attempt.id {
            return true;
        }

        let (origin, number) = first.id;
        let run = Run {
            spans: &[span],
            origin,
            number,
            stamp: first.stamp,
            hidden,
            ..*run
        };
        self.store_plain(&run, &message, rules, index)
    }

    /// Stores consecutive messages of one topic that carry no idempotency key and are no traces.
    /// Returns `false` if the topic has a later message.
    fn store_plain(
        &mut self,
        run: &Run,
        body: &[u8],
        rules: &mut Orders,
        index: &mut Index,
    ) -> bool {
        let name = names::name_of(&run.spans[0], body);
        let rule = rules.rule_of(name);
        let keep = keep_in(rule);
        let keep_for = rule.and_then(|it| it.keep_for);
        self.is_lasting &= expiry::is_lasting(rule);

        let written = match keep_for {
            Some(_) => run.clock.saturating_sub(run.age),
            None => run.clock,
        };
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
            message: StoredMessage::copy_of(&body[run.spans[at].range()]),
        });

        let hidden = run.hidden;
        let last = run.number + (run.spans.len() as u64 - 1);
        let is_last = |it: &Topic| it.entries().back().map(Entry::id) == Some((run.origin, last));
        index.change(run.record.partition(), &mut self.topics, name, |topic| {
            // Ignore a topic that a peer has sent under the wrong partition.
            if topic.is_void() && PartitionId::of_topic(name) != run.record.partition() {
                return true;
            }

            // Drop expired messages first, or the new message would make them visible again.
            let idle = run.clock.saturating_sub(topic.touched());
            if keep_for.is_some_and(|most| idle >= most) && run.stamp > topic.stamp() {
                topic.forget();
            }

            let length = Length { keep, hidden };
            let was_last = is_last(topic);
            let mut is_new = !run.may_be_seen;
            if run.may_be_seen || run.stamp <= topic.stamp() {
                is_new |= topic.insert(entries, length);
            } else {
                for (at, entry) in (first..).zip(entries) {
                    topic.push(entry, Some(at) == deletion, length);
                }
            }

            if is_new {
                let count = run.spans.len() as u64;
                topic.fingerprint = topic.fingerprint.with((run.origin, run.number), count);
            }

            if is_last(topic) && !was_last {
                topic.touch(match topic.messages() {
                    0 => run.clock,
                    1 => written,
                    _ => written.max(topic.touched()),
                });
            }
            is_last(topic)
        })
    }
}
