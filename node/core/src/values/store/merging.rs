//! Merges two copies of a partition: it unites their entries and their finished ids, and drops the
//! finished entries. Of the others, each topic keeps those with the latest stamps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_partition::Partition;

use super::gaps::Gaps;
use super::keys::{Attempt, Keys, skip_resends};
use super::{Values, clock, keep_of};
use crate::copies::{Id, Ids, STAND_IN};
use crate::mesh::Time;
use crate::values::clock::nanos;
use crate::values::topic::{self, Entry, Topic};
use crate::wire::values::{Contents, FinishedIds, Key, TopicEntries};

/// Ages are too low by their time in transit, so a smaller difference corrects nothing.
const AGE_ERROR: Time = Time::from_secs(5);

/// The ids that decide which entries of two copies stay.
struct Merge<'a> {
    /// What this copy has seen, and what the other one has finished.
    seen: &'a mut Ids,
    finished: &'a Ids,
    /// Later attempts of acked messages.
    duplicates: &'a BTreeSet<Id>,
    /// The stamp of each of them, and that of the message before it.
    follows: &'a BTreeMap<u64, u64>,
    /// The stamps of the last two messages of each topic. A later merge may find that the winner is
    /// a duplicate, and must then know what it has beaten.
    last_two: Vec<(u64, u64)>,
    /// The duplicates whose copy has finished their first attempt, with its key.
    refusers: &'a BTreeMap<Id, (u128, Attempt)>,
    /// The keys whose first attempt continues under a new id.
    renamed: Vec<(u128, Attempt)>,
    keys: &'a mut Keys,
    gaps: Gaps<'a>,
    partition: u16,
    now: Time,
}

/// What the keys of another copy reveal. See the same fields of [`Merge`].
#[derive(Default)]
struct Revealed {
    duplicates: BTreeSet<Id>,
    follows: BTreeMap<u64, u64>,
    refusers: BTreeMap<Id, (u128, Attempt)>,
    is_new: bool,
}

fn age_ms(since: Time, now: Time) -> u64 {
    clock(now).saturating_sub(since).as_millis() as u64
}

fn since(age_ms: u64, now: Time) -> Time {
    clock(now).saturating_sub(Time::from_millis(age_ms))
}

impl Values {
    /// The copy of a partition, for another node.
    pub(crate) fn export(&self, partition: u16, now: Time) -> Contents {
        let Some(copy) = self.copies.get(&partition) else {
            return Contents::default();
        };
        let topics = copy.topics.values().map(|topic| TopicEntries {
            name: topic.name.to_vec(),
            silent_ms: age_ms(topic.touched, now),
            forgotten: topic.forgotten,
            entries: topic.entries().iter().cloned().map(Into::into).collect(),
        });
        let keys = self.keys.of(partition).map(|(key, it)| Key {
            key,
            origin: it.id.0,
            number: it.id.1,
            stamp: it.stamp,
            age_ms: age_ms(it.at, now),
            follows: it.follows,
        });
        let mut keys: Vec<Key> = keys.collect();
        keys.sort_unstable_by_key(|it| (it.stamp, it.key));
        Contents {
            topics: topics.collect(),
            finished: self.finished_of(partition, now),
            keys,
            forgotten: copy.forgotten,
            converted: 0,
        }
    }

    /// The finished ids of a partition, for another node.
    pub(crate) fn finished_of(&self, partition: u16, now: Time) -> Vec<FinishedIds> {
        let Some(copy) = self.copies.get(&partition) else {
            return Vec::new();
        };
        let mut finished = copy.seen.clone();
        let entries = copy.topics.values().flat_map(Topic::entries);
        let mut live: Vec<Id> = entries.map(Entry::id).collect();
        // In this order, only the last ranges move.
        live.sort_unstable();
        live.into_iter().for_each(|id| finished.remove(id));
        let finished = finished.iter().map(|(origin, numbers, at)| FinishedIds {
            origin,
            first: *numbers.start(),
            last: *numbers.end(),
            age_ms: age_ms(at, now),
        });
        finished.collect()
    }

    /// The values of a partition that resends may have overwritten, for another node.
    pub(crate) fn overwritten_in(&self, partition: u16) -> Vec<TopicEntries> {
        self.keys.overwritten.export(partition)
    }

    /// Takes those of another node, whose copy follows.
    pub(crate) fn merge_overwritten(&mut self, partition: u16, topics: &[TopicEntries]) {
        self.keys.overwritten.set_recording(true);
        for topic in topics.iter().filter(|it| is_sound(it, partition)) {
            let name = topic.name.clone().into();
            for entry in &topic.entries {
                self.keys.overwritten.note(partition, &name, &entry.into());
            }
        }
    }

    /// Merges another copy of a partition into this node's. Returns whether it had anything new.
    pub(crate) fn merge(&mut self, partition: u16, other: Contents, now: Time) -> bool {
        let is_new = self.merge_copy(partition, other, now);
        if is_new {
            self.index.note_ids(partition);
        }
        self.accept_size();
        is_new
    }

    /// The same, but the result may exceed the limits.
    pub(super) fn merge_copy(&mut self, partition: u16, mut other: Contents, now: Time) -> bool {
        other.topics.retain(|it| is_sound(it, partition));
        let finished = finished_of(&mut other.finished, now);
        let revealed = self.merge_keys(partition, &other.keys, &finished, now);
        let (duplicates, mut is_new) = (revealed.duplicates, revealed.is_new);
        let copy = self.copies.get_or_default(partition);
        copy.forgotten = copy.forgotten.max(other.forgotten).max(other.converted);
        let mut merge = Merge {
            seen: &mut copy.seen,
            finished: &finished,
            duplicates: &duplicates,
            follows: &revealed.follows,
            refusers: &revealed.refusers,
            renamed: Vec::new(),
            last_two: Vec::new(),
            keys: &mut self.keys,
            gaps: Gaps::new(partition, copy.forgotten, &revealed.follows),
            partition,
            now,
        };
        // Their ids can also finish entries of topics that they do not have.
        let is_hit = |it: &&Topic| it.entries().iter().any(|it| merge.drops_ours(it));
        let hit = copy.topics.values().filter(is_hit);
        let hit: Vec<TopicEntries> = hit.map(|it| without_entries(&it.name)).collect();
        let mut arrived = Vec::new();
        for theirs in other.topics.iter().chain(&hit) {
            let keep = keep_of(&mut self.rules, &theirs.name);
            if let Some(last) = theirs.entries.last() {
                // After a restart, this is all that a node knows about the clock of its mesh.
                let age = nanos(Time::from_millis(theirs.silent_ms));
                self.stamps.estimate(last.stamp.saturating_add(age), now);
            }
            self.index.change(&mut copy.topics, &theirs.name, |topic| {
                is_new |= merge.topic(topic, theirs, keep);
                copy.latest = copy.latest.max(topic.stamp());
                // Entries that lose are finished. Only a forgotten topic finishes nothing.
                if !topic.entries().is_empty() {
                    arrived.extend(theirs.entries.iter().map(|it| (it.origin, it.number)));
                }
            });
        }
        let (last_two, renamed) = (merge.last_two, merge.renamed);
        for (key, attempt) in renamed {
            self.keys.note(partition, key, attempt);
        }
        self.keys.interleave(partition, &last_two);
        let arrived = arrived.into_iter().chain(duplicates);
        let arrived = arrived.map(|(origin, number)| (origin, number..=number, clock(now)));
        let mut ids: Vec<_> = finished.iter().collect();
        ids.extend(arrived);
        ids.sort_unstable_by_key(|(origin, numbers, _)| (*origin, *numbers.start()));
        for (origin, numbers, at) in ids {
            is_new |= copy.seen.insert(origin, numbers, at);
        }
        copy.latest = copy.latest.max(copy.forgotten);
        self.stamps.observe(copy.latest, now);
        copy.merged_at = now;
        if self.rules.notifies_any() {
            copy.search_at(clock(now));
        }
        self.count_ids(partition, now);
        is_new
    }

    /// Merges the keys of a copy that has finished these ids.
    fn merge_keys(&mut self, partition: u16, keys: &[Key], finished: &Ids, now: Time) -> Revealed {
        let mut revealed = Revealed::default();
        let seen = &self.copies.get_or_default(partition).seen;
        for it in keys {
            let attempt = Attempt {
                stamp: it.stamp,
                id: (it.origin, it.number),
                follows: it.follows,
                at: since(it.age_ms, now),
            };
            let noted = self.keys.note(partition, it.key, attempt);
            revealed.is_new |= noted.is_new;
            let Some((later, first)) = noted.duplicate.zip(self.keys.get(partition, it.key)) else {
                continue;
            };
            revealed.duplicates.insert(later.id);
            // With equal stamps, it is the first attempt under its former id.
            if later.stamp != first.stamp {
                revealed.follows.insert(later.stamp, later.follows);
            }
            let holder = if later.id == attempt.id {
                finished
            } else {
                seen
            };
            if holder.contains(first.id) {
                revealed.refusers.insert(later.id, (it.key, *first));
            }
        }
        self.keys.unlink(partition, &revealed.follows);
        revealed
    }

    /// The highest stamp of a partition.
    pub(crate) fn latest_stamp(&self, partition: u16) -> u64 {
        self.copies.get(&partition).map_or(0, |it| it.latest)
    }
}

impl Merge<'_> {
    fn drops_ours(&self, entry: &Entry) -> bool {
        self.finished.contains(entry.id()) || self.is_duplicate(entry)
    }

    fn is_duplicate(&self, entry: &Entry) -> bool {
        self.duplicates.contains(&entry.id())
    }

    /// An owner that has stored one attempt finishes all that arrive later. If the first one is
    /// among them, both would be dropped. So it continues under a new id.
    fn first_attempt_of(&mut self, duplicate: &Entry) -> Option<Entry> {
        let (key, first) = *self.refusers.get(&duplicate.id())?;
        let entry = Entry::stand_in(first.stamp, duplicate.message.clone(), false);
        self.renamed.push((
            key,
            Attempt {
                id: entry.id(),
                ..first
            },
        ));
        Some(entry)
    }

    /// Whether both entries are duplicates, and what they have overwritten can take their place.
    fn can_undo(&self, name: &[u8], both: [&Entry; 2]) -> bool {
        let stamp = self
            .overwritten_by(both[0])
            .max(self.overwritten_by(both[1]));
        both.iter().all(|it| self.is_duplicate(it))
            && self
                .keys
                .overwritten
                .get(self.partition, name, stamp)
                .is_some()
    }

    /// The message with this stamp, which a duplicate has overwritten. If it is gone, the duplicate
    /// takes its place, because the topic must not go back to an even older one.
    fn restored(&self, name: &[u8], stamp: u64, duplicate: &Entry) -> Entry {
        let (stamp, message) = match self.keys.overwritten.get(self.partition, name, stamp) {
            Some(message) => (stamp, message),
            None => (stamp + 1, &duplicate.message),
        };
        // Its id must differ from that for another duplicate in the same place.
        Entry {
            stamp,
            ..Entry::stand_in(stamp ^ duplicate.stamp, message.clone(), false)
        }
    }

    /// Notes what the latest entry has beaten: the others, and what the duplicates had overwritten.
    fn note_beaten(&mut self, name: &Bytes, united: &[Entry], overwritten: &[u64]) {
        let stamps = || {
            united
                .iter()
                .map(|it| &it.stamp)
                .chain(overwritten)
                .copied()
        };
        let latest = stamps().max();
        let beaten = stamps().filter(|it| Some(*it) < latest).max();
        self.last_two.extend(latest.zip(beaten));
        if let Some(entry) = united.iter().find(|it| Some(it.stamp) == beaten) {
            self.keys.overwritten.note(self.partition, name, entry);
        }
    }

    /// What stays of two entries if each has finished the other. The first owner's order counts:
    /// the later stamps are those of a resend, and must not beat messages that came in between.
    fn survivor(&self, one: &Entry, other: &Entry) -> Entry {
        let number = |it: &Entry| (one.origin == other.origin).then_some(it.number);
        let rank = |it: &Entry| (!self.is_duplicate(it), number(it));
        let first = std::cmp::max_by_key(one, other, |it| (rank(it), Reverse(it.rank())));
        // Subscribers must not go back to a message that its own publisher has replaced.
        let successors = |it: &Entry| {
            let all = self.seen.highest().chain(self.finished.highest());
            let own = all.filter(|id| id.0 == it.origin);
            own.fold(0, |most, id| id.1.saturating_sub(it.number).max(most))
        };
        let is_newer = |it: &&Entry| rank(it) == rank(first) && successors(it) < successors(first);
        match [one, other].into_iter().find(is_newer) {
            // Its id must differ from that of a stand-in with the other message.
            Some(newer) => Entry {
                stamp: first.stamp,
                ..Entry::stand_in(first.stamp ^ newer.stamp, newer.message.clone(), false)
            },
            None => Entry::stand_in(first.stamp, first.message.clone(), false),
        }
    }

    /// The stamp of the message that a duplicate has overwritten, apart from other duplicates.
    fn overwritten_by(&self, duplicate: &Entry) -> u64 {
        let stamp = skip_resends(duplicate.stamp, self.follows);
        if stamp < duplicate.stamp { stamp } else { 0 }
    }

    /// The entries of a topic that stay, before it is cut to its length.
    fn unite(&mut self, name: &Bytes, ours: &[Entry], theirs: &[Entry]) -> Vec<Entry> {
        let both = ours.iter().chain(theirs);
        let firsts = Vec::from_iter(both.filter_map(|it| self.first_attempt_of(it)));
        let mut here: Vec<Id> = ours.iter().map(Entry::id).collect();
        here.sort_unstable();
        let drops_theirs = |it: &Entry| {
            let is_finished = self.seen.contains(it.id()) && here.binary_search(&it.id()).is_err();
            is_finished || self.drops_ours(it)
        };
        let mut united: Vec<Entry> = ours.to_vec();
        united.retain(|it| !self.drops_ours(it));
        united.extend(theirs.iter().filter(|it| !drops_theirs(it)).cloned());
        united.extend(firsts);
        order_by_origin(&mut united);
        // Two owners can order the same messages differently, so that each has finished the last
        // one of the other. Unless a later message stays, one of them must, with a new id.
        if let Some((one, other)) = ours.last().zip(theirs.last())
            && self.drops_ours(one)
            && drops_theirs(other)
            && !self.can_undo(name, [one, other])
            && united
                .iter()
                .all(|it| it.stamp < one.stamp.min(other.stamp))
        {
            united.push(self.survivor(one, other));
        }
        // A duplicate may have overwritten a later message than all that stay.
        let lasts = ours.last().into_iter().chain(theirs.last());
        let mut overwritten = Vec::new();
        for last in lasts.filter(|it| self.is_duplicate(it)) {
            let stamp = self.overwritten_by(last);
            overwritten.extend((stamp > 0).then_some(stamp));
            if united.iter().all(|it| it.stamp < stamp) && stamp > 0 {
                united.push(self.restored(name, stamp, last));
            }
        }
        self.note_beaten(name, &united, &overwritten);
        united
    }

    /// Merges the entries of a topic. Returns whether this has changed it.
    fn topic(&mut self, topic: &mut Topic, other: &TopicEntries, keep: usize) -> bool {
        let ours: Vec<Entry> = topic.entries().iter().cloned().collect();
        let theirs: Vec<Entry> = other.entries.iter().map(Entry::from).collect();
        let united = self.unite(&topic.name, &ours, &theirs);
        // Another member's rule may keep more, and not have arrived yet.
        let keep = keep.max(ours.len()).max(theirs.len());
        topic.set(united, keep);
        let is_later = other.forgotten > topic.forgotten;
        topic.forgotten = topic.forgotten.max(other.forgotten);
        if (topic.entries().back()).is_some_and(|it| it.stamp < topic.forgotten) {
            topic.forget(self.seen);
        }
        if keep > 1 {
            self.gaps.close(self.keys, topic, [&ours, &theirs], keep);
        }
        let last = topic.entries().back().map(Entry::id);
        let is_replaced = last != ours.last().map(Entry::id) || last.is_none() && is_later;
        if is_replaced && !(theirs.is_empty() && other.forgotten == 0) {
            topic.touched = since(other.silent_ms, self.now);
        }
        // Each disk counts its own downtime. In doubt, less time has passed.
        let touched = since(other.silent_ms, self.now);
        let is_same = topic.messages() > 0 && last == theirs.last().map(Entry::id);
        if is_same && touched > topic.touched + AGE_ERROR {
            topic.correct_age(touched);
            return true;
        }
        let ranks = topic.entries().iter().map(Entry::rank);
        is_replaced || !ranks.eq(ours.iter().map(Entry::rank))
    }
}

/// Keeps the messages of each origin in their order. One owner can have raised a stamp above that
/// of the next message, which went to another owner.
fn order_by_origin(entries: &mut Vec<Entry>) {
    entries.sort_by_key(|it| (it.id(), it.stamp));
    entries.dedup_by_key(|it| it.id());
    let mut last = (STAND_IN, 0_u64);
    for entry in entries.iter_mut().filter(|it| it.origin != STAND_IN) {
        if entry.origin == last.0 {
            entry.stamp = entry.stamp.max(last.1.saturating_add(1));
        }
        last = (entry.origin, entry.stamp);
    }
}

/// Whether a topic from another node belongs to this partition, and its messages belong to it.
fn is_sound(topic: &TopicEntries, partition: u16) -> bool {
    let mut names = topic.entries.iter().map(|it| topic::name_in(&it.message));
    Partition::of_topic(&topic.name).get() == partition && names.all(|it| it == Some(&topic.name))
}

fn without_entries(name: &[u8]) -> TopicEntries {
    TopicEntries {
        name: name.to_vec(),
        silent_ms: 0,
        forgotten: 0,
        entries: Vec::new(),
    }
}

fn finished_of(ranges: &mut [FinishedIds], now: Time) -> Ids {
    ranges.sort_unstable_by_key(|it| (it.origin, it.first));
    let mut ids = Ids::default();
    for it in ranges {
        ids.insert(it.origin, it.first..=it.last, since(it.age_ms, now));
    }
    ids
}
