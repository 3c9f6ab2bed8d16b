//! Finds the place of a cursor among the stored messages of a topic.

use super::{Store, has_expired, keep_in};
use crate::mesh::Time;
use crate::values::topic::Entry;
use crate::wire::PartitionId;
use crate::wire::values::{Cursor, Epoch, Fingerprint, Start, Version};

/// The stored messages of a topic that a follower has not read.
pub(in crate::values) struct Unread<I> {
    /// The place before the first unread message.
    pub(in crate::values) cursor: Cursor,
    /// Whether the follower may have missed messages. `messages` then has all stored ones.
    pub(in crate::values) is_gap: bool,
    /// The unread messages, oldest first, each with the place behind it.
    pub(in crate::values) messages: I,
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

    /// The messages of the topic `name` from `start` on.
    pub(in crate::values) fn unread<'a>(
        &'a mut self,
        partition: PartitionId,
        name: &[u8],
        start: Start,
        now: Time,
    ) -> Unread<impl Iterator<Item = (Cursor, &'a Entry)> + Clone + use<'a>> {
        let (epoch, rule) = (self.epoch(partition), self.rules.rule_of(name));
        let (keep, keep_for) = (keep_in(rule), rule.and_then(|it| it.keep_for));
        let copy = self.copies.get(&partition);
        let topic = copy.and_then(|it| it.topics.get(name));
        // A topic without messages may have had some, if the partition has forgotten any topic
        // since. So the cursor before a topic's first message changes whenever that happens.
        let first = Fingerprint(copy.map_or(0, |it| it.forgotten.get()));
        let cursor = move |seen| Cursor {
            epoch,
            seen: if seen == Fingerprint::EMPTY {
                first
            } else {
                seen
            },
        };
        let is_start = |seen| start == Start::End || start == Start::At(cursor(seen));
        let entries = topic
            .filter(|it| !has_expired(it, keep_for, now))
            .map(|it| it.entries());
        let (mut seen, mut count) = (topic.map_or(Fingerprint::EMPTY, |it| it.fingerprint), 0);
        for entry in entries.iter().flat_map(|it| it.iter().rev()).take(keep) {
            // An old copy can bring back messages from before an eviction, with a hole behind them.
            let is_cut_off =
                topic.is_some_and(|it| entry.stamp <= it.forgotten && it.forgotten < it.stamp());
            if is_start(seen) || is_cut_off {
                break;
            }
            (seen, count) = (seen.without(entry.id()), count + 1);
        }
        let unread = entries
            .into_iter()
            .flat_map(move |it| it.iter().skip(it.len() - count));
        Unread {
            cursor: cursor(seen),
            is_gap: start != Start::Oldest && !is_start(seen),
            messages: unread.scan(seen, move |seen, entry| {
                *seen = seen.with(entry.id(), 1);
                Some((cursor(*seen), entry))
            }),
        }
    }
}
