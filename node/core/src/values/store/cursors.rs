//! Finds the place of a cursor among the stored messages of a topic.

use super::readable::Readable;
use super::{Store, keep_in};
use crate::mesh::Time;
use crate::values::topic::Entry;
use crate::wire::PartitionId;
use crate::wire::values::{Cursor, Epoch, Fingerprint, Start, Version};

/// The stored messages of a topic that a follower has not read.
pub(in crate::values) struct Unread<I> {
    /// Where the follower continues if it takes none of the messages.
    pub(in crate::values) cursor: Cursor,
    /// Whether the follower may have missed messages. There are no `messages` then.
    pub(in crate::values) is_gap: bool,
    /// The unread messages, oldest first, each with the place behind it.
    pub(in crate::values) messages: I,
}

/// The places between the messages of one topic.
#[derive(Clone, Copy)]
struct Places<'a> {
    readable: Readable<'a>,
    epoch: Epoch,
    /// The fingerprint after the newest message.
    newest: Fingerprint,
    /// A topic without messages may have had some, if the partition has forgotten any topic since.
    /// So the cursor before a topic's first message changes whenever that happens.
    first: Fingerprint,
}

/// A place in a topic's history.
#[derive(Clone, Copy)]
struct Place {
    /// The fingerprint of the messages before it.
    seen: Fingerprint,
    /// The number of messages after it.
    unread: usize,
}

impl Store {
    /// Notes that a partition has had all records of an owner's log up to `version`.
    pub(in crate::values) fn note_version(&mut self, partition: PartitionId, version: Version) {
        let copy = self.copies.get_or_default(partition);
        copy.ancestry.note(version.at(copy.latest));
    }

    /// The epoch of a partition's cursors.
    pub(in crate::values) fn epoch(&self, partition: PartitionId) -> Epoch {
        let copy = self.copies.get(&partition);
        copy.map_or(Epoch::default(), |it| it.ancestry.epoch)
    }

    /// Begins a new epoch in a partition, so that all its earlier cursors get a gap.
    pub(in crate::values) fn renew_epoch(
        &mut self,
        partition: PartitionId,
        follows_loss: bool,
        now: Time,
    ) {
        self.copies.get_or_default(partition).ancestry.epoch =
            Epoch::new(self.stamps.read(now), follows_loss);
        self.index.note_numbers(partition);
    }

    /// The messages of a topic that followers can read.
    pub(super) fn readable(&mut self, name: &[u8], now: Time) -> Readable<'_> {
        let rule = self.rules.rule_of(name);
        let keep = keep_in(rule);
        let keep_for = rule.and_then(|it| it.keep_for);
        Readable::of(self.topic(name), keep, keep_for, now)
    }

    /// The messages of the topic `name` from `start` on.
    pub(in crate::values) fn unread<'a>(
        &'a mut self,
        partition: PartitionId,
        name: &[u8],
        start: Start,
        now: Time,
    ) -> Unread<impl Iterator<Item = (Cursor, &'a Entry)> + Clone + use<'a>> {
        let copy = self.copies.get(&partition);
        let topic = copy.and_then(|it| it.topics.get(name));
        let places = Places {
            epoch: self.epoch(partition),
            newest: topic.map_or(Fingerprint::EMPTY, |it| it.fingerprint),
            first: Fingerprint(copy.map_or(0, |it| it.forgotten.get())),
            readable: self.readable(name, now),
        };

        let found = places.find(start);
        Unread {
            cursor: found.map_or_else(|gap| gap, |it| places.cursor(it.seen)),
            is_gap: found.is_err(),
            messages: (found.ok().into_iter()).flat_map(move |it| places.messages_after(it)),
        }
    }
}

impl<'a> Places<'a> {
    /// Finds the place at which a read begins. The error is a gap, with the cursor that follows it.
    fn find(self, start: Start) -> Result<Place, Cursor> {
        let oldest = || self.backwards().last().expect("the end is a place");
        let gap = self.cursor(self.newest).after_gap();
        let wanted = match start {
            // Report the gap first. A later gap would make the follower discard restored messages.
            Start::Oldest if self.readable.has_hole => return Err(gap),
            Start::Oldest => return Ok(oldest()),
            Start::End => self.cursor(self.newest),
            Start::At(cursor) => cursor,
        };

        for place in self.backwards() {
            let cursor = self.cursor(place.seen);
            if wanted == cursor {
                return Ok(place);
            } else if wanted == cursor.after_gap() {
                return Ok(oldest());
            }
        }
        Err(gap)
    }

    /// All places, from the end to the one before the oldest message.
    fn backwards(self) -> impl Iterator<Item = Place> {
        let mut entries = self.readable.entries();
        let end = Place {
            seen: self.newest,
            unread: 0,
        };
        std::iter::successors(Some(end), move |place| {
            Some(Place {
                seen: place.seen.without(entries.next_back()?.id()),
                unread: place.unread + 1,
            })
        })
    }

    fn messages_after(self, start: Place) -> impl Iterator<Item = (Cursor, &'a Entry)> + Clone {
        let entries = self.readable.last(start.unread);
        entries.scan(start.seen, move |seen, entry| {
            *seen = seen.with(entry.id(), 1);
            Some((self.cursor(*seen), entry))
        })
    }

    fn cursor(self, seen: Fingerprint) -> Cursor {
        Cursor {
            epoch: self.epoch,
            seen: match seen {
                Fingerprint::EMPTY => self.first,
                _ => seen,
            },
        }
    }
}
