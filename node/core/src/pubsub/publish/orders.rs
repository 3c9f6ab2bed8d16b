//! Looks up the rule of a topic, which says whether its messages have one order across all
//! publishers. On other topics, only each publisher's own order is preserved.

use crate::mesh::Time;
use crate::pubsub::interest::prefixes::PrefixIndex;
use crate::settings::{TopicOrder, TopicRule};

/// The topic rules, indexed by prefix.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    /// The topic rules, shortest prefix first.
    rules: Vec<TopicRule>,
    /// Prefix → position in `rules`.
    index: PrefixIndex,
    has_feeds: bool,
}

impl Orders {
    /// Replaces the rules for topics.
    pub(crate) fn set_rules(&mut self, rules: &[TopicRule]) {
        self.rules = rules.to_vec();
        self.rules.sort_by_key(|rule| rule.prefix.len());
        self.has_feeds = rules.iter().any(|rule| rule.is_feed);
        self.index = PrefixIndex::default();
        for (number, rule) in self.rules.iter().enumerate() {
            self.index.insert(rule.prefix.as_bytes(), number as u32);
        }
    }

    pub(crate) fn rules(&self) -> &[TopicRule] {
        &self.rules
    }

    /// The rule for a topic: the one with the longest matching prefix.
    pub(crate) fn rule_of(&mut self, topic: &[u8]) -> Option<&TopicRule> {
        if self.rules.is_empty() {
            return None;
        }
        self.index.trim();
        let found = self.index.find(topic);
        let longest = self.index.ids(found).last()?;
        self.rules.get(*longest as usize)
    }

    /// Whether some topics have one order, but no last values.
    pub(super) fn orders_any_without_keep(&self) -> bool {
        (self.rules.iter()).any(|it| it.order == TopicOrder::Topic && it.keep == 0)
    }

    /// Whether some topics with this prefix can have last values.
    pub(crate) fn may_keep(&self, prefix: &[u8]) -> bool {
        self.rules
            .iter()
            .any(|rule| rule.shows_values() && rule.overlaps(prefix))
    }

    /// Like [`Self::may_keep`], but without feeds, whose stored messages subscribers do not get.
    pub(crate) fn may_have_state(&self, prefix: &[u8]) -> bool {
        self.rules
            .iter()
            .any(|rule| rule.shows_values() && !rule.is_feed && rule.overlaps(prefix))
    }

    pub(crate) fn has_feeds(&self) -> bool {
        self.has_feeds
    }

    pub(crate) fn is_feed(&mut self, topic: &[u8]) -> bool {
        self.has_feeds && self.rule_of(topic).is_some_and(|it| it.is_feed)
    }

    /// Whether some last values under `prefix` can expire without their subscribers being notified.
    pub(crate) fn may_expire_silently(&self, prefix: &[u8]) -> bool {
        self.rules
            .iter()
            .filter(|it| it.overlaps(prefix))
            .any(|it| it.keep_for.is_some() && !it.notifies_expiry && !it.is_feed)
    }

    /// The topic rules with `notify-expiry`, and those that hide their stored messages from
    /// subscribers: feeds, and rules that were removed.
    pub(crate) fn hiding_or_notifying(&self) -> Vec<TopicRule> {
        self.rules
            .iter()
            .filter(|it| it.is_removed || it.is_feed || it.notifies_expiry)
            .cloned()
            .collect()
    }

    pub(crate) fn notifies_any(&self) -> bool {
        self.rules.iter().any(|it| it.notifies_expiry)
    }

    /// The time after which a topic's last values expire (`keep-for`), if its rule notifies
    /// subscribers of the expiry.
    pub(crate) fn notifies_after(&mut self, topic: &[u8]) -> Option<Time> {
        self.rule_of(topic)?.notifies_after()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_decides() {
        let rule = |prefix: &str, keep| TopicRule {
            keep,
            ..TopicRule::new(prefix)
        };
        let mut orders = Orders::default();
        assert_eq!(orders.rule_of(b"a"), None);
        orders.set_rules(&[rule("a.b.", 1), rule("a.", 0), rule("", 2)]);
        let topics: [(&[u8], u32); 4] = [(b"a.b.c", 1), (b"a.c", 0), (b"a", 2), (b"", 2)];
        for (topic, expected) in topics {
            let keep = orders.rule_of(topic).map(|rule| rule.keep);
            assert_eq!(keep, Some(expected), "{topic:?}");
        }
    }

    #[test]
    fn a_prefix_may_match_topics_with_keep() {
        let mut orders = Orders::default();
        orders.set_rules(&[TopicRule {
            keep: 1,
            ..TopicRule::new("a.b")
        }]);
        for (prefix, expected) in [(&b""[..], true), (b"a.b.c", true), (b"a.c", false)] {
            assert_eq!(orders.may_keep(prefix), expected);
        }
    }
}
