//! Applies changed rules to the stored topics, partition by partition.

use super::forgetting::has_keep;
use super::{Store, clock, keep_of};
use crate::mesh::Time;
use crate::pubsub::Orders;
use crate::settings::TopicRule;
use crate::values::budget::Budget;
use crate::values::timers::RULE_GRACE;
use crate::wire::{PartitionId, PartitionSet};

/// A change of the topic rules that is not yet applied to all partitions.
#[derive(Debug)]
pub(super) struct RuleChange {
    previous: Orders,
    /// The partitions that may still store topics which have lost their rule.
    remaining: Vec<PartitionId>,
}

impl Store {
    /// Sets the topic rules and the memory `limit` in bytes. Begins to erase the values of topics
    /// that no longer have a rule with `keep`.
    pub(crate) fn set_rules(&mut self, rules: &[TopicRule], limit: usize, now: Time) {
        let mut new = Orders::default();
        new.set_rules(rules);
        self.limit = Some(limit);
        self.raised_limit = 0;
        if new.rules() != self.rules.rules() {
            while self.drop_next(now).is_some() {}
            self.replace_rules(new, now);
        }
        self.apply_rules(&mut Budget::default(), now);
        self.trim_for_room();
        self.accept_size();
    }

    /// Installs new rules, and schedules the work for topics whose `keep` was removed or lowered.
    fn replace_rules(&mut self, new: Orders, now: Time) {
        let mut before = std::mem::replace(&mut self.rules, new);
        let both = before.rules().iter().chain(self.rules.rules());
        let mut dropped = PartitionSet::default();
        // Find the topics whose `keep` was removed or lowered. It suffices to compare `keep` at
        // each prefix of an old or a new rule, because a topic follows its longest matching prefix.
        for prefix in both
            .map(|it| it.prefix.as_bytes().to_vec())
            .collect::<Vec<_>>()
        {
            let is_dropped = has_keep(&mut before, &prefix) && !has_keep(&mut self.rules, &prefix);
            if is_dropped || keep_of(&mut self.rules, &prefix) < keep_of(&mut before, &prefix) {
                let (found, _) = self.partitions_with(&prefix, &PartitionSet::all());
                if is_dropped {
                    dropped.unite(&found);
                } else if !found.is_empty() {
                    // `keep` was lowered. Erase the surplus messages only after a grace period,
                    // because the change may be a mistake. Readers already get at most `keep`
                    // messages.
                    self.trim_at = Some(now + RULE_GRACE);
                    self.untrimmed = Vec::new();
                }
            }
        }

        let topics = self.copies.values().flat_map(|it| it.topics.values());
        self.index.set_feeds(self.rules.rules(), topics);
        self.rule_change = Some(RuleChange {
            previous: before,
            remaining: dropped.iter().collect(),
        });
        let expires_at = self.rules.notifies_any().then_some(clock(now));
        for copy in self.copies.values_mut() {
            copy.expires_at = expires_at;
            copy.is_lasting = false;
        }
    }

    /// Continues to erase the messages of topics whose `keep` was removed or lowered, until the
    /// work `budget` is used up.
    pub(super) fn apply_rules(&mut self, budget: &mut Budget, now: Time) {
        self.plan_trim(now);
        while budget.allows(now)
            && let Some(work) = self.drop_next(now).or_else(|| self.trim_next())
        {
            budget.spend(work);
        }
    }

    /// Whether the last change of the topic rules has removed this topic's `keep`, so that its
    /// values are about to be erased.
    pub(super) fn has_lost_rule(&mut self, name: &[u8]) -> bool {
        let Some(change) = &mut self.rule_change else {
            return false;
        };
        has_keep(&mut change.previous, name) && !has_keep(&mut self.rules, name)
    }

    /// In the next partition that a change of rules affects, erases the values of topics whose
    /// `keep` was removed. Returns the work done, as a number of topics, or `None` if no such
    /// partition is left.
    fn drop_next(&mut self, now: Time) -> Option<usize> {
        self.rule_change.take_if(|it| it.remaining.is_empty());
        let partition = self.rule_change.as_mut()?.remaining.pop()?;
        let work = self.work_in(partition);
        for name in self.names_in(partition, b"") {
            if self.has_lost_rule(&name) && self.has_value(&name) {
                self.forget_topic(&name, now);
            }
        }
        self.raised_limit = self.raised_limit.min(self.index.bytes());
        Some(work)
    }

    /// Begins to erase the surplus messages of topics whose `keep` was lowered, if the grace period
    /// after that change ends at or before `by`.
    pub(crate) fn trim(&mut self, by: Time) {
        self.plan_trim(by);
        let mut budget = Budget::default();
        while budget.allows(Time::ZERO)
            && let Some(work) = self.trim_next()
        {
            budget.spend(work);
        }
    }

    /// While the store exceeds its memory limit, erases the surplus messages of topics whose `keep`
    /// was lowered, without waiting for the usual grace period.
    pub(super) fn trim_for_room(&mut self) {
        while self.limit.is_some_and(|it| self.index.bytes() > it) {
            self.plan_trim(Time::MAX);
            if self.trim_next().is_none() {
                return;
            }
        }
    }

    fn plan_trim(&mut self, by: Time) {
        if self.trim_at.take_if(|at| *at <= by).is_some() {
            self.untrimmed = self.copies.keys().collect();
        }
    }

    fn trim_next(&mut self) -> Option<usize> {
        let partition = self.untrimmed.pop()?;
        let work = self.work_in(partition);
        for name in self.names_in(partition, b"") {
            let keep = keep_of(&mut self.rules, &name);
            let topics = &mut self.copies.get_or_default(partition).topics;
            self.index.change(partition, topics, &name, |topic| {
                if topic.messages() > 0 {
                    let older = topic.entries().iter().rev().skip(keep);
                    topic.forgotten = older.fold(topic.forgotten, |most, it| most.max(it.stamp));
                    topic.keep_newest(keep, 0);
                }
            });
        }
        Some(work)
    }
}
