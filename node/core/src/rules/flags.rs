//! The settings `when-full`, `notify-expiry` and `feed` of topic rules. In messages between nodes,
//! they are not part of a rule. A separate list has the indexes of the rules that set them.

use std::collections::BTreeSet;

use crate::settings::{MAX_RULES, TopicRule};
use crate::wire::rules::{Positions, RuleFlag, Topic};

/// The prefixes of one member's rules that have `when-full = refuse`, `notify-expiry` or `feed`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flags {
    /// The prefixes of the rules with `when-full = refuse`.
    pub(super) protected: BTreeSet<String>,
    /// The prefixes of the rules with `notify-expiry`.
    notifying: BTreeSet<String>,
    /// The prefixes of the rules with `feed`.
    feeds: BTreeSet<String>,
}

impl Flags {
    /// Collects, for each flag, the prefixes of the rules that set it.
    pub(crate) fn of(rules: &[TopicRule]) -> Self {
        let prefixes = |has: fn(&TopicRule) -> bool| {
            rules
                .iter()
                .filter(|it| has(it))
                .map(|it| it.prefix.clone())
                .collect()
        };
        Self {
            protected: prefixes(|it| it.is_protected),
            notifying: prefixes(|it| it.notifies_expiry),
            feeds: prefixes(|it| it.is_feed),
        }
    }

    pub(super) fn read(topics: &[Topic], positions: &[u32]) -> Self {
        let prefixes = |flag: RuleFlag| {
            let topic = |at: &u32| topics.get(flag.index_in(*at)?);
            let topics = positions.iter().filter_map(topic).take(MAX_RULES);
            topics.map(|it| it.prefix.clone()).collect()
        };
        Self {
            protected: prefixes(RuleFlag::Protected),
            notifying: prefixes(RuleFlag::Notifying),
            feeds: prefixes(RuleFlag::Feed),
        }
    }

    pub(super) fn positions(&self, topics: &[Topic]) -> Positions {
        let mut positions = Vec::new();
        for (flag, prefixes) in [
            (RuleFlag::Protected, &self.protected),
            (RuleFlag::Notifying, &self.notifying),
            (RuleFlag::Feed, &self.feeds),
        ] {
            let numbered = (0..).zip(topics);
            let flagged = numbered.filter(|(_, it)| prefixes.contains(&it.prefix));
            positions.extend(flagged.map(|(index, _)| flag.position(index)));
        }
        positions
    }

    pub(super) fn extend(&mut self, other: &Self) {
        self.protected.extend(other.protected.iter().cloned());
        self.notifying.extend(other.notifying.iter().cloned());
        self.feeds.extend(other.feeds.iter().cloned());
    }

    /// Whether a member with the rules `topics` has set `notify-expiry` for `prefix`.
    pub(super) fn notifies(&self, topics: &[Topic], prefix: &str) -> bool {
        !self.notifying.is_empty()
            && rule_for(topics, prefix).is_some_and(|it| self.notifying.contains(&it.prefix))
    }

    pub(super) fn has_feeds(&self) -> bool {
        !self.feeds.is_empty()
    }

    /// Whether this rule of the member has `feed`.
    pub(super) fn is_feed(&self, rule: &Topic) -> bool {
        self.feeds.contains(&rule.prefix)
    }
}

/// The rule with the longest prefix that matches `prefix`.
pub(super) fn rule_for<'a>(topics: &'a [Topic], prefix: &str) -> Option<&'a Topic> {
    topics
        .iter()
        .filter(|it| prefix.starts_with(&it.prefix))
        .max_by_key(|it| it.prefix.len())
}
