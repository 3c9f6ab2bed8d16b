//! The hub's topic rules, rights and limits, in the form in which both the hub and its edges apply
//! them.

use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_zmtp::frames::FrameLimits;

use crate::base::Base;
use crate::names::Prefixes;
use crate::settings::{ClientRule, Right, TopicOrder, TopicRule};
use crate::wire::edges::{HubRule, Terms};

pub(super) const BEHIND: &str =
    "earlier writes of this edge still wait for the hub: ask again later";

pub(super) const TOO_LARGE: &str =
    "it exceeds max-message or max-frames of the hub: send less, or raise them there";

impl Terms {
    pub(super) fn limits(&self) -> FrameLimits {
        FrameLimits {
            message_bytes: self.message_bytes,
            frames: self.frames,
        }
    }

    pub(super) fn allowed(&self, right: Right) -> &Prefixes {
        &self.rights[right as usize]
    }
}

/// The prefixes of the topics, queues or services for which a client rule grants `right`. Without a
/// rule, the result covers all names.
pub(super) fn allowed(rule: Option<&ClientRule>, right: Right) -> Prefixes {
    Prefixes::of(
        rule.and_then(|it| it.prefixes(right))
            .unwrap_or(&[String::new()]),
    )
}

/// The hub's topic rules. They decide whether a topic crosses the uplink as last values or as
/// ordinary published messages.
///
/// To an edge, a feed is a topic without `keep`, whose messages the hub always wants.
///
/// Invariant: `keeping` has the prefixes of the rules with `keep`, and `feeds` those of feeds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct HubRules {
    all: Vec<HubRule>,
    keeping: Prefixes,
    feeds: BTreeSet<String>,
}

impl HubRules {
    pub(super) fn new(all: Vec<HubRule>) -> Self {
        let keeping = all
            .iter()
            .filter(|it| it.keep > 0)
            .map(|it| Bytes::from(it.prefix.clone()))
            .collect();
        // A rule without `keep` that is listed twice is a feed: see `Self::of`.
        let mut seen = BTreeSet::new();
        let feeds = all
            .iter()
            .filter(|it| !seen.insert(&it.prefix))
            .filter(|it| it.keep == 0)
            .map(|it| it.prefix.clone())
            .collect();
        Self {
            all,
            keeping,
            feeds,
        }
    }

    /// The hub's merged topic rules, in the form that is sent to edges.
    pub(super) fn of(hub: &Base) -> Self {
        let protected = hub.rules.protected();
        let convert = |rule: &TopicRule| HubRule {
            prefix: rule.prefix.clone(),
            has_one_order: rule.order == TopicOrder::Topic,
            keep: if rule.is_feed { 0 } else { rule.keep },
            keep_for: rule.keep_for.filter(|_| !rule.is_feed),
            is_protected: protected.iter().any(|it| it == rule.prefix.as_bytes()),
        };
        // List a rule twice to say that it notifies of expiry, or is a feed.
        let merged = hub.rules.merged().iter();
        let repeated = merged.clone().filter(|it| it.notifies_expiry || it.is_feed);
        Self::new(merged.chain(repeated).map(convert).collect())
    }

    pub(super) fn all(&self) -> &[HubRule] {
        &self.all
    }

    pub(super) fn keeping(&self) -> &Prefixes {
        &self.keeping
    }

    pub(super) fn feeds(&self) -> impl Iterator<Item = &[u8]> {
        self.feeds.iter().map(String::as_bytes)
    }

    /// How many last values of a topic cross the uplink: the `keep` of its rule, or 0.
    pub(super) fn keep_of(&self, topic: &[u8]) -> usize {
        self.rule_of(topic).map_or(0, |it| it.keep as usize)
    }

    pub(super) fn is_feed(&self, topic: &[u8]) -> bool {
        (self.rule_of(topic)).is_some_and(|it| self.feeds.contains(&it.prefix))
    }

    fn rule_of(&self, topic: &[u8]) -> Option<&HubRule> {
        self.all
            .iter()
            .filter(|it| topic.starts_with(it.prefix.as_bytes()))
            .max_by_key(|it| it.prefix.len())
    }

    /// Whether the hub's rules set `keep` for every topic with this prefix.
    pub(super) fn keeps_all(&self, prefix: &[u8]) -> bool {
        let mut within = self
            .all
            .iter()
            .filter(|it| it.prefix.as_bytes().starts_with(prefix));
        self.keep_of(prefix) > 0 && within.all(|it| it.keep > 0)
    }

    /// Combines the hub's rules with an edge's `own` rules, which apply to `local` topics and where
    /// the hub has no rule.
    pub(super) fn combined_with(&self, own: &[TopicRule], local: &Prefixes) -> Vec<TopicRule> {
        let count = |rule: &HubRule| self.all.iter().filter(|it| *it == rule).count();
        let mut seen = BTreeSet::new();
        let of_hub = self
            .all
            .iter()
            .filter(|it| !local.covers(it.prefix.as_bytes()) && seen.insert(&it.prefix));
        let of_hub = of_hub.map(|rule| TopicRule {
            prefix: rule.prefix.clone(),
            order: if rule.has_one_order {
                TopicOrder::Topic
            } else {
                TopicOrder::Publisher
            },
            keep: rule.keep,
            keep_for: rule.keep_for,
            is_protected: rule.is_protected,
            notifies_expiry: rule.keep > 0 && count(rule) > 1,
            is_feed: self.feeds.contains(&rule.prefix),
            is_removed: false,
        });

        let applies = |rule: &&TopicRule| {
            let is_overridden = self
                .all
                .iter()
                .any(|it| rule.prefix.starts_with(&it.prefix));
            local.covers(rule.prefix.as_bytes()) || !is_overridden
        };
        own.iter().filter(applies).cloned().chain(of_hub).collect()
    }
}
