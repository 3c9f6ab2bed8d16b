//! Finds the values with `notify-expiry` when they expire. Others can wait for the next search of
//! their partition, because readers skip them.

use super::{PartitionCopy, Store, clock};
use crate::mesh::Time;
use crate::pubsub::Orders;
use crate::wire::PartitionSet;

impl Store {
    pub(in crate::values) fn keep_for(&mut self, name: &[u8]) -> Option<Time> {
        self.rules.rule_of(name)?.keep_for
    }

    /// Forgets these values if they have expired. Returns the partitions that have lost any since
    /// the last call, also by eviction.
    pub(crate) fn expire_notifying(&mut self, now: Time) -> PartitionSet {
        let is_due = |it: &PartitionCopy| it.expires_at.is_some_and(|at| at <= clock(now));
        if self.rules.notifies_any() {
            let due = self.copies.iter_mut().filter(|it| is_due(it.1));
            for partition in Vec::from_iter(due.map(|it| it.0)) {
                self.expire(partition, now);
            }
        }
        std::mem::take(&mut self.unannounced)
    }
}

impl PartitionCopy {
    /// One of its values may expire at this time.
    pub(super) fn search_at(&mut self, at: Time) {
        self.expires_at = Some(self.expires_at.map_or(at, |known| known.min(at)));
    }

    /// Finds the next expiry, after its topics or their rules have changed.
    pub(super) fn find_expiry(&mut self, rules: &mut Orders) {
        let live = self.topics.values().filter(|it| it.messages() > 0);
        let ends = live.filter_map(|it| Some(it.touched + rules.notifies_after(&it.name)?));
        self.expires_at = ends.min();
    }
}
