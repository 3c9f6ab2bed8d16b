//! Merges two copies of a partition's last values. Only stamps decide which messages stay, and a
//! merge never raises a stamp.
//!
//! If a publisher has resent a message, the original and the resend become one entry, with the id
//! and the stamp of the original. So a value that the resend has overwritten is current again.
//! [`Topic::set_entries`] then sorts the entries and drops the surplus.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batches::row_bytes;
use super::fingerprints::{History, Lineage, Precedence};
use super::keys::Attempt;
use super::{PartitionCopy, Store, clock, has_expired, keep_in};
use crate::mesh::Time;
use crate::output::{Inner, Output};
use crate::values::clock::nanos;
use crate::values::timers::AGE_ERROR;
use crate::values::topic::{self, Entry, Length, MAX_HIDDEN, Topic};
use crate::wire::pubsub::Restored;
use crate::wire::values::{Appended, Contents, FinishedIds, Id, Key, TopicEntries};
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The messages that a merge has recognized as a publisher's resends, by the id of the resend.
type Resends = BTreeMap<Id, Resend>;

struct Resend {
    /// The stamp of the value that the resend has overwritten.
    displaced: Stamp,
    /// The original attempt to publish the message.
    first: Attempt,
}

pub(super) fn age_ms(since: Time, now: Time) -> u64 {
    clock(now).saturating_sub(since).as_millis() as u64
}

fn since(age_ms: u64, now: Time) -> Time {
    clock(now).saturating_sub(Time::from_millis(age_ms))
}

impl Store {
    /// Returns this node's copy of a partition, with all topics and idempotency keys, in the form
    /// that is sent to another node.
    pub(crate) fn export(&self, partition: PartitionId, now: Time) -> Contents {
        let Some(copy) = self.copies.get(&partition) else {
            return Contents::default();
        };

        let keys = self.keys.of(partition).map(|(key, known)| {
            let (origin, number) = known.id;
            Key {
                key,
                origin,
                number,
                stamp: known.stamp,
                age_ms: age_ms(known.at, now),
                follows: known.displaced,
            }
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
            ancestry: Appended(copy.ancestry.clone()),
            ..Contents::default()
        }
    }

    /// The topics of a partition that are deleted, evicted or expired.
    pub(crate) fn ended_in(&self, partition: PartitionId, now: Time) -> Vec<TopicEntries> {
        self.copies
            .get(&partition)
            .into_iter()
            .flat_map(|it| it.topics.values().filter(|it| it.messages() == 0))
            .filter_map(|it| export(it, now).last())
            .collect()
    }

    /// Merges those of the received `topics` that this node already stores, and ignores the rest.
    /// Returns whether this node's copy has changed.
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

    /// Merges `other` into this node's copy of the partition. Returns whether this node's copy has
    /// changed.
    pub(crate) fn merge(&mut self, partition: PartitionId, other: Contents, now: Time) -> bool {
        self.merge_with(partition, other, Precedence::Own, now)
    }

    /// Like [`Store::merge`], with a choice of the copy whose cursors stay valid if only one can.
    pub(in crate::values) fn merge_with(
        &mut self,
        partition: PartitionId,
        other: Contents,
        precedence: Precedence,
        now: Time,
    ) -> bool {
        let bytes = other.topics.iter().map(row_bytes).sum();
        let is_new = self.merge_copy(partition, other, precedence, now);
        if is_new {
            self.index.note_numbers(partition);
        }
        if let Some(changed) = &mut self.index.changed {
            changed.note_merged(partition, bytes);
        }
        self.accept_size();
        is_new
    }

    /// Merges `other` into this node's copy of the partition, and returns whether that copy has
    /// changed. Unlike [`Store::merge`], it does not raise the memory limit to fit the merged
    /// values.
    pub(super) fn merge_copy(
        &mut self,
        partition: PartitionId,
        mut other: Contents,
        precedence: Precedence,
        now: Time,
    ) -> bool {
        other.topics.retain(|it| is_sound(it, partition));
        let listed = other.topics.chunk_by(|one, other| one.name == other.name);
        // A topic that is listed twice has an extra entry for old messages that `other` retained
        // during a network partition. Retain old messages here too, so that a merge can restore a
        // message that a resend has overwritten.
        if listed.clone().any(|it| it.len() > 1) {
            self.note_split(now);
        }

        let (resends, mut is_new) = self.merge_keys(partition, &other.keys, now);
        let copy = self.copies.get_or_default(partition);
        copy.forgotten = copy.forgotten.max(other.forgotten).max(other.converted);
        let lineage = Lineage::of(&copy.ancestry, &other.ancestry.0, precedence);
        is_new |= copy.ancestry.merge(&other.ancestry.0);

        // Find the local topics with a message that has turned out to be a publisher's resend. They
        // are merged below even if `other` lacks them, so that the resend gets the stamp of its
        // original.
        let has_resend = |topic: &&Topic| topic.all().any(|it| resends.contains_key(&it.id()));
        let with_resends: Vec<TopicEntries> = copy
            .topics
            .values()
            .take_while(|_| !resends.is_empty())
            .filter(has_resend)
            .map(|it| without_entries(&it.name))
            .collect();
        for parts in listed.chain(with_resends.chunks(1)) {
            is_new |= self.merge_listed(partition, parts, &resends, lineage, now);
        }

        let copy = self.copies.get_or_default(partition);
        for it in other.finished {
            let at = since(it.age_ms, now);
            is_new |= copy.numbers.insert(it.origin, 1..=it.last.get(), at);
        }

        copy.latest = copy.latest.max(copy.forgotten);
        self.stamps.observe(copy.latest, now);
        copy.merged_at = now;
        copy.is_lasting = false;
        if self.rules.notifies_any() {
            copy.search_at(clock(now));
        }
        is_new
    }

    /// Merges one topic of another copy, which lists it as `parts`. Returns whether the topic has
    /// changed.
    fn merge_listed(
        &mut self,
        partition: PartitionId,
        parts: &[TopicEntries],
        resends: &Resends,
        lineage: Lineage,
        now: Time,
    ) -> bool {
        let copy = self.copies.get_or_default(partition);
        let remote = &parts[parts.len() - 1];
        if let Some(last) = remote.entries.last() {
            // Estimate the current time of the shared clock that stamps values: the value's
            // stamp plus its age. After a restart, the node has no other trace of that clock.
            let age = nanos(Time::from_millis(remote.silent_ms));
            self.stamps.estimate(last.stamp.saturating_add(age), now);
        }

        let rule = self.rules.rule_of(&remote.name);
        let keep_for = rule.and_then(|it| it.keep_for);
        let length = Length {
            keep: keep_in(rule),
            hidden: self.index.most_overwritten(self.keys.are_held()),
        };
        let is_new = self
            .index
            .change(partition, &mut copy.topics, &remote.name, |topic| {
                let shown = shown_resends(topic, remote, resends);
                let own = History::of(topic);
                let other = History::of_parts(parts);
                let is_changed = merge_topic(topic, parts, resends, length, keep_for, now);
                let first_attempt = |id: &Id| Some(resends.get(id)?.first.id);
                topic.fingerprint = lineage.merged(&own, &other, topic, first_attempt);
                let undone = shown
                    .into_iter()
                    .filter_map(|it| restored_notice(topic, it?));
                self.restored.extend(undone);
                is_changed || topic.fingerprint != own.fingerprint
            });
        copy.latest = copy.latest.max(remote.forgotten);

        for entry in &remote.entries {
            copy.latest = copy.latest.max(entry.stamp);
            let at = since(remote.silent_ms, now);
            copy.numbers
                .insert(entry.origin, 1..=entry.number.get(), at);
        }
        is_new
    }

    /// Merges another copy's idempotency keys. Returns the messages that turn out to be resends,
    /// and whether any key is new.
    fn merge_keys(&mut self, partition: PartitionId, keys: &[Key], now: Time) -> (Resends, bool) {
        let mut resends: Vec<(Attempt, u128)> = Vec::new();
        let mut is_new = false;
        for it in keys {
            let attempt = Attempt {
                stamp: it.stamp,
                id: (it.origin, it.number),
                displaced: it.follows,
                at: since(it.age_ms, now),
            };
            if !self
                .keys
                .has_room_for(partition, it.key, &attempt, super::clock(now))
            {
                continue;
            }
            let noted = self.keys.note(partition, it.key, attempt);
            is_new |= noted.is_new;
            resends.extend(noted.resend.map(|later| (later, it.key)));
        }

        let resends = resends.into_iter().filter_map(|(attempt, key)| {
            let resend = Resend {
                displaced: attempt.displaced,
                first: *self.keys.get(partition, key)?,
            };
            Some((attempt.id, resend))
        });
        (resends.collect(), is_new)
    }

    /// Takes the next output that tells the router about a restored value: one that a publisher's
    /// resend had overwritten, and that a merge has made current again.
    pub(crate) fn take_restored(&mut self) -> Option<Output> {
        Some(Output::Inner(Inner::Restored(self.restored.pop()?)))
    }

    /// The highest stamp that this node has seen or assigned in a partition, or 0 if it has no
    /// copy.
    pub(crate) fn latest_stamp(&self, partition: PartitionId) -> Stamp {
        self.copies
            .get(&partition)
            .map_or(Stamp::ZERO, |it| it.latest)
    }
}

impl PartitionCopy {
    pub(super) fn highest(&self, now: Time) -> Vec<FinishedIds> {
        self.numbers
            .iter()
            .map(|range| {
                let last = MessageSeq::new(*range.numbers.end());
                FinishedIds::highest(range.origin, last, age_ms(range.used_at, now))
            })
            .collect()
    }
}

fn export(topic: &Topic, now: Time) -> impl Iterator<Item = TopicEntries> {
    let all = TopicEntries {
        name: topic.name.to_vec(),
        silent_ms: age_ms(topic.touched(), now),
        forgotten: topic.forgotten,
        entries: topic.all().map(Into::into).collect(),
        fingerprint: Appended(topic.fingerprint),
    };
    split_hidden(all, topic.hidden())
}

/// Splits a topic into the items under which a copy of its partition lists it. The first `hidden`
/// entries are overwritten messages, and form an item of their own, if there are any. The last item
/// has the other entries.
pub(super) fn split_hidden(
    mut topic: TopicEntries,
    hidden: usize,
) -> impl Iterator<Item = TopicEntries> {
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

/// Merges another copy of a topic into `topic`. `parts` has that copy's overwritten messages, if
/// any, and then its current ones. Returns whether the current messages of `topic` or their age
/// have changed.
fn merge_topic(
    topic: &mut Topic,
    parts: &[TopicEntries],
    resends: &Resends,
    mut length: Length,
    keep_for: Option<Time>,
    now: Time,
) -> bool {
    let other = &parts[parts.len() - 1];
    let before: Vec<_> = topic.entries().iter().map(Entry::rank).collect();
    let remote = parts.iter().flat_map(|it| &it.entries).map(Entry::from);
    let mut united: Vec<_> = topic.all().cloned().chain(remote).collect();
    lower_resends(&mut united, resends);
    let is_later = other.forgotten > topic.forgotten;
    topic.forgotten = topic.forgotten.max(other.forgotten);
    // If the topic has expired in either copy, drop the messages that a copy has already discarded,
    // which have stamps up to `forgotten`. If they stayed, a newer message would renew the topic
    // and make them visible again.
    let is_expired = has_expired(topic, keep_for, now)
        || keep_for.is_some_and(|most| Time::from_millis(other.silent_ms) >= most);
    if is_expired && united.iter().any(|it| it.stamp > topic.forgotten) {
        united.retain(|it| it.stamp > topic.forgotten);
    }
    // Raise `keep` to the number of messages in the longer copy, because a topic rule with a higher
    // `keep` may not have reached this node yet.
    length.keep = length.keep.max(before.len()).max(other.entries.len());
    let hidden = parts.iter().rev().nth(1).map_or(0, |it| it.entries.len());
    length.hidden = length
        .hidden
        .max(topic.hidden())
        .max(hidden.min(MAX_HIDDEN));
    topic.set_entries(united, length);

    let last = topic.entries().back().map(Entry::id);
    let touched = since(other.silent_ms, now);
    let previous_last = before.last().map(|(_, id)| *id);
    let is_replaced = last != previous_last || (last.is_none() && is_later);
    let other_knows_topic = !other.entries.is_empty() || other.forgotten != Stamp::ZERO;
    if is_replaced && other_knows_topic {
        topic.touch(touched);
    }
    // If the other copy has the same value with a clearly lower age, adopt that age, because a
    // value that expires too early is lost. Ages can differ, because each restarted node estimates
    // how long it was down.
    let is_same = last == other.entries.last().map(|it| (it.origin, it.number));
    if topic.messages() > 0 && is_same && touched > topic.touched() + AGE_ERROR {
        topic.correct_age(touched);
        return true;
    }
    is_replaced || !topic.entries().iter().map(Entry::rank).eq(before)
}

/// A resent message that was a topic's current value in one of the copies before a merge.
struct Shown {
    stamp: Stamp,
    /// The two ids of a message that its publisher has sent twice: that of the resend, and that of
    /// the original.
    ids: [Id; 2],
}

fn shown_resends(own: &Topic, other: &TopicEntries, resends: &Resends) -> [Option<Shown>; 2] {
    let own = own.entries().back().map(|it| (it.id(), it.stamp));
    let other = (other.entries.last()).map(|it| ((it.origin, it.number), it.stamp));
    [own, other].map(|last| {
        let (id, stamp) = last?;
        let ids = [id, resends.get(&id)?.first.id];
        Some(Shown { stamp, ids })
    })
}

/// Checks whether a merge has replaced `resend`, the topic's former value, with a different message
/// that has a lower stamp. If so, returns the notice of that for the subscribers' nodes.
fn restored_notice(topic: &Topic, resend: Shown) -> Option<Restored> {
    let last = topic.entries().back()?;
    (last.stamp < resend.stamp && !resend.ids.contains(&last.id())).then(|| Restored {
        name: topic.name.to_vec(),
        resend: resend.stamp,
        current: last.stamp,
    })
}

/// Gives each resent message the id and the stamp of its original, so that it no longer hides
/// values that were written between the two.
///
/// If neither copy still has the value that a resend has overwritten, the resend is instead stamped
/// just above that value. With a lower stamp, the topic could go back to an even older value.
fn lower_resends(entries: &mut [Entry], resends: &Resends) {
    let is_resend = |it: &Entry| resends.contains_key(&it.id());
    if !entries.iter().any(is_resend) {
        return;
    }

    let stamps: BTreeSet<_> = entries.iter().map(|it| it.stamp).collect();
    for entry in entries {
        match resends.get(&entry.id()) {
            Some(Resend { displaced, first })
                if *displaced > first.stamp && !stamps.contains(displaced) =>
            {
                entry.stamp = entry.stamp.min(displaced.saturating_add(1));
            }
            Some(Resend { first, .. }) => {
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
        fingerprint: Appended::default(),
    }
}
