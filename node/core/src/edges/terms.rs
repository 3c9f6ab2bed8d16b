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
/// Invariant: `keeping` has the prefixes of the rules with `keep`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct HubRules {
    all: Vec<HubRule>,
    keeping: Prefixes,
}

impl HubRules {
    pub(super) fn new(all: Vec<HubRule>) -> Self {
        let keeping = all
            .iter()
            .filter(|it| it.keep > 0)
            .map(|it| Bytes::from(it.prefix.clone()))
            .collect();
        Self { all, keeping }
    }

    pub(super) fn of(hub: &Base) -> Self {
        let protected = hub.rules.protected();
        let convert = |rule: &TopicRule| HubRule {
            prefix: rule.prefix.clone(),
            has_one_order: rule.order == TopicOrder::Topic,
            keep: rule.keep,
            keep_for: rule.keep_for,
            is_protected: protected.iter().any(|it| it == rule.prefix.as_bytes()),
        };
        let merged = hub.rules.merged().iter();
        let repeated = merged.clone().filter(|it| it.notifies_expiry);
        Self::new(merged.chain(repeated).map(convert).collect())
    }

    pub(super) fn all(&self) -> &[HubRule] {
        &self.all
    }

    pub(super) fn keeping(&self) -> &Prefixes {
        &self.keeping
    }

    /// How many last messages the hub stores for a topic: the `keep` of the matching rule with the
    /// longest prefix, or 0 if no rule matches.
    pub(super) fn keep_of(&self, topic: &[u8]) -> usize {
        let matching = self
            .all
            .iter()
            .filter(|it| topic.starts_with(it.prefix.as_bytes()));
        matching
            .max_by_key(|it| it.prefix.len())
            .map_or(0, |it| it.keep as usize)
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
    pub(super) fn with(&self, own: &[TopicRule], local: &Prefixes) -> Vec<TopicRule> {
        let count = |rule: &HubRule| self.all.iter().filter(|it| *it == rule).count();
        let mut seen = BTreeSet::new();
        let theirs = self.all.iter();
        let theirs =
            theirs.filter(|it| !local.covers(it.prefix.as_bytes()) && seen.insert(&it.prefix));
        let theirs = theirs.map(|rule| TopicRule {
            prefix: rule.prefix.clone(),
            order: if rule.has_one_order {
                TopicOrder::Topic
            } else {
                TopicOrder::Publisher
            },
            keep: rule.keep,
            keep_for: rule.keep_for,
            is_protected: rule.is_protected,
            notifies_expiry: count(rule) > 1,
            is_removed: false,
        });
        let applies = |rule: &&TopicRule| {
            local.covers(rule.prefix.as_bytes())
                || !self
                    .all
                    .iter()
                    .any(|it| rule.prefix.starts_with(&it.prefix))
        };
        own.iter().filter(applies).cloned().chain(theirs).collect()
    }
}
