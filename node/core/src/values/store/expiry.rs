//! Removes expired values. Values with `notify-expiry` are found on the next tick. Other values can
//! wait for the regular search of their partition, because readers skip them.

use std::ops::Bound;

use super::{PartitionCopy, Store, clock, has_expired};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::pubsub::Orders;
use crate::settings::TopicRule;
use crate::values::budget::Budget;
use crate::values::timers::RULE_GRACE;
use crate::values::topic::Topic;
use crate::wire::{PartitionId, PartitionSet};

/// Whether values under this rule never expire: it has `keep`, but no `keep-for`.
pub(super) fn is_lasting(rule: Option<&TopicRule>) -> bool {
    rule.is_some_and(|it| it.keep > 0 && it.keep_for.is_none())
}

impl Store {
    pub(in crate::values) fn keep_for(&mut self, name: &[u8]) -> Option<Time> {
        self.rules.rule_of(name)?.keep_for
    }

    /// The time since a topic's last message.
    pub(in crate::values) fn age(&self, name: &[u8], now: Time) -> Option<Time> {
        Some(clock(now).saturating_sub(self.topic(name)?.touched()))
    }

    /// Plans a search of the partitions in which a value with `notify-expiry` may have expired.
    pub(crate) fn plan_notifying(&mut self, now: Time) {
        let is_due = |it: &PartitionCopy| it.expires_at.is_some_and(|at| at <= clock(now));
        if self.rules.notifies_any() {
            let due = self.copies.iter().filter(|(_, copy)| is_due(copy));
            self.unsearched.extend(due.map(|(partition, _)| partition));
        }
    }

    /// Schedules a search of a partition for expired topics, if any of its topics can expire.
    pub(crate) fn plan_search(&mut self, partition: PartitionId) {
        if self.copies.get(&partition).is_some_and(|it| !it.is_lasting) {
            self.unsearched.insert(partition);
        }
    }

    /// Removes expired values, old tombstones and old idempotency keys, as far as the work budget
    /// allows. Returns the partitions in which a value with `notify-expiry` has expired or was
    /// evicted since the last call.
    pub(in crate::values) fn sweep(&mut self, budget: &mut Budget, now: Time) -> PartitionSet {
        self.expire_history(budget, now);
        self.apply_rules(budget, now);
        while !self.unsearched.is_empty() && budget.allows(now) {
            let later = self
                .unsearched
                .range((Bound::Excluded(self.searched), Bound::Unbounded))
                .next();
            self.searched = *later.or(self.unsearched.first()).expect("it is not empty");
            self.unsearched.remove(&self.searched);
            budget.spend(self.topics_in(self.searched));
            self.expire(self.searched, now);
        }

        invariant("each topic is in exactly one list of the index", || {
            self.index.names.len() == self.stats().topics + self.index.ended.by_silence.len()
        });
        invariant("hidden bytes belong to listed topics", || {
            self.index.hiding.is_empty() == (self.index.hidden_bytes == 0)
        });
        std::mem::take(&mut self.unannounced)
    }

    /// Removes a partition's values that have exceeded their `keep-for`, or have had no rule for
    /// [`RULE_GRACE`].
    pub(super) fn expire(&mut self, partition: PartitionId, now: Time) {
        let Some(copy) = self.copies.get_mut(&partition) else {
            return;
        };

        let is_grace_over = copy.merged_at + RULE_GRACE <= now;
        copy.is_lasting = true;
        let is_expired = |topic: &&Topic| {
            let rule = self.rules.rule_of(&topic.name);
            copy.is_lasting &= is_lasting(rule) || topic.messages() == 0;
            match rule {
                Some(rule) if rule.keep > 0 => has_expired(topic, rule.keep_for, now),
                _ => is_grace_over && has_expired(topic, Some(RULE_GRACE), now),
            }
        };

        let expired: Vec<_> = copy
            .topics
            .values()
            .filter(is_expired)
            .map(|topic| topic.name.clone())
            .collect();
        for name in expired.iter() {
            self.forget_topic(name, now);
        }
        let copy = self.copies.get_mut(&partition);
        if let Some(copy) = copy.filter(|it| it.expires_at.is_some()) {
            copy.find_expiry(&mut self.rules);
        }
    }
}

impl PartitionCopy {
    /// Notes that a value with `notify-expiry` in this partition may expire at this time.
    pub(super) fn search_at(&mut self, at: Time) {
        self.expires_at = Some(self.expires_at.map_or(at, |known| known.min(at)));
    }

    /// Finds the time at which the partition's next value with `notify-expiry` expires.
    pub(super) fn find_expiry(&mut self, rules: &mut Orders) {
        let ends = self
            .topics
            .values()
            .filter(|it| it.messages() > 0)
            .filter_map(|it| Some(it.touched() + rules.notifies_after(&it.name)?));
        self.expires_at = ends.min();
    }
}
