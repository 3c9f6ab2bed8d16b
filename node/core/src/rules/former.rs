//! The `keep` rules that no member has any longer. Their removal may be a mistake, so their last
//! values stay stored for an hour, although nobody can read them.
//!
//! New messages and deletions are still stored during that hour. So if a rule is added again, it
//! brings back no outdated value.

use std::collections::BTreeMap;

use super::merge::{for_each_prefix, strongest};
use super::timers::{REMOVED_RULE_WARN_EVERY, RULES_REMEMBERED_FOR};
use crate::mesh::Time;
use crate::settings::TopicRule;
use crate::wire::rules::{FormerRules, Topic, make_valid};

/// The most removals of `keep` rules that a node remembers, so that they can be undone without
/// losing last values. Beyond that, the earliest removal becomes final.
const MAX_LISTS: usize = 16;

/// The most bytes of recently removed topic rules that a node sends to a peer or writes to its
/// disk. If there are more, the rules that were removed first are left out.
const MESSAGE_BYTES: usize = 64 << 10;

/// The sets of merged topic rules that applied before recent removals of `keep` rules. They keep
/// the last values stored for a while, in case a removal was a mistake.
///
/// Invariant: after [`Former::apply`], each set has `keep` for some topic for which the current
/// rules do not.
#[derive(Debug, Default)]
pub(super) struct Former {
    /// The sets of merged topic rules that applied before a `keep` rule was removed, each with the
    /// time at which it is forgotten.
    lists: BTreeMap<Vec<Topic>, Time>,
    /// The topic prefixes that have lost their `keep` rule, each with the time at which its last
    /// values are erased.
    removed: BTreeMap<String, Time>,
    warn_at: Time,
}

impl Former {
    /// Remembers a set of topic rules that was replaced `rules.age_ms` ago, so that the last values
    /// of its `keep` rules stay stored for a while.
    pub(super) fn note(&mut self, mut rules: FormerRules, now: Time) {
        make_valid(&mut rules.topics);
        let until =
            now + RULES_REMEMBERED_FOR.saturating_sub(Time::from_millis(rules.age_ms.into()));
        let known = self.lists.entry(rules.topics).or_default();
        *known = until.max(*known);
    }

    pub(super) fn has_expired(&self, now: Time) -> bool {
        self.lists.values().any(|until| *until <= now)
    }

    /// The rule sets that applied before each removal of a `keep` rule, the latest first, to be
    /// stored or sent to a peer.
    pub(super) fn export(&self, now: Time) -> Vec<FormerRules> {
        let mut all: Vec<_> = self
            .lists
            .iter()
            .map(|(topics, until)| FormerRules {
                topics: topics.clone(),
                age_ms: (now + RULES_REMEMBERED_FOR)
                    .saturating_sub(*until)
                    .as_millis() as u32,
            })
            .collect();
        all.sort_by_key(|it| it.age_ms);
        let mut bytes = 0;
        all.retain(|rules| {
            bytes += rules.topics.iter().map(Topic::bytes).sum::<usize>();
            bytes <= MESSAGE_BYTES
        });
        all
    }

    /// Returns the `current` topic rules, plus the recently removed `keep` rules for the prefixes
    /// that have no `keep` now. Forgets the removed rules that have expired or were added again.
    /// `previous` is the result of the last call.
    pub(super) fn apply(
        &mut self,
        current: &[TopicRule],
        previous: &[TopicRule],
        now: Time,
    ) -> Vec<TopicRule> {
        let topics: Vec<_> = current.iter().map(Topic::of).collect();
        self.lists
            .retain(|list, until| now < *until && keeps_more(list, &topics));
        while self.lists.len() > MAX_LISTS {
            let earliest = self.lists.iter().min_by_key(|(_, until)| **until);
            let (earliest, _) = earliest.expect("there are too many");
            let earliest = earliest.clone();
            self.lists.remove(&earliest);
        }

        let former = self.lists.keys().map(Vec::as_slice);
        let lists: Vec<_> = [&topics[..]].into_iter().chain(former).collect();
        let mut applied = Vec::new();
        let before = std::mem::take(&mut self.removed);
        for_each_prefix(&lists, |prefix, rules| {
            let until = rules[1..]
                .iter()
                .zip(self.lists.values())
                .filter(|(rule, _)| keeps(**rule))
                .map(|(_, until)| *until)
                .max();
            let rule = rules[0].and_then(|rule| current.iter().find(|it| it.prefix == rule.prefix));
            // An edge no longer needs its copies of topics that have become feeds at its hub.
            let is_kept = keeps(rules[0]) || rule.is_some_and(|it| it.is_feed);
            if !is_kept && let Some(until) = until {
                self.removed.insert(prefix.into(), until);
                return applied.push(TopicRule {
                    is_removed: true,
                    // A feed goes on growing, and must not begin to evict last values.
                    is_feed: previous.iter().any(|it| it.prefix == prefix && it.is_feed),
                    ..strongest(prefix, rules)
                });
            }

            applied.push(TopicRule {
                prefix: prefix.into(),
                ..rule.cloned().unwrap_or_else(|| TopicRule::new(""))
            });
        });
        if self.removed.keys().any(|it| !before.contains_key(it)) {
            self.warn_at = now;
        }
        applied
    }

    /// The topic prefixes whose `keep` rule was removed, each with the time until its values are
    /// erased. Empty unless the periodic log warning about them is due.
    pub(super) fn take_warnings(&mut self, now: Time) -> Vec<(String, Time)> {
        if self.removed.is_empty() || now < self.warn_at {
            return Vec::new();
        }
        self.warn_at = now + REMOVED_RULE_WARN_EVERY;
        self.removed(now)
    }

    /// The prefixes that have lost their `keep` rule, each with the time until its values are
    /// erased.
    pub(super) fn removed(&self, now: Time) -> Vec<(String, Time)> {
        self.removed
            .iter()
            .map(|(prefix, until)| (prefix.clone(), until.saturating_sub(now)))
            .collect()
    }
}

fn keeps(rule: Option<&Topic>) -> bool {
    rule.is_some_and(|it| it.keep > 0)
}

/// Whether `list` has `keep` for a topic for which `current` does not.
fn keeps_more(list: &[Topic], current: &[Topic]) -> bool {
    let mut keeps_more = false;
    for_each_prefix(&[list, current], |_, rules| {
        keeps_more |= keeps(rules[0]) && !keeps(rules[1]);
    });
    keeps_more
}
