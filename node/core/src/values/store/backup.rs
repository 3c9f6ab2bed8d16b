//! Restores topics from a backup into the store. That replaces only older messages, and deletes no
//! topic.

use std::collections::BTreeSet;

use super::forgetting::has_keep;
use super::originals::{is_restored, recognize, restamp, unite};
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
        mut theirs: TopicEntries,
        again: bool,
        outcomes: &mut Outcomes,
        now: Time,
    ) -> bool {
        theirs.entries.retain(|it| !topic::is_deletion(&it.message));
        theirs.fingerprint = Default::default();
        if theirs.entries.is_empty() {
            outcomes.finished += 1;
            return false;
        }
        backdate(&mut theirs, self.stamps.read(now));
        let own = self.readable(&theirs.name, now).entries();
        recognize(&mut theirs.entries, own);
        if self.shows(&theirs, now) {
            outcomes.present += 1;
            return false;
        }
        let name = &theirs.name;
        let is_shown = has_keep(&mut self.rules, name) && !self.is_hidden(name);
        if !is_shown || !self.has_room_for(&theirs) {
            outcomes.refused += 1;
            return false;
        }

        let mut is_changed = self.add_with_own_ids(theirs.clone(), now);
        if again && !self.shows(&theirs, now) {
            is_changed |= self.add_again(theirs.clone(), now);
            let own = self.readable(&theirs.name, now).entries();
            recognize(&mut theirs.entries, own);
        }

        if self.shows(&theirs, now) {
            outcomes.added += 1
        } else {
            outcomes.finished += 1
        }
        is_changed
    }

    /// Whether followers get the messages of a backup's topic, as far as `keep` has room for them.
    fn shows(&mut self, theirs: &TopicEntries, now: Time) -> bool {
        let keep = keep_of(&mut self.rules, &theirs.name);
        let own = Vec::from_iter(self.readable(&theirs.name, now).entries());
        let is_full = own.len() >= keep;
        has_ids(&own, theirs, is_full) || has_bodies(&own, theirs, is_full)
    }

    fn add_with_own_ids(&mut self, mut theirs: TopicEntries, now: Time) -> bool {
        // A message that has come back under a later stamp would overtake its successors.
        let mut highest = None;
        theirs.entries.retain(|entry| {
            highest = highest.max(Some(entry.stamp));
            highest == Some(entry.stamp)
        });
        let first = theirs.entries[0].stamp;
        let last = last_stamp(&theirs);
        // The backup's history can have a hole of its own.
        if theirs.forgotten >= last {
            theirs.forgotten = Stamp::ZERO;
        }

        // Unless the two histories overlap, nobody knows what was published between them.
        let keep = keep_of(&mut self.rules, &theirs.name);
        let own = Vec::from_iter(self.readable(&theirs.name, now).entries());
        let previous = own.iter().rfind(|it| it.stamp <= first);
        if let Some(hole) = previous.map(|it| hole_after(it.stamp))
            && hole < first
            && theirs.entries.len() < keep
        {
            theirs.forgotten = theirs.forgotten.max(hole);
        }
        let has_room = own.iter().filter(|it| !it.is_deletion()).count() < keep;
        let next = own.iter().find(|it| it.stamp >= last);
        if has_room && next.is_some_and(|it| !it.is_deletion() && it.stamp > hole_after(last)) {
            theirs.forgotten = hole_after(last);
        }
        self.merge_topic(theirs, now)
    }

    /// Restores erased messages under new ids. Together with those of earlier restores, they go
    /// before any newer messages of the topic, in their original order.
    fn add_again(&mut self, mut theirs: TopicEntries, now: Time) -> bool {
        let keep = keep_of(&mut self.rules, &theirs.name);
        let forgotten = self.topic(&theirs.name).map(|it| it.forgotten);
        let readable = self.readable(&theirs.name, now);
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
        theirs
            .entries
            .retain(|it| next.is_none_or(|next| it.stamp < next));
        let has_own_hole = theirs.entries.iter().any(|it| it.stamp < theirs.forgotten);
        let mut united = unite(&restored, &theirs.entries);
        let overlaps = restored.is_empty() || united.len() < restored.len() + theirs.entries.len();
        united.drain(..united.len().saturating_sub(keep - newer.len()));
        if restored.ends_with(&united) {
            return false;
        }

        // Without a deletion before them, a merge could bring the messages back under their old
        // ids, too, and they would appear twice.
        let mut deletion = united[0].clone();
        deletion.message = topic::deletion_of(&deletion.message).into();
        theirs.entries = [vec![deletion], united].concat();

        let Some(next) = next else {
            let has_hole = readable.has_hole || has_own_hole || !overlaps;
            let first = self.next_stamp(PartitionId::of_topic(&theirs.name), now);
            // Every second stamp stays free, so that it can mark a hole.
            restamp(&mut theirs.entries, first, 2);
            theirs.silent_ms = 0;
            theirs.forgotten = match &theirs.entries[..] {
                [_, .., before, _] if has_hole => hole_after(before.stamp),
                _ => Stamp::ZERO,
            };
            return self.merge_topic(theirs, now);
        };

        // Another copy may still have the replaced messages, so the new deletion must follow them.
        // The earliest stamps leave room for the messages of a further backup.
        let latest = next.saturating_sub(theirs.entries.len() as u64 + 1);
        let erased = last_replaced.map(|it| it.stamp).max(forgotten);
        let first = erased.map_or(latest, |it| it.next().min(latest));
        let in_the_way = last_replaced.filter(|it| it.stamp >= first);
        if in_the_way.is_some_and(|it| !it.is_deletion()) {
            return false;
        }

        restamp(&mut theirs.entries, first, 1);
        theirs.forgotten = hole_after(last_stamp(&theirs));
        if let Some(deletion) = in_the_way {
            // Of two entries with one id, the lower stamp counts. So this moves the deletion.
            let mut moved = StoredEntry::from(*deletion);
            moved.stamp = first.saturating_sub(1);
            theirs.entries.insert(0, moved);
        }
        self.merge_topic(theirs, now)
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
fn has_ids(own: &[&Entry], theirs: &TopicEntries, is_full: bool) -> bool {
    let ids: BTreeSet<_> = own.iter().map(|it| it.id()).collect();
    let is_stored = |it: &StoredEntry| ids.contains(&(it.origin, it.number));
    let is_too_old = |it: &StoredEntry| is_full && it.stamp < own[0].stamp;
    theirs.entries.last().is_some_and(is_stored)
        && (theirs.entries.iter()).all(|it| is_stored(it) || is_too_old(it))
}

/// Whether `own` has the bodies of a backup's messages in a row, under the new ids that an older
/// release has given them. In a full history, any newer messages with these bodies count.
fn has_bodies(own: &[&Entry], theirs: &TopicEntries, is_full: bool) -> bool {
    let wanted = theirs.entries.iter().map(|it| &it.message[..]);
    let fewest = if is_full { 1 } else { theirs.entries.len() };
    (fewest..=own.len()).any(|end| {
        let last = own[end - 1];
        let mut pairs = own[..end].iter().rev().zip(wanted.clone().rev());
        last.stamp >= last_stamp(theirs)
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
