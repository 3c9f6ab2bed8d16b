//! Merges two copies of a partition. Only stamps decide, and a merge only lowers them.
//!
//! The attempts of an acked message become one entry, with the id and the stamp of the first. This
//! restores the value that a resend has overwritten. [`Topic::set`] sorts and cuts the entries.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batches::row_bytes;
use super::keys::Attempt;
use super::{PartitionCopy, Store, clock, has_expired, keep_in};
use crate::mesh::Time;
use crate::output::{Inner, Output};
use crate::values::clock::nanos;
use crate::values::timers::AGE_ERROR;
use crate::values::topic::{self, Entry, Length, MOST_HIDDEN, Topic};
use crate::wire::pubsub::Restored;
use crate::wire::values::{Contents, FinishedIds, Id, Key, TopicEntries};
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The resent messages that a merge has found, by id. Each has the stamp of the entry that it
/// overwrote, and the first attempt to publish it.
type Resends = BTreeMap<Id, (Stamp, Attempt)>;

pub(super) fn age_ms(since: Time, now: Time) -> u64 {
    clock(now).saturating_sub(since).as_millis() as u64
}

fn since(age_ms: u64, now: Time) -> Time {
    clock(now).saturating_sub(Time::from_millis(age_ms))
}

impl Store {
    /// The copy of a partition, for another node.
    pub(crate) fn export(&self, partition: PartitionId, now: Time) -> Contents {
        let Some(copy) = self.copies.get(&partition) else {
            return Contents::default();
        };
        let keys = self.keys.of(partition).map(|(key, it)| Key {
            key,
            origin: it.id.0,
            number: it.id.1,
            stamp: it.stamp,
            age_ms: age_ms(it.at, now),
            follows: it.displaced,
        });
        let mut keys: Vec<Key> = keys.collect();
        keys.sort_unstable_by_key(|it| (it.stamp, it.key));
        let topics = copy.topics.values().flat_map(|it| export(it, now));
        Contents {
            topics: topics.collect(),
            keys,
            ..self.export_only(partition, &[], now)
        }
    }

    /// A copy of a partition with only the named topics, and without idempotency keys.
    pub(crate) fn export_only(
        &self,
        partition: PartitionId,
        names: &[Bytes],
        now: Time,
    ) -> Contents {
        let Some(copy) = self.copies.get(&partition) else {
            return Contents::default();
        };
        let topics = names.iter().filter_map(|it| copy.topics.get(it));
        Contents {
            topics: topics.flat_map(|it| export(it, now)).collect(),
            finished: copy.highest(now),
            forgotten: copy.forgotten,
            ..Contents::default()
        }
    }

    /// The topics of a partition that are deleted, evicted or expired.
    pub(crate) fn ended_in(&self, partition: PartitionId, now: Time) -> Vec<TopicEntries> {
        let copy = self.copies.get(&partition).into_iter();
        let ended = copy.flat_map(|it| it.topics.values().filter(|it| it.messages() == 0));
        ended.filter_map(|it| export(it, now).last()).collect()
    }

    /// Merges only the topics that this node already has. Returns whether any had something new.
    pub(crate) fn merge_known(
        &mut self,
        partition: PartitionId,
        mut topics: Vec<TopicEntries>,
        now: Time,
    ) -> bool {
        topics.retain(|it| self.topic(&it.name).is_some() && is_sound(it, partition));
        topics.iter_mut().for_each(topic::detach);
        let known = Contents {
            topics,
            ..Contents::default()
        };
        !known.topics.is_empty() && self.merge(partition, known, now)
    }

    /// Merges another copy of a partition into this node's. Returns whether it had anything new.
    pub(crate) fn merge(&mut self, partition: PartitionId, other: Contents, now: Time) -> bool {
        let bytes = other.topics.iter().map(row_bytes).sum();
        let is_new = self.merge_copy(partition, other, now);
        if is_new {
            self.index.note_numbers(partition);
        }
        if let Some(changed) = &mut self.index.changed {
            changed.note_merged(partition, bytes);
        }
        self.accept_size();
        is_new
    }

    /// Merges a copy without adjusting the memory limits. Returns whether it had anything new.
    pub(super) fn merge_copy(
        &mut self,
        partition: PartitionId,
        mut other: Contents,
        now: Time,
    ) -> bool {
        other.topics.retain(|it| is_sound(it, partition));
        let listed = other.topics.chunk_by(|one, other| one.name == other.name);
        // A topic that is listed twice has hidden entries, so the sender's mesh was recently split.
        // Retain idempotency keys and overwritten entries here, too.
        if listed.clone().any(|it| it.len() > 1) {
            self.note_split(now);
        }
        let (resends, mut is_new) = self.merge_keys(partition, &other.keys, now);
        let copy = self.copies.get_or_default(partition);
        copy.forgotten = copy.forgotten.max(other.forgotten).max(other.converted);
        // Also merge each local topic with an entry that the other copy's idempotency keys reveal
        // as a resend, even if that copy lacks the topic.
        let is_hit = |it: &&Topic| it.all().any(|it| resends.contains_key(&it.id()));
        let hit = copy
            .topics
            .values()
            .take_while(|_| !resends.is_empty())
            .filter(is_hit);
        let hit: Vec<TopicEntries> = hit.map(|it| without_entries(&it.name)).collect();
        for parts in listed.chain(hit.chunks(1)) {
            let theirs = &parts[parts.len() - 1];
            if let Some(last) = theirs.entries.last() {
                // Estimate the stamp clock from the value's stamp plus its age. After a restart,
                // the node has no other trace of the mesh's clock.
                let age = nanos(Time::from_millis(theirs.silent_ms));
                self.stamps.estimate(last.stamp.saturating_add(age), now);
            }
            let rule = self.rules.rule_of(&theirs.name);
            let keep_for = rule.and_then(|it| it.keep_for);
            let length = Length {
                keep: keep_in(rule),
                hidden: self.index.room_to_hide(self.keys.are_held()),
            };
            is_new |= self
                .index
                .change(partition, &mut copy.topics, &theirs.name, |topic| {
                    let shown = shown_resends(topic, theirs, &resends);
                    let is_changed = merge_topic(topic, parts, &resends, length, keep_for, now);
                    let undone = shown.into_iter().filter_map(|it| restored(topic, it?));
                    self.restored.extend(undone);
                    is_changed
                });
            copy.latest = copy.latest.max(theirs.forgotten);
            for entry in &theirs.entries {
                copy.latest = copy.latest.max(entry.stamp);
                let at = since(theirs.silent_ms, now);
                copy.numbers
                    .insert(entry.origin, 1..=entry.number.get(), at);
            }
        }
        for it in other.finished {
            let at = since(it.age_ms, now);
            is_new |= copy.numbers.insert(it.origin, 1..=it.last.get(), at);
        }
        copy.latest = copy.latest.max(copy.forgotten);
        self.stamps.observe(copy.latest, now);
        (copy.merged_at, copy.is_lasting) = (now, false);
        if self.rules.notifies_any() {
            copy.search_at(clock(now));
        }
        is_new
    }

    /// Merges another copy's idempotency keys. Returns the messages that turn out to be resends,
    /// and whether any key is new.
    fn merge_keys(&mut self, partition: PartitionId, keys: &[Key], now: Time) -> (Resends, bool) {
        let (mut resends, mut is_new) = (Vec::new(), false);
        for it in keys {
            let attempt = Attempt {
                stamp: it.stamp,
                id: (it.origin, it.number),
                displaced: it.follows,
                at: since(it.age_ms, now),
            };
            let noted = self.keys.note(partition, it.key, attempt);
            is_new |= noted.is_new;
            resends.extend(noted.resend.map(|later| (later, it.key)));
        }
        let first = |(it, key): (Attempt, u128)| {
            Some((it.id, (it.displaced, *self.keys.get(partition, key)?)))
        };
        (resends.into_iter().filter_map(first).collect(), is_new)
    }

    /// The next report for the router that a merge has restored a value, which a resent older
    /// message had overwritten.
    pub(crate) fn take_restored(&mut self) -> Option<Output> {
        Some(Output::Inner(Inner::Restored(self.restored.pop()?)))
    }

    /// The highest stamp of a partition.
    pub(crate) fn latest_stamp(&self, partition: PartitionId) -> Stamp {
        self.copies
            .get(&partition)
            .map_or(Stamp::ZERO, |it| it.latest)
    }
}

impl PartitionCopy {
    pub(super) fn highest(&self, now: Time) -> Vec<FinishedIds> {
        let all = self.numbers.iter();
        all.map(|it| FinishedIds::highest(it.0, MessageSeq::new(*it.1.end()), age_ms(it.2, now)))
            .collect()
    }
}

fn export(topic: &Topic, now: Time) -> impl Iterator<Item = TopicEntries> {
    let all = TopicEntries {
        name: topic.name.to_vec(),
        silent_ms: age_ms(topic.touched, now),
        forgotten: topic.forgotten,
        entries: topic.all().cloned().map(Into::into).collect(),
    };
    parts(all, topic.hidden())
}

/// Splits a topic for a copy into its first `hidden` entries, if any, and its visible entries.
pub(super) fn parts(mut topic: TopicEntries, hidden: usize) -> impl Iterator<Item = TopicEntries> {
    let hidden = (hidden > 0).then(|| TopicEntries {
        name: topic.name.clone(),
        entries: topic
            .entries
            .drain(..hidden.min(topic.entries.len()))
            .collect(),
        ..topic
    });
    hidden.into_iter().chain([topic])
}

/// Merges the [`parts`] of another copy's topic. Returns whether the visible entries or age
/// changed.
fn merge_topic(
    topic: &mut Topic,
    parts: &[TopicEntries],
    resends: &Resends,
    mut length: Length,
    keep_for: Option<Time>,
    now: Time,
) -> bool {
    let other = &parts[parts.len() - 1];
    let before = Vec::from_iter(topic.entries().iter().map(Entry::rank));
    let theirs = parts.iter().flat_map(|it| &it.entries).map(Entry::from);
    let mut united = Vec::from_iter(topic.all().cloned().chain(theirs));
    lower_resends(&mut united, resends);
    let is_later = other.forgotten > topic.forgotten;
    topic.forgotten = topic.forgotten.max(other.forgotten);
    // If either copy has expired, drop the entries up to the `forgotten` stamp. Otherwise, a later
    // message would bring expired or deleted messages back.
    let is_expired = has_expired(topic, keep_for, now)
        || keep_for.is_some_and(|most| Time::from_millis(other.silent_ms) >= most);
    if is_expired && united.iter().any(|it| it.stamp > topic.forgotten) {
        united.retain(|it| it.stamp > topic.forgotten);
    }
    // Retain as many entries as either copy has, because a rule with a higher `keep` may not have
    // arrived yet.
    length.keep = length.keep.max(before.len()).max(other.entries.len());
    let hidden = parts.iter().rev().nth(1).map_or(0, |it| it.entries.len());
    length.hidden = length
        .hidden
        .max(topic.hidden())
        .max(hidden.min(MOST_HIDDEN));
    topic.set(united, length);

    let (last, touched) = (
        topic.entries().back().map(Entry::id),
        since(other.silent_ms, now),
    );
    let is_replaced = last != before.last().map(|it| it.1) || last.is_none() && is_later;
    if is_replaced && !(other.entries.is_empty() && other.forgotten == Stamp::ZERO) {
        topic.touched = touched;
    }
    // If both copies have the same value, adopt a clearly lower age, because an early expiry cannot
    // be undone. Ages can differ, because each disk estimates its own downtime.
    let is_same = last == other.entries.last().map(|it| (it.origin, it.number));
    if topic.messages() > 0 && is_same && touched > topic.touched + AGE_ERROR {
        topic.correct_age(touched);
        return true;
    }
    is_replaced || !topic.entries().iter().map(Entry::rank).eq(before)
}

/// A resent message that was a topic's current value in one of the copies before a merge.
struct Shown {
    stamp: Stamp,
    /// The id of the resend, and the id of its first attempt.
    ids: [Id; 2],
}

fn shown_resends(own: &Topic, other: &TopicEntries, resends: &Resends) -> [Option<Shown>; 2] {
    let own = own.entries().back().map(|it| (it.id(), it.stamp));
    let other = (other.entries.last()).map(|it| ((it.origin, it.number), it.stamp));
    [own, other].map(|last| {
        let (id, stamp) = last?;
        let ids = [id, resends.get(&id)?.1.id];
        Some(Shown { stamp, ids })
    })
}

/// The report for subscribers, if a value with a lower stamp has taken the place of the resend.
fn restored(topic: &Topic, resend: Shown) -> Option<Restored> {
    let last = topic.entries().back()?;
    (last.stamp < resend.stamp && !resend.ids.contains(&last.id())).then(|| Restored {
        name: topic.name.to_vec(),
        resend: resend.stamp,
        current: last.stamp,
    })
}

/// Gives resent messages the id and the stamp of their first attempt. The exception is a resend
/// that has overwritten a newer entry which neither copy still has. It is stamped just above that
/// entry, or the topic would go back to an even older value.
fn lower_resends(entries: &mut [Entry], resends: &Resends) {
    let is_resend = |it: &Entry| resends.contains_key(&it.id());
    if !entries.iter().any(is_resend) {
        return;
    }
    let stamps = BTreeSet::from_iter(entries.iter().map(|it| it.stamp));
    for entry in entries {
        match resends.get(&entry.id()) {
            Some((displaced, first)) if *displaced > first.stamp && !stamps.contains(displaced) => {
                entry.stamp = entry.stamp.min(displaced.saturating_add(1));
            }
            Some((_, first)) => {
                (entry.origin, entry.number) = first.id;
                entry.stamp = entry.stamp.min(first.stamp);
            }
            None => {}
        }
    }
}

/// Whether a received topic belongs to this partition, and all its messages to that topic.
fn is_sound(topic: &TopicEntries, partition: PartitionId) -> bool {
    let mut names = topic.entries.iter().map(|it| topic::name_in(&it.message));
    PartitionId::of_topic(&topic.name) == partition && names.all(|it| it == Some(&topic.name))
}

fn without_entries(name: &[u8]) -> TopicEntries {
    TopicEntries {
        name: name.to_vec(),
        silent_ms: 0,
        forgotten: Stamp::ZERO,
        entries: Vec::new(),
    }
}
