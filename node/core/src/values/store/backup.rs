//! Restores topics from a backup into the store. That replaces only older messages, and deletes no
//! topic.

use super::forgetting::has_keep;
use super::{Store, has_expired};
use crate::disk::Outcomes;
use crate::mesh::Time;
use crate::values::timers::BACKUP_CLOCK_TOLERANCE;
use crate::values::topic::{self, Entry, stand_in};
use crate::wire::values::{Contents, StoredEntry, TopicEntries};
use crate::wire::{PartitionId, Stamp};

impl Store {
    /// Restores a topic from a backup, and counts the result in `outcomes`. A topic that was
    /// deleted, evicted or expired after the backup is restored only with `again`, under new
    /// message ids. Returns whether the store has changed.
    pub(in crate::values) fn add_topic(
        &mut self,
        mut theirs: TopicEntries,
        again: bool,
        outcomes: &mut Outcomes,
        now: Time,
    ) -> bool {
        theirs.entries.retain(|it| !topic::is_deletion(&it.message));
        (theirs.forgotten, theirs.fingerprint) = Default::default();
        let (name, last) = (theirs.name.clone(), theirs.entries.last().map(Entry::from));
        let Some(last) = last else {
            outcomes.finished += 1;
            return false;
        };
        let keep_for = self.rules.rule_of(&name).and_then(|it| it.keep_for);
        let current = |values: &Self| {
            let topic = values.topic(&name).filter(|it| it.messages() > 0);
            let topic = topic.filter(|it| !has_expired(it, keep_for, now));
            topic.and_then(|it| it.entries().back()).cloned()
        };
        if current(self).is_some_and(|it| it.message == last.message) {
            outcomes.present += 1;
            return false;
        }
        let is_shown = has_keep(&mut self.rules, &name) && !self.is_hidden(&name);
        if !is_shown || !self.has_room_for(&theirs) {
            outcomes.refused += 1;
            return false;
        }
        backdate(&mut theirs, self.stamps.read(now));
        let partition = PartitionId::of_topic(&name);
        let of = |topic| Contents {
            topics: vec![topic],
            ..Contents::default()
        };
        let mut is_changed = self.merge(partition, of(theirs.clone()), now);
        if again && current(self).is_none() {
            // The messages are restored under new ids, so put a deletion before them. Without it, a
            // merge could bring them back under their old ids, too, and they would appear twice.
            let mut deletion = StoredEntry::from(&last);
            deletion.message = topic::deletion_of(&last.message).into();
            theirs.entries.insert(0, deletion);
            let first = self.next_stamp(partition, now);
            for (stamp, entry) in (first.get()..u64::MAX).zip(&mut theirs.entries) {
                ((entry.origin, entry.number), entry.stamp) = (stand_in(stamp), Stamp::new(stamp));
            }
            theirs.silent_ms = 0;
            is_changed |= self.merge(partition, of(theirs), now);
        }
        match current(self).is_some_and(|it| it.message == last.message) {
            true => outcomes.added += 1,
            false => outcomes.finished += 1,
        }
        is_changed
    }

    /// Whether a backup's topic fits into `kept-size` without evicting another topic.
    fn has_room_for(&self, topic: &TopicEntries) -> bool {
        let bytes = self.index.bytes() + topic::cost_of(topic);
        self.limit.is_none_or(|it| bytes <= it)
    }
}

/// Lowers the stamps of a backup's topic if they are ahead of this mesh's clock, and so cannot be
/// compared with local stamps. They are roughly halved. That makes them older than all values
/// written here, while a newer backup still wins against an older one.
fn backdate(topic: &mut TopicEntries, present: Stamp) {
    let last = topic.entries.last().map_or(Stamp::ZERO, |it| it.stamp);
    let age = Time::from_millis(topic.silent_ms).saturating_sub(BACKUP_CLOCK_TOLERANCE);
    if last.after(age) > present {
        let end = (last.get() / 2)
            .min(present.get() / 4 * 3)
            .max(topic.entries.len() as u64);
        for (entry, stamp) in topic.entries.iter_mut().rev().zip((1..=end).rev()) {
            entry.stamp = Stamp::new(stamp);
        }
    }
}
