//! Restores topics from a backup into the store. That replaces only older messages, and deletes no
//! topic.

use std::collections::BTreeSet;

use super::forgetting::has_keep;
use super::readable::hole_after;
use super::{Store, keep_of};
use crate::copies::STAND_IN;
use crate::disk::Outcomes;
use crate::mesh::Time;
use crate::values::timers::BACKUP_CLOCK_TOLERANCE;
use crate::values::topic::{self, Entry, stand_in};
use crate::wire::values::{Contents, Id, StoredEntry, TopicEntries};
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The low bits that make a [`last_id`] unique. The others tell the time to within 8 ms.
const UNIQUE_BITS: u32 = 23;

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
        }

        match self.shows(&theirs, now) {
            true => outcomes.added += 1,
            false => outcomes.finished += 1,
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

    /// Restores erased messages under new ids. They go before any newer messages of the topic, and
    /// after those that only an older backup has brought back.
    fn add_again(&mut self, mut theirs: TopicEntries, now: Time) -> bool {
        let last = last_stamp(&theirs);
        let keep = keep_of(&mut self.rules, &theirs.name);
        let own = Vec::from_iter(self.readable(&theirs.name, now).entries().cloned());
        let is_replaced = |it: &Entry| it.is_deletion() || ends_older_backup(it, last);
        let (replaced, newer) =
            own.split_at(own.iter().rposition(is_replaced).map_or(0, |at| at + 1));

        let older = only_in_older_backup(replaced, &theirs);
        let room = keep.saturating_sub(theirs.entries.len());
        let older = &older[older.len().saturating_sub(room)..];
        (theirs.entries).splice(..0, older.iter().map(StoredEntry::from));

        // Without a deletion before them, a merge could bring the messages back under their old
        // ids, too, and they would appear twice.
        let mut deletion = theirs.entries[0].clone();
        deletion.message = topic::deletion_of(&deletion.message).into();
        theirs.entries.insert(0, deletion);

        let Some(next) = newer.first() else {
            let first = self.next_stamp(PartitionId::of_topic(&theirs.name), now);
            // Every second stamp stays free, so that it can mark a hole.
            restamp(&mut theirs, first, 2);
            theirs.silent_ms = 0;
            theirs.forgotten = match older.len() {
                0 => Stamp::ZERO,
                count => hole_after(theirs.entries[count].stamp),
            };
            return self.merge_topic(theirs, now);
        };
        let forgotten = self.topic(&theirs.name).map(|it| it.forgotten);
        let is_erased = match replaced.last() {
            Some(it) => it.stamp > last,
            None => next.stamp > last && forgotten >= Some(last),
        };
        if !is_erased || newer.len() >= keep {
            return false;
        }

        // Another copy may still have the replaced messages, so the new deletion must follow them.
        // The earliest stamps leave room for the messages of a further backup.
        let latest = next.stamp.saturating_sub(theirs.entries.len() as u64 + 1);
        let erased = replaced.last().map(|it| it.stamp).max(forgotten);
        let first = erased.map_or(latest, |it| it.next().min(latest));
        let in_the_way = replaced.last().filter(|it| it.stamp >= first);
        if in_the_way.is_some_and(|it| !it.is_deletion()) {
            return false;
        }

        restamp(&mut theirs, first, 1);
        theirs.forgotten = hole_after(last_stamp(&theirs));
        if let Some(deletion) = in_the_way {
            // Of two entries with one id, the lower stamp counts. So this moves the deletion.
            let mut moved = StoredEntry::from(deletion);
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
    let ids = BTreeSet::from_iter(own.iter().map(|it| it.id()));
    let is_stored = |it: &StoredEntry| ids.contains(&(it.origin, it.number));
    let is_too_old = |it: &StoredEntry| is_full && it.stamp < own[0].stamp;
    theirs.entries.last().is_some_and(is_stored)
        && (theirs.entries.iter()).all(|it| is_stored(it) || is_too_old(it))
}

/// Whether `own` has the bodies of a backup's messages in a row, under the new ids of an earlier
/// restore. In a full history, any newer messages with these bodies count.
fn has_bodies(own: &[&Entry], theirs: &TopicEntries, is_full: bool) -> bool {
    let wanted = theirs.entries.iter().map(|it| &it.message[..]);
    let fewest = if is_full { 1 } else { theirs.entries.len() };
    (fewest..=own.len()).any(|end| {
        let last = own[end - 1];
        let mut pairs = own[..end].iter().rev().zip(wanted.clone().rev());
        last.stamp >= last_stamp(theirs)
            && (is_full || last.origin == STAND_IN)
            && !ends_older_backup(last, last_stamp(theirs))
            && pairs.all(|(own, wanted)| *own.message == *wanted)
    })
}

fn last_stamp(topic: &TopicEntries) -> Stamp {
    topic.entries.last().map_or(Stamp::ZERO, |it| it.stamp)
}

/// The messages that `again` has restored from an older backup, and that `theirs` lacks. The
/// entries `restored` end with a deletion, or with the last message of that backup.
fn only_in_older_backup<'a>(restored: &'a [Entry], theirs: &TopicEntries) -> &'a [Entry] {
    let start = restored.iter().rposition(Entry::is_deletion);
    let older = &restored[start.map_or(0, |at| at + 1)..];
    let Some(age) = older.last().map(age_of) else {
        return older;
    };

    // Their ids are gone, so the two backups overlap where the time and the bodies agree.
    let ends_overlap = |count: &usize| {
        let saved = &theirs.entries[..*count];
        let mut pairs = older.iter().rev().zip(saved.iter().rev());
        saved[count - 1].stamp.get() >> UNIQUE_BITS == age
            && pairs.all(|(own, saved)| *own.message == *saved.message)
    };
    let overlap = (1..=theirs.entries.len()).rfind(ends_overlap);
    &older[..older.len().saturating_sub(overlap.unwrap_or(0))]
}

/// Gives a topic's entries new ids, and stamps from `first` on that are `step` apart.
fn restamp(topic: &mut TopicEntries, first: Stamp, step: usize) {
    let saved = last_stamp(topic);
    let stamps = (first.get()..u64::MAX).step_by(step);
    for (stamp, entry) in stamps.zip(&mut topic.entries) {
        (entry.origin, entry.number) = stand_in(stamp);
        entry.stamp = Stamp::new(stamp);
    }
    if let Some(last) = topic.entries.last_mut() {
        (last.origin, last.number) = last_id(last.stamp, saved.get() >> UNIQUE_BITS);
    }
}

/// The id of the last message that `again` restores under the new `stamp`. Its high bits are the
/// `age`, which is those of its stamp in the backup. So a later restore can tell whose backup is
/// newer.
fn last_id(stamp: Stamp, age: u64) -> Id {
    let (origin, number) = stand_in(stamp.get());
    let unique = number.get() % (1 << UNIQUE_BITS);
    (origin, MessageSeq::new(age << UNIQUE_BITS | unique))
}

/// The age in an entry's id, if that is a [`last_id`].
fn age_of(entry: &Entry) -> u64 {
    entry.number.get() >> UNIQUE_BITS
}

/// Whether `again` has restored this entry as the last one of a history that ends before `last`.
fn ends_older_backup(entry: &Entry, last: Stamp) -> bool {
    let age = age_of(entry);
    // The other restored messages have such ids, which tell no age.
    let is_plain = entry.id() == stand_in(entry.stamp.get());
    !is_plain && entry.id() == last_id(entry.stamp, age) && age < last.get() >> UNIQUE_BITS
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
