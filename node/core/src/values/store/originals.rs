//! Tells which original a restored message stands for, although it has a new id and a new stamp.
//!
//! The new id has the time of the original's stamp, to within 8 ms. That time and the body identify
//! the message in all backups, from before and after any number of restores.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::copies::STAND_IN;
use crate::values::topic::{self, Entry, stand_in};
use crate::wire::values::{Id, StoredEntry};
use crate::wire::{MessageSeq, Stamp};

/// The low bits of a restored message's number, which make it unique. The others are the time.
const UNIQUE_BITS: u32 = 23;

/// Replaces each saved message that is stored under another id by the stored one.
pub(super) fn adopt_stored_ids<'a>(
    saved: &mut [StoredEntry],
    stored: impl Iterator<Item = &'a Entry>,
) {
    let saved_ids: BTreeSet<_> = saved.iter().map(id_of).collect();
    let mut stored_ids = BTreeSet::new();
    let mut others: BTreeMap<(u64, &[u8]), VecDeque<&Entry>> = BTreeMap::new();
    for entry in stored {
        stored_ids.insert(entry.id());
        if !saved_ids.contains(&entry.id()) {
            let key = (time_in(entry.id(), entry.stamp), &*entry.message);
            others.entry(key).or_default().push_back(entry);
        }
    }

    let mut found = Vec::new();
    for (at, entry) in saved.iter().enumerate() {
        let is_twin = |other: &&Entry| other.origin == STAND_IN || entry.origin == STAND_IN;
        if !stored_ids.contains(&id_of(entry))
            && let Some(twins) = others.get_mut(&(time_of(entry), &entry.message[..]))
            && twins.front().is_some_and(is_twin)
        {
            found.extend(twins.pop_front().map(|it| (at, StoredEntry::from(it))));
        }
    }
    for (at, twin) in found {
        saved[at] = twin;
    }

    // The stored message can have the earlier stamp. Its predecessors must stay before it.
    let mut next = Stamp::MAX;
    for entry in saved.iter_mut().rev() {
        if entry.stamp > next && !stored_ids.contains(&id_of(entry)) {
            let original = Stamp::new(time_of(entry) << UNIQUE_BITS);
            set_stamp(entry, original.min(next.saturating_sub(1)));
        }
        next = entry.stamp;
    }
}

/// The messages of both lists, each once, in their original order.
pub(super) fn unite(stored: &[StoredEntry], saved: &[StoredEntry]) -> Vec<StoredEntry> {
    let ids: BTreeSet<_> = stored.iter().map(id_of).collect();
    let is_stored = |it: &StoredEntry| ids.contains(&id_of(it));
    // Among equal times, the first common message decides.
    let (before, rest) = saved.split_at(saved.iter().position(is_stored).unwrap_or(0));
    let after = rest.iter().filter(|it| !is_stored(it));
    let mut all: Vec<_> = before.iter().chain(stored).chain(after).cloned().collect();
    all.sort_by_key(time_of);
    all
}

/// Gives entries new ids, and stamps from `first` on that are `step` apart.
pub(super) fn restamp(entries: &mut [StoredEntry], first: Stamp, step: usize) {
    let stamps = (first.get()..u64::MAX).step_by(step).map(Stamp::new);
    for (stamp, entry) in stamps.zip(entries) {
        set_stamp(entry, stamp);
    }
}

fn set_stamp(entry: &mut StoredEntry, stamp: Stamp) {
    (entry.origin, entry.number) = if topic::is_deletion(&entry.message) {
        stand_in(stamp.get())
    } else {
        restored_id(stamp, time_of(entry))
    };
    entry.stamp = stamp;
}

/// Whether a restore has given a message this id and this stamp.
pub(super) fn is_restored(id: Id, stamp: Stamp) -> bool {
    let (_, number) = id;
    id == restored_id(stamp, number.get() >> UNIQUE_BITS)
}

/// The id of a restored message. Like all made-up ids, it has an even number.
fn restored_id(stamp: Stamp, time: u64) -> Id {
    let unique = (stamp.get() << 1) % (1 << UNIQUE_BITS);
    (STAND_IN, MessageSeq::new(time << UNIQUE_BITS | unique))
}

/// When a message was first stored, in units of 8 ms.
fn time_in(id: Id, stamp: Stamp) -> u64 {
    if is_restored(id, stamp) {
        let (_, number) = id;
        number.get() >> UNIQUE_BITS
    } else {
        stamp.get() >> UNIQUE_BITS
    }
}

fn time_of(entry: &StoredEntry) -> u64 {
    time_in(id_of(entry), entry.stamp)
}

fn id_of(entry: &StoredEntry) -> Id {
    (entry.origin, entry.number)
}
