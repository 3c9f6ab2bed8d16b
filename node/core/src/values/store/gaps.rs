//! Closes the gaps that resends leave in a topic with several messages.
//!
//! A resend that its owner cannot recognize takes the room of an older message, which is then
//! finished. When a merge drops the resend, that message returns under a new id.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;

use super::keys::{Attempt, Keys};
use crate::copies::STAND_IN;
use crate::values::topic::{Entry, Topic};

/// Invariant: only the first attempt of an acked message returns, and never as the last entry.
pub(super) struct Gaps<'a> {
    partition: u16,
    /// Up to this stamp, deletions may have left no trace.
    forgotten: u64,
    /// Has the stamps of the resends that this merge has revealed.
    resends: &'a BTreeMap<u64, u64>,
    /// The first attempts by their stamps. Few merges need them.
    firsts: Option<HashMap<u64, (u128, Attempt), FixedState>>,
}

impl<'a> Gaps<'a> {
    pub(super) fn new(partition: u16, forgotten: u64, resends: &'a BTreeMap<u64, u64>) -> Self {
        Self {
            partition,
            forgotten,
            resends,
            firsts: None,
        }
    }

    /// Completes a merged topic, whose two copies had these entries.
    pub(super) fn close(
        &mut self,
        keys: &mut Keys,
        topic: &mut Topic,
        copies: [&[Entry]; 2],
        keep: usize,
    ) {
        let dropped = copies.into_iter().flatten();
        let dropped = Vec::from_iter(dropped.filter(|it| !has_stamp(topic, it.stamp)));
        // What has taken their room can be a resend that only a later merge reveals.
        for entry in &dropped {
            keys.overwritten.note(self.partition, &topic.name, entry);
        }
        let overwritten = keys.overwritten.of(self.partition, &topic.name);
        let missing = dropped.into_iter().chain(overwritten);
        let mut missing = Vec::from_iter(missing.filter(|it| self.fits(it, topic, keep)).cloned());
        missing.sort_by_key(Entry::rank);
        for entry in missing.into_iter().rev() {
            match self.first_attempt(keys, &entry) {
                _ if !self.fits(&entry, topic, keep) => {}
                Some((key, first)) if topic.entries().iter().all(|it| it.id() != first.id) => {
                    let entry = Entry::stand_in(entry.stamp, entry.message, false);
                    let (id, is_deletion) = (entry.id(), entry.is_deletion());
                    topic.add(entry, is_deletion, keep);
                    keys.note(self.partition, key, Attempt { id, ..first });
                }
                // A deletion without an ack has no key, and still ends the older messages.
                None if entry.is_deletion() && entry.stamp < topic.entries()[0].stamp => break,
                _ => {}
            }
        }
    }

    /// Whether a topic lacks an entry, and has room for it before its last one.
    fn fits(&self, entry: &Entry, topic: &Topic, keep: usize) -> bool {
        let has_room = topic.entries().front().is_some_and(|first| {
            first.stamp < entry.stamp || topic.entries().len() < keep && !first.is_deletion()
        });
        has_room
            && entry.stamp > self.forgotten.max(topic.forgotten)
            && entry.stamp < topic.stamp()
            && !self.resends.contains_key(&entry.stamp)
            && !has_stamp(topic, entry.stamp)
    }

    fn first_attempt(&mut self, keys: &Keys, entry: &Entry) -> Option<(u128, Attempt)> {
        let all = || keys.of(self.partition).map(|it| (it.1.stamp, it)).collect();
        let first = self.firsts.get_or_insert_with(all).get(&entry.stamp)?;
        let is_renamed = [entry.origin, first.1.id.0].contains(&STAND_IN);
        (is_renamed || first.1.id == entry.id()).then_some(*first)
    }
}

fn has_stamp(topic: &Topic, stamp: u64) -> bool {
    let entries = topic.entries();
    entries.binary_search_by_key(&stamp, |it| it.stamp).is_ok()
}
