//! Restores topics from a backup into the store. That replaces only older messages, and deletes no
//! topic.

use std::collections::BTreeSet;

use super::forgetting::has_keep;
use super::originals::{adopt_stored_ids, is_restored, restamp, unite};
use super::readable::hole_after;
use super::{Store, keep_of};
use crate::copies::STAND_IN;
use crate::disk::Outcomes;
use crate::mesh::Time;
use crate::values::timers::BACKUP_CLOCK_TOLERANCE;
use crate::values::topic::{self, Entry};
use crate::wire::values::{Contents, StoredEntry, TopicEntries};
use crate::wire::{PartitionId, Stamp};

impl Store {
    /// Restores a topic from a backup, and counts the result in `outcomes`. Messages that were
    /// deleted, evicted or expired after the backup are restored only with `again`, under new
    /// message ids. Returns whether the store has changed.
    pub(in crate::values) fn add_topic(
        &mut self,
        mut saved: TopicEntries,
        again: bool,
        outcomes: &mut Outcomes,
        now: Time,
    ) -> bool {
        saved.entries.retain(|it| !topic::is_deletion(&it.message));
        saved.fingerprint = Default::default();
        if saved.entries.is_empty() {
            outcomes.finished += 1;
            return false;
        }
        backdate(&mut saved, self.stamps.read(now));
        let own = self.readable(&saved.name, now).entries();
        adopt_stored_ids(&mut saved.entries, own);
        if self.shows(&saved, now) {
            outcomes.present += 1;
            return false;
        }
        let name = &saved.name;
        let is_shown = has_keep(&mut self.rules, name) && !self.is_hidden(name);
        if !is_shown || !self.has_room_for(&saved) {
            outcomes.refused += 1;
            return false;
        }

        let mut is_changed = self.add_with_own_ids(saved.clone(), now);
        if again && !self.shows(&saved, now) {
            is_changed |= self.add_again(saved.clone(), now);
            let own = self.readable(&saved.name, now).entries();
            adopt_stored_ids(&mut saved.entries, own);
        }

        if self.shows(&saved, now) {
            outcomes.added += 1
        } else {
            outcomes.finished += 1
        }
        is_changed
    }

    /// Whether followers get the messages of a backup's topic, as far as `keep` has room for them.
    fn shows(&mut self, saved: &TopicEntries, now: Time) -> bool {
        let keep = keep_of(&mut self.rules, &saved.name);
        let own = Vec::from_iter(self.readable(&saved.name, now).entries());
        let is_full = own.len() >= keep;
        has_ids(&own, saved, is_full) || has_bodies(&own, saved, is_full)
    }

    /// Merges a backup's topic under the ids that its messages had, and marks where its history and
    /// the stored one may not join. `saved` must have an entry.
    fn add_with_own_ids(&mut self, mut saved: TopicEntries, now: Time) -> bool {
        // A message that has come back under a later stamp would overtake its successors.
        let mut highest = None;
        saved.entries.retain(|entry| {
            highest = highest.max(Some(entry.stamp));
            highest == Some(entry.stamp)
        });
        let first = saved.entries[0].stamp;
        let last = last_stamp(&saved);
        // The backup's history can have a hole of its own.
        if saved.forgotten >= last {
            saved.forgotten = Stamp::ZERO;
        }

        // Unless the two histories overlap, nobody knows what was published between them.
        let keep = keep_of(&mut self.rules, &saved.name);
        let own = Vec::from_iter(self.readable(&saved.name, now).entries());
        let previous = own.iter().rfind(|it| it.stamp <= first);
        if let Some(hole) = previous.map(|it| hole_after(it.stamp))
            && hole < first
            && saved.entries.len() < keep
        {
            saved.forgotten = saved.forgotten.max(hole);
        }
        let has_room = own.iter().filter(|it| !it.is_deletion()).count() < keep;
        let next = own.iter().find(|it| it.stamp >= last);
        if has_room && next.is_some_and(|it| !it.is_deletion() && it.stamp > hole_after(last)) {
            saved.forgotten = hole_after(last);
        }
        self.merge_topic(saved, now)
    }

    /// Restores erased messages under new ids. Together with those of earlier restores, they go
    /// before any newer messages of the topic, in their original order.
    fn add_again(&mut self, mut saved: TopicEntries, now: Time) -> bool {
        let keep = keep_of(&mut self.rules, &saved.name);
        let forgotten = self.topic(&saved.name).map(|it| it.forgotten);
        let readable = self.readable(&saved.name, now);
        let own = Vec::from_iter(readable.entries());
        let is_replaced = |it: &&Entry| it.is_deletion() || is_restored(it.id(), it.stamp);
        let (replaced, newer) =
            own.split_at(own.iter().rposition(is_replaced).map_or(0, |at| at + 1));
        let last_replaced = replaced.last();
        let next = newer.first().map(|it| it.stamp);

        let restored: Vec<_> = replaced
            .iter()
            .filter(|it| !it.is_deletion())
            .map(|it| StoredEntry::from(*it))
            .collect();
        saved
            .entries
            .retain(|it| next.is_none_or(|next| it.stamp < next));
        let has_own_hole = saved.entries.iter().any(|it| it.stamp < saved.forgotten);
        let mut united = unite(&restored, &saved.entries);
        let overlaps = restored.is_empty() || united.len() < restored.len() + saved.entries.len();
        united.drain(..united.len().saturating_sub(keep - newer.len()));
        if restored.ends_with(&united) {
            return false;
        }

        // Without a deletion before them, a merge could bring the messages back under their old
        // ids, too, and they would appear twice.
        let mut deletion = united[0].clone();
        deletion.message = topic::deletion_of(&deletion.message).into();
        saved.entries = [vec![deletion], united].concat();

        let Some(next) = next else {
            let has_hole = readable.has_hole || has_own_hole || !overlaps;
            let first = self.next_stamp(PartitionId::of_topic(&saved.name), now);
            // Every second stamp stays free, so that it can mark a hole.
            restamp(&mut saved.entries, first, 2);
            saved.silent_ms = 0;
            saved.forgotten = match &saved.entries[..] {
                [_, .., before, _] if has_hole => hole_after(before.stamp),
                _ => Stamp::ZERO,
            };
            return self.merge_topic(saved, now);
        };

        // Another copy may still have the replaced messages, so the new deletion must follow them.
        // The earliest stamps leave room for the messages of a further backup.
        let latest = next.saturating_sub(saved.entries.len() as u64 + 1);
        let erased = last_replaced.map(|it| it.stamp).max(forgotten);
        let first = erased.map_or(latest, |it| it.next().min(latest));
        let conflicting = last_replaced.filter(|it| it.stamp >= first);
        if conflicting.is_some_and(|it| !it.is_deletion()) {
            return false;
        }

        restamp(&mut saved.entries, first, 1);
        saved.forgotten = hole_after(last_stamp(&saved));
        if let Some(deletion) = conflicting {
            // Of two entries with one id, the lower stamp counts. So this moves the deletion.
            let mut moved = StoredEntry::from(*deletion);
            moved.stamp = first.saturating_sub(1);
            saved.entries.insert(0, moved);
        }
        self.merge_topic(saved, now)
    }

    fn merge_topic(&mut self, topic: TopicEntries, now: Time) -> bool {
        let partition = PartitionId::of_topic(&topic.name);
        let contents = Contents {
            topics: vec![topic],
            ..Contents::default()
        };
        self.merge(partition, contents, now)
    }

    /// Whether a backup's topic fits into `kept-size` without evicting another topic. Feeds make
    /// room for last values, with their next messages.
    fn has_room_for(&mut self, topic: &TopicEntries) -> bool {
        let mut bytes = self.index.bytes() + topic::cost_of(topic);
        if !self.is_feed(&topic.name) {
            bytes -= self.index.live.feed_bytes();
        }
        self.limit.is_none_or(|it| bytes <= it)
    }
}

/// Whether `own` has a backup's messages, with or without others between them. A full history may
/// lack the oldest ones.
fn has_ids(own: &[&Entry], saved: &TopicEntries, is_full: bool) -> bool {
    let ids: BTreeSet<_> = own.iter().map(|it| it.id()).collect();
    let is_stored = |it: &StoredEntry| ids.contains(&(it.origin, it.number));
    let is_too_old = |it: &StoredEntry| is_full && it.stamp < own[0].stamp;
    saved.entries.last().is_some_and(is_stored)
        && (saved.entries.iter()).all(|it| is_stored(it) || is_too_old(it))
}

/// Whether `own` has the bodies of a backup's messages in a row, under the new ids that an older
/// release has given them. In a full history, any newer messages with these bodies count.
fn has_bodies(own: &[&Entry], saved: &TopicEntries, is_full: bool) -> bool {
    let wanted = saved.entries.iter().map(|it| &it.message[..]);
    let fewest = if is_full { 1 } else { saved.entries.len() };
    (fewest..=own.len()).any(|end| {
        let last = own[end - 1];
        let mut pairs = own[..end].iter().rev().zip(wanted.clone().rev());
        last.stamp >= last_stamp(saved)
            && (is_full || last.origin == STAND_IN)
            && !is_restored(last.id(), last.stamp)
            && pairs.all(|(own, wanted)| *own.message == *wanted)
    })
}

fn last_stamp(topic: &TopicEntries) -> Stamp {
    topic.entries.last().map_or(Stamp::ZERO, |it| it.stamp)
}

/// Lowers the stamps of a backup's topic if they are ahead of this mesh's clock, and so cannot be
/// compared with local stamps. They are roughly halved. That makes them older than all values
/// written here, while a newer backup still wins against an older one.
fn backdate(topic: &mut TopicEntries, present: Stamp) {
    let last = last_stamp(topic);
    let age = Time::from_millis(topic.silent_ms).saturating_sub(BACKUP_CLOCK_TOLERANCE);
    if last.after(age) > present {
        let end = (last.get() / 2)
            .min(present.get() / 4 * 3)
            .max(topic.entries.len() as u64);
        for (entry, stamp) in topic.entries.iter_mut().rev().zip((1..=end).rev()) {
            entry.stamp = Stamp::new(stamp);
        }
        topic.forgotten = Stamp::ZERO;
    }
}
