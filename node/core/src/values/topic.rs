//! The last values of one topic.

mod message;

use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_zmtp::frames::{self, Item, WIDEST, item_at};

pub(super) use self::message::StoredMessage;
use super::clock::nanos;
use crate::copies::STAND_IN;
use crate::invariants::invariant;
use crate::memory::{SmallDeque, TopicName};
use crate::mesh::{Instance, Time, mix};
use crate::names::{deletes, name_of};
use crate::wire::values::{Fingerprint, Id, StoredEntry, TopicEntries};
use crate::wire::{MessageSeq, Stamp};

/// The estimated memory overhead of each stored message, in addition to its length.
pub(super) const MESSAGE_BYTES: usize = 64;
/// The estimated memory of a topic, without its name and messages.
pub(super) const TOPIC_BYTES: usize = 256;

/// The most overwritten messages that a topic retains. A merge restores them if the messages that
/// overwrote them turn out to be a publisher's resends.
pub(super) const MAX_HIDDEN: usize = 16;

/// When another node's copy of a partition arrives in pieces, messages above this size are copied
/// out of the read buffer at once. Only the shorter ones are left to copy when all pieces are
/// merged, so the merge is quick.
const DETACHED_BYTES: usize = 512;

/// A stored message of a topic. It is either a value or a tombstone that deletes the topic's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The node that received the message from the publisher.
    pub(crate) origin: Instance,
    /// The message's sequence number in the origin's stream for the partition.
    pub(crate) number: MessageSeq,
    /// The time of the write by the [clock](super::clock) that the nodes share. It orders the
    /// entries of a topic.
    pub(crate) stamp: Stamp,
    pub(crate) message: StoredMessage,
}

/// A made-up id for a message that must be ordered by its stamp alone, not by its origin's sequence
/// numbers. The id's number is even, because version 0.2.0 gives odd numbers another meaning.
pub(super) fn stand_in(seed: u64) -> Id {
    (STAND_IN, MessageSeq::new(mix(seed) & !1))
}

impl Entry {
    pub(super) fn id(&self) -> Id {
        (self.origin, self.number)
    }

    /// The sort key of the entry within its topic. A higher key means a later entry.
    pub(super) fn rank(&self) -> (Stamp, Id) {
        (self.stamp, self.id())
    }

    /// Whether the entry deletes the value of its topic.
    pub(crate) fn is_deletion(&self) -> bool {
        is_deletion(&self.message)
    }

    fn cost(&self) -> usize {
        self.message.len() + MESSAGE_BYTES
    }
}

/// The bytes of memory that a received topic would take if this node stored it.
pub(super) fn cost_of(topic: &TopicEntries) -> usize {
    let entries = topic
        .entries
        .iter()
        .map(|it| it.message.len() + MESSAGE_BYTES);
    entries.sum::<usize>() + TOPIC_BYTES + topic.name.len()
}

/// Copies the long messages of a received topic out of the read buffer, so that they do not keep
/// that buffer alive. Call it before merging the topic, because a merge copies only short messages.
pub(super) fn detach(topic: &mut TopicEntries) {
    for entry in &mut topic.entries {
        if entry.message.len() > DETACHED_BYTES {
            entry.message = Bytes::copy_from_slice(&entry.message).into();
        }
    }
}

/// The last messages of one topic, as a node stores them.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    /// The messages that have not been overwritten, oldest first. Only the first can be a deletion.
    entries: SmallDeque<Entry>,
    has_deletion: bool,
    /// Overwritten messages, which readers do not get. A merge restores them if the messages that
    /// overwrote them turn out to be a publisher's resends.
    #[allow(clippy::box_collection, reason = "takes one word instead of three")]
    hidden: Option<Box<Vec<Entry>>>,
    /// The memory that `entries` takes. The overwritten messages in `hidden` do not count.
    bytes: usize,
    /// The stamp of the topic's last evicted or expired message, or 0. A message with a lower stamp
    /// can no longer become the topic's value.
    pub(super) forgotten: Stamp,
    /// Identifies all messages that the topic has ever had, including the removed ones.
    pub(super) fingerprint: Fingerprint,
    /// When the topic's last message arrived, or when its messages were evicted or expired. As
    /// nanoseconds, the time takes half the room.
    touched: u64,
    /// The topic's sort key in the eviction order: a copy of `touched`. To save work, the key
    /// is not updated for every message.
    pub(super) listed: u64,
    /// Counts the changes after which all of the topic's rows on the disk must be rewritten.
    /// Appending new messages and dropping the oldest ones do not count.
    edits: u32,
}

/// The limits for a topic's messages: `keep` for those that readers get, and `hidden` for
/// overwritten ones that a merge may restore.
#[derive(Clone, Copy, Debug)]
pub(super) struct Length {
    pub(super) keep: usize,
    pub(super) hidden: usize,
}

/// A summary of a topic's state. Comparing it before and after a change tells what must be written
/// to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) entries: usize,
    /// The stamp of the topic's newest message, if it has any.
    pub(super) last: Option<Stamp>,
    pub(super) forgotten: Stamp,
    pub(super) fingerprint: Fingerprint,
    pub(super) edits: u32,
}

impl Topic {
    /// A topic without entries.
    pub(super) fn new(name: TopicName) -> Self {
        Self {
            name,
            entries: SmallDeque::default(),
            has_deletion: false,
            hidden: None,
            bytes: 0,
            forgotten: Stamp::ZERO,
            fingerprint: Fingerprint::EMPTY,
            touched: 0,
            listed: 0,
            edits: 0,
        }
    }

    /// When the topic's last message arrived, or when its messages were evicted or expired.
    pub(super) fn touched(&self) -> Time {
        Time::from_nanos(self.touched)
    }

    pub(super) fn touch(&mut self, at: Time) {
        self.touched = nanos(at);
    }

    pub(super) fn outline(&self) -> Outline {
        Outline {
            entries: self.hidden() + self.entries.len(),
            last: self.entries.back().map(|it| it.stamp),
            forgotten: self.forgotten,
            fingerprint: self.fingerprint,
            edits: self.edits,
        }
    }

    /// The topic's messages that have not been overwritten, oldest first. The first can be a
    /// deletion.
    pub(super) fn entries(&self) -> &SmallDeque<Entry> {
        &self.entries
    }

    /// All stored messages of the topic, oldest first, including the overwritten ones that it
    /// retains for a merge.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.hidden_entries().iter().chain(self.entries.iter())
    }

    /// The number of the topic's messages, not counting overwritten ones or a tombstone.
    pub(super) fn messages(&self) -> usize {
        let tombstones = if self.has_deletion { 1 } else { 0 };
        self.entries.len() - tombstones
    }

    /// The highest stamp that the topic has had.
    pub(super) fn stamp(&self) -> Stamp {
        let last = self.entries.back();
        last.map_or(Stamp::ZERO, |it| it.stamp).max(self.forgotten)
    }

    /// Whether the topic can be removed: it has no entry, and remembers no evicted or expired one.
    pub(super) fn is_void(&self) -> bool {
        self.entries.is_empty() && self.forgotten == Stamp::ZERO
    }

    /// The bytes of memory that the topic takes, not counting the overwritten messages that it
    /// retains.
    pub(super) fn cost(&self) -> usize {
        self.bytes + TOPIC_BYTES + self.name.len()
    }

    /// The bytes of memory that the topic would take with only its newest message.
    pub(super) fn cost_with_last_only(&self) -> usize {
        self.cost() - self.bytes + self.entries.back().map_or(0, Entry::cost)
    }

    /// The number of overwritten messages that the topic retains, so that a merge of copies can
    /// restore them.
    pub(super) fn hidden(&self) -> usize {
        self.hidden_entries().len()
    }

    fn hidden_entries(&self) -> &[Entry] {
        self.hidden.as_deref().map_or(&[], Vec::as_slice)
    }

    fn set_hidden(&mut self, entries: Vec<Entry>) {
        self.hidden = (!entries.is_empty()).then(|| Box::new(entries));
    }

    /// The bytes of memory taken by the overwritten messages that the topic retains.
    pub(super) fn hidden_cost(&self) -> usize {
        self.hidden_entries().iter().map(Entry::cost).sum()
    }

    /// The stamp of the newest message that one more write would push out of the topic, or 0 if
    /// there is none. A deletion pushes out all messages, and another write those beyond `keep`.
    pub(super) fn displaced(&self, is_deletion: bool, keep: usize) -> Stamp {
        let remaining = if is_deletion { 0 } else { keep - 1 };
        self.entries
            .iter()
            .nth_back(remaining)
            .map_or(Stamp::ZERO, |it| it.stamp)
    }

    /// Appends `entry`, whose stamp must be the topic's highest. It overwrites the oldest entries
    /// beyond `length.keep`, or all entries if it is a deletion.
    pub(super) fn push(&mut self, entry: Entry, is_deletion: bool, length: Length) {
        let remaining = if is_deletion { 0 } else { length.keep - 1 };
        self.keep_newest(remaining, length.hidden);
        self.has_deletion |= is_deletion;
        self.bytes += entry.cost();
        invariant("an appended entry has the highest stamp", || {
            self.entries.back().is_none_or(|it| it.stamp <= entry.stamp)
        });
        self.entries.push_back(entry);
    }

    /// Inserts `entries` among the topic's entries, sorted by stamp, and applies the limits in
    /// `length`. Entries that the topic already has are ignored. Returns whether readers now get
    /// one of the new entries.
    pub(super) fn insert(
        &mut self,
        entries: impl Iterator<Item = Entry>,
        mut length: Length,
    ) -> bool {
        let known: BTreeSet<_> = self.all().map(Entry::id).collect();
        let new = entries.filter(|it| !known.contains(&it.id()));
        length.hidden = length.hidden.max(self.hidden());
        self.set_entries(self.all().cloned().chain(new).collect(), length);
        self.entries.iter().any(|it| !known.contains(&it.id()))
    }

    /// Replaces the topic's entries with the newest of `entries`, up to the limits in `length`. All
    /// entries before a deletion count as overwritten.
    pub(super) fn set_entries(&mut self, mut entries: Vec<Entry>, mut length: Length) {
        // Sort the entries, which can also lower their stamps. If it does, retain overwritten
        // entries too, so that the next copy for the replica includes the corrected entry. The
        // replica may still have it with the higher stamp.
        if sort_entries(&mut entries) {
            length.hidden = MAX_HIDDEN;
        }
        if entries.last().is_some_and(|it| it.stamp < self.forgotten) {
            entries.clear();
        }

        let first = entries
            .iter()
            .rposition(Entry::is_deletion)
            .unwrap_or(0)
            .max(entries.len().saturating_sub(length.keep));
        let hidden = first.min(length.hidden);
        entries.drain(..first - hidden);

        let ranks = entries.iter().map(Entry::rank);
        let is_same = hidden == self.hidden() && ranks.eq(self.all().map(Entry::rank));
        if !is_same && !self.is_continued_by(&entries) {
            self.edits = self.edits.wrapping_add(1);
        }
        self.set_hidden(entries.drain(..hidden).collect());
        self.has_deletion = entries.first().is_some_and(Entry::is_deletion);
        self.bytes = entries.iter().map(Entry::cost).sum();
        self.entries = entries.into_iter().collect();
    }

    /// Whether replacing the topic's entries with `entries` would append newer ones, and change
    /// nothing else except for dropping the oldest.
    fn is_continued_by(&self, entries: &[Entry]) -> bool {
        let last = self.entries.back().map(|it| it.stamp);
        let known = entries.partition_point(|it| Some(it.stamp) <= last);
        let ranks = entries[..known].iter().rev().map(Entry::rank);
        known < entries.len() && ranks.eq(self.all().rev().take(known).map(Entry::rank))
    }

    /// Sets the time of the topic's last write to `touched`, and marks the topic to be written to
    /// the disk again.
    pub(super) fn correct_age(&mut self, touched: Time) {
        self.touched = nanos(touched);
        self.edits = self.edits.wrapping_add(1);
    }

    /// Shortens the topic to its newest `keep` entries. Up to `hidden` of the older entries are
    /// retained, invisible to readers, so that a merge can restore them.
    pub(super) fn keep_newest(&mut self, keep: usize, hidden: usize) {
        let mut older = self.hidden.take().map_or_else(Vec::new, |it| *it);
        while self.entries.len() > keep
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.cost();
            self.has_deletion = false;
            if hidden > 0 {
                older.push(oldest);
            }
        }
        if older.len() > hidden {
            older = older.split_off(older.len() - hidden);
        }
        self.set_hidden(older);
    }

    /// Like [`Topic::forget`], but removes only the oldest entries, until that has freed `bytes`.
    pub(super) fn forget_oldest(&mut self, bytes: usize) {
        let mut freed = 0;
        let mut remaining = self.entries.len();
        for entry in self.entries.iter() {
            if freed >= bytes {
                break;
            }
            freed += entry.cost();
            remaining -= 1;
            self.forgotten = self.forgotten.max(entry.stamp);
        }
        self.keep_newest(remaining, 0);
    }

    /// Removes all entries, but remembers their highest stamp. So a merge with another copy can
    /// bring the removed value back, but cannot make an older value current.
    pub(super) fn forget(&mut self) {
        self.forgotten = self.stamp();
        self.keep_newest(0, 0);
        invariant(
            "a topic without entries counts no bytes and no deletion",
            || self.bytes == 0 && !self.has_deletion,
        );
    }
}

/// Sorts entries by stamp and id. Of two entries with one id, the one with the lower stamp stays.
/// Also lowers stamps so that each origin's entries are in the order of their sequence numbers,
/// because owners may have raised them unequally. Returns whether any stamp was lowered.
fn sort_entries(entries: &mut Vec<Entry>) -> bool {
    // Sort by descending id, so that each origin's later entries come first. Among entries with
    // one id, the lowest stamp comes first.
    entries.sort_by(|a, b| {
        b.id()
            .cmp(&a.id())
            .then(a.stamp.cmp(&b.stamp))
            .then_with(|| a.message[..].cmp(&b.message[..]))
    });
    let mut pairs = entries.windows(2);
    let mut is_lowered = pairs.any(|it| it[0].id() == it[1].id() && it[0].stamp < it[1].stamp);
    entries.dedup_by_key(|it| it.id());

    let mut later_origin = STAND_IN;
    let mut later_stamp = Stamp::ZERO;
    for entry in entries.iter_mut().filter(|it| it.origin != STAND_IN) {
        if entry.origin == later_origin && entry.stamp >= later_stamp {
            entry.stamp = later_stamp.saturating_sub(1);
            is_lowered = true;
        }
        later_origin = entry.origin;
        later_stamp = entry.stamp;
    }

    entries.sort_by_key(Entry::rank);
    // Also drop entries with equal stamps and bytes, because version 0.2.0 can have stored one
    // message under two ids.
    entries.dedup_by(|one, other| one.stamp == other.stamp && one.message == other.message);
    is_lowered
}

/// Whether a message deletes the value of its topic.
pub(super) fn is_deletion(message: &[u8]) -> bool {
    matches!(item_at(message, 0, WIDEST), Ok(Item::Message(span)) if deletes(&span, message))
}

/// Builds a message that deletes the value of the topic of `message`. It has a single frame if
/// `message` has a single frame, and else two.
pub(super) fn deletion_of(message: &[u8]) -> Bytes {
    let name = name_in(message).unwrap_or_default();
    match item_at(message, 0, WIDEST) {
        Ok(Item::Message(span)) if span.frames == 1 => frames::message(&[[name, b" "].concat()]),
        _ => frames::message(&[name, b""]),
    }
    .into()
}

/// The topic name of an encoded message, or `None` if the bytes are not exactly one whole message.
pub(super) fn name_in(message: &[u8]) -> Option<&[u8]> {
    match item_at(message, 0, WIDEST) {
        Ok(Item::Message(span)) if span.end as usize == message.len() => {
            Some(name_of(&span, message))
        }
        _ => None,
    }
}

/// Whether a subscription to a prefix matches a message.
pub(super) fn matches(message: &[u8], prefix: &[u8]) -> bool {
    match item_at(message, 0, WIDEST) {
        Ok(Item::Message(span)) => span.topic(message).starts_with(prefix),
        _ => false,
    }
}

impl From<&Entry> for StoredEntry {
    fn from(entry: &Entry) -> Self {
        Self {
            origin: entry.origin,
            number: entry.number,
            stamp: entry.stamp,
            message: entry.message.to_bytes().into(),
        }
    }
}

impl From<&StoredEntry> for Entry {
    /// Converts a received entry. A short message is copied, so that it does not keep the read
    /// buffer alive. A long message was already copied by [`detach`].
    fn from(entry: &StoredEntry) -> Self {
        Self {
            origin: entry.origin,
            number: entry.number,
            stamp: entry.stamp,
            message: StoredMessage::of_detached(&entry.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_zmtp::frames::message;

    /// A test case: the frames of a message, its expected topic name, and whether the message is a
    /// deletion.
    type Case = (&'static [&'static [u8]], &'static [u8], bool);

    #[test]
    fn a_topic_with_one_message_stays_small() {
        assert!(size_of::<Topic>() <= 136);
    }

    #[test]
    fn a_value_belongs_to_the_first_frame_or_to_the_part_before_the_first_space() {
        let cases: [Case; 8] = [
            (&[b"price 12"], b"price", false),
            (&[b"price"], b"price", true),
            (&[b"price "], b"price", true),
            (&[b"price  "], b"price", false),
            (&[b"a b", b"1"], b"a b", false),
            (&[b"a b", b""], b"a b", true),
            (&[b"a", b"", b"1"], b"a", false),
            (&[b"a", b"", b""], b"a", true),
        ];
        for (frames, name, is_deletion) in cases {
            let message = Bytes::from(message(frames));
            let Ok(Item::Message(span)) = item_at(&message, 0, WIDEST) else {
                panic!("a whole message")
            };
            assert_eq!(name_of(&span, &message), name);
            assert_eq!(deletes(&span, &message), is_deletion, "{frames:?}");
        }
    }
}
