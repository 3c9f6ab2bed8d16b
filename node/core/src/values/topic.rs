//! The kept messages of one topic.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use crate::copies::{Id, Ids, STAND_IN};
use crate::mesh::{Instance, Time, mix};
use crate::names::{deletes, name_of};
use crate::wire::values::StoredEntry;

/// Estimated memory of a kept message and of a topic, without their bytes.
pub(super) const MESSAGE_BYTES: usize = 64;
pub(super) const TOPIC_BYTES: usize = 256;

/// A message of a topic, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The node that received it from the publisher.
    pub(crate) origin: Instance,
    /// Its sequence number in the origin's stream for the partition.
    pub(crate) number: u64,
    /// Orders the entries of a topic: a reading of the [clock](super::clock) of the mesh.
    pub(crate) stamp: u64,
    pub(crate) message: Bytes,
}

impl Entry {
    /// An entry whose id all nodes derive from its stamp. An odd number marks one that ends all
    /// older messages.
    pub(super) fn stand_in(stamp: u64, message: Bytes, ends_older: bool) -> Self {
        Self {
            origin: STAND_IN,
            number: mix(stamp) >> 2 << 1 | u64::from(ends_older),
            stamp,
            message,
        }
    }

    pub(super) fn id(&self) -> Id {
        (self.origin, self.number)
    }

    /// Of two entries, the one with the higher rank is the later one.
    pub(super) fn rank(&self) -> (u64, Id) {
        (self.stamp, self.id())
    }

    /// Whether it deletes the value.
    pub(crate) fn is_deletion(&self) -> bool {
        is_deletion(&self.message)
    }

    fn ends_older(&self) -> bool {
        self.is_deletion() || self.origin == STAND_IN && self.number % 2 == 1
    }

    fn cost(&self) -> usize {
        self.message.len() + MESSAGE_BYTES
    }
}

/// The memory that a topic of another copy would take.
pub(super) fn cost_of(topic: &crate::wire::values::TopicEntries) -> usize {
    let entries = topic
        .entries
        .iter()
        .map(|it| it.message.len() + MESSAGE_BYTES);
    entries.sum::<usize>() + TOPIC_BYTES + topic.name.len()
}

/// The last entries of a topic.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: Bytes,
    /// Sorted by rank. Only the first one can be a deletion.
    entries: VecDeque<Entry>,
    has_deletion: bool,
    /// The memory of the entries.
    bytes: usize,
    /// The stamp of the last entry that was forgotten, or 0. No earlier one can be the last again.
    pub(super) forgotten: u64,
    /// When the last entry arrived, or was forgotten.
    pub(super) touched: Time,
    /// An earlier value of `touched`, by which it is found when memory is needed.
    pub(super) listed: Time,
    /// Counts the changes of the entries, except additions at the end and removals at the start.
    edits: u32,
}

/// Enough of a topic to see whether it has changed, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) entries: usize,
    /// The stamp of the last entry.
    pub(super) last: Option<u64>,
    pub(super) forgotten: u64,
    pub(super) edits: u32,
}

impl Topic {
    /// A topic without entries.
    pub(super) fn new(name: Bytes) -> Self {
        Self {
            name,
            // Most topics never have more.
            entries: VecDeque::with_capacity(1),
            has_deletion: false,
            bytes: 0,
            forgotten: 0,
            touched: Time::ZERO,
            listed: Time::ZERO,
            edits: 0,
        }
    }

    pub(super) fn outline(&self) -> Outline {
        Outline {
            entries: self.entries.len(),
            last: self.entries.back().map(|it| it.stamp),
            forgotten: self.forgotten,
            edits: self.edits,
        }
    }

    /// Its entries, oldest first.
    pub(super) fn entries(&self) -> &VecDeque<Entry> {
        &self.entries
    }

    /// The number of its messages.
    pub(super) fn messages(&self) -> usize {
        self.entries.len() - usize::from(self.has_deletion)
    }

    /// The highest stamp that it has had.
    pub(super) fn stamp(&self) -> u64 {
        let last = self.entries.back();
        last.map_or(0, |it| it.stamp).max(self.forgotten)
    }

    /// Whether nothing is known about it.
    pub(super) fn is_void(&self) -> bool {
        self.entries.is_empty() && self.forgotten == 0
    }

    /// Memory that it takes.
    pub(super) fn cost(&self) -> usize {
        self.bytes + TOPIC_BYTES + self.name.len()
    }

    /// Adds an entry, and keeps at most `keep`. Returns whether it is the last one.
    pub(super) fn add(&mut self, entry: Entry, is_deletion: bool, keep: usize) -> bool {
        if entry.stamp <= self.stamp() {
            let id = entry.id();
            if entry.stamp >= self.forgotten || !self.entries.is_empty() {
                let entries = self.entries.iter().cloned().chain([entry]);
                self.set(entries.collect(), keep);
            }
            return self.entries.back().is_some_and(|it| it.id() == id);
        }
        self.trim(if is_deletion { 0 } else { keep - 1 });
        self.has_deletion |= is_deletion;
        self.bytes += entry.cost();
        self.entries.push_back(entry);
        true
    }

    /// Replaces the entries with the last `keep` of these. Of two with one id, the earlier counts.
    pub(super) fn set(&mut self, mut entries: Vec<Entry>, keep: usize) {
        entries.sort_by_key(|it| (it.id(), it.stamp));
        entries.dedup_by_key(|it| it.id());
        entries.sort_by_key(Entry::rank);
        let first = entries.iter().rposition(Entry::ends_older).unwrap_or(0);
        entries.drain(..first.max(entries.len().saturating_sub(keep)));
        self.has_deletion = entries.first().is_some_and(Entry::is_deletion);
        self.bytes = entries.iter().map(Entry::cost).sum();
        let is_same = entries
            .iter()
            .map(Entry::rank)
            .eq(self.entries.iter().map(Entry::rank));
        self.edits = self.edits.wrapping_add(u32::from(!is_same));
        self.entries = entries.into();
    }

    /// The last entry has arrived later than this copy has assumed. The disk must learn that, too.
    pub(super) fn correct_age(&mut self, touched: Time) {
        (self.touched, self.edits) = (touched, self.edits.wrapping_add(1));
    }

    /// Removes all but the last `keep` entries.
    pub(super) fn trim(&mut self, keep: usize) {
        while self.entries.len() > keep
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.cost();
            self.has_deletion = false;
        }
    }

    /// Removes all entries without finishing them, so that another copy can bring them back.
    pub(super) fn forget(&mut self, seen: &mut Ids) {
        self.forgotten = self.stamp();
        self.entries.iter().for_each(|it| seen.remove(it.id()));
        self.set(Vec::new(), 0);
    }
}

/// The same for a message on its own.
pub(super) fn is_deletion(message: &[u8]) -> bool {
    matches!(item_at(message, 0, WIDEST), Ok(Item::Message(span)) if deletes(&span, message))
}

/// The name of a topic, if these bytes are exactly one message of it.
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

impl From<Entry> for StoredEntry {
    fn from(entry: Entry) -> Self {
        Self {
            origin: entry.origin,
            number: entry.number,
            stamp: entry.stamp,
            message: entry.message.into(),
        }
    }
}

impl From<&StoredEntry> for Entry {
    /// Copies the message, so that it does not keep the link's buffer alive.
    fn from(entry: &StoredEntry) -> Self {
        Self {
            origin: entry.origin,
            number: entry.number,
            stamp: entry.stamp,
            message: entry.message.to_vec().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_zmtp::frames::message;

    /// Frames, the name that their value belongs to, and whether they delete it.
    type Case = (&'static [&'static [u8]], &'static [u8], bool);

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
