//! Merges the topic rules of several members, so that no member's rule is weakened.

use std::collections::BTreeMap;
use std::time::Duration;

use super::flags::{Flags, rule_for};
use crate::settings::{TopicOrder, TopicRule};
use crate::wire::rules::Topic;

/// Merges several lists of topic rules into one, with a rule for each prefix that occurs in any
/// list. That rule combines, from each list, the rule with the longest matching prefix. So a
/// topic's rule in the result is also found by the longest matching prefix.
pub(super) fn merge(lists: &[&[Topic]]) -> Vec<TopicRule> {
    let mut merged = Vec::new();
    for_each_prefix(lists, |prefix, rules| merged.push(strongest(prefix, rules)));
    merged
}

/// Sets `notify-expiry` and `feed` in the merged rules, from the rules and flags of all `members`.
///
/// A topic is a feed unless a member keeps it as state. A member without `keep` for it has no say,
/// or subscribers would get the history whenever a node without the rule joins.
pub(super) fn merge_flags(merged: &mut [TopicRule], members: &[(&[Topic], &Flags)]) {
    let has_feeds = members.iter().any(|(_, flags)| flags.has_feeds());
    for rule in merged {
        let prefix = &rule.prefix;
        rule.notifies_expiry = rule.keep_for.is_some()
            && (members.iter()).any(|(topics, flags)| flags.notifies(topics, prefix));

        let mut votes = members.iter().filter_map(|(topics, flags)| {
            let own = rule_for(topics, prefix)?;
            (own.keep > 0 || flags.is_feed(own)).then(|| flags.is_feed(own))
        });
        rule.is_feed = has_feeds && votes.next() == Some(true) && votes.all(|is_feed| is_feed);
    }
}

/// Calls `visit` for each prefix that occurs in these lists of topic rules, in sorted order. From
/// each list, `visit` gets the rule that applies to the prefix: the longest match, if any.
pub(super) fn for_each_prefix<'a>(
    lists: &[&'a [Topic]],
    mut visit: impl FnMut(&'a str, &[Option<&'a Topic>]),
) {
    let mut by_prefix: BTreeMap<&str, Vec<(usize, &Topic)>> = BTreeMap::new();
    for (list, rules) in lists.iter().enumerate() {
        for rule in *rules {
            by_prefix
                .entry(&rule.prefix)
                .or_default()
                .push((list, rule));
        }
    }

    // Keep a stack of the shorter prefixes with which the current prefix begins, because it
    // inherits their rules. A stack suffices: in sorted order, a prefix directly precedes all that
    // begin with it.
    let mut wider: Vec<(&str, Vec<Option<&Topic>>)> = Vec::new();
    for (prefix, exact) in by_prefix {
        wider.retain(|(wide, _)| prefix.starts_with(wide));
        let inherited = wider.last().map(|(_, rules)| rules.clone());
        let mut rules = inherited.unwrap_or_else(|| vec![None; lists.len()]);
        for (list, rule) in exact {
            rules[list] = Some(rule);
        }
        visit(prefix, &rules);
        wider.push((prefix, rules));
    }
}

/// Merges topic rules into the strongest: the highest `keep`, the longest `keep-for`, and `order =
/// topic` if any rule has it.
pub(super) fn strongest(prefix: &str, rules: &[Option<&Topic>]) -> TopicRule {
    let rules = rules.iter().flatten();
    let keeping = rules.clone().filter(|it| it.keep > 0);
    // Find the longest `keep-for`. It is `None` if any rule with `keep` sets none, because that
    // rule keeps values for ever.
    let times: Option<Vec<u64>> = keeping.map(|it| it.keep_for_ms).collect();
    let longest = times.and_then(|times| times.into_iter().max());
    TopicRule {
        order: if rules.clone().any(|it| it.has_one_order) {
            TopicOrder::Topic
        } else {
            TopicOrder::Publisher
        },
        keep: rules.map(|it| it.keep).max().unwrap_or(0),
        keep_for: longest.map(Duration::from_millis),
        ..TopicRule::new(prefix)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::option;
    use proptest::prelude::*;

    use super::*;
    use crate::pubsub::Orders;

    fn list() -> impl Strategy<Value = Vec<Topic>> {
        let values = (any::<bool>(), 0..3_u32, option::of(1..4_u64));
        let rule = |(prefix, (has_one_order, keep, keep_for_ms))| Topic {
            prefix,
            has_one_order,
            keep,
            keep_for_ms,
        };
        btree_map("[ab]{0,3}", values, 0..5).prop_map(move |it| it.into_iter().map(rule).collect())
    }

    proptest! {
        #[test]
        fn a_topic_gets_the_strongest_of_each_members_longest_rule(
            lists in vec(list(), 1..4),
            topic in "[ab]{0,4}",
        ) {
            let own: Vec<&Topic> = lists.iter().filter_map(|list| {
                let matching = list.iter().filter(|it| topic.starts_with(&it.prefix));
                matching.max_by_key(|it| it.prefix.len())
            }).collect();
            let mut orders = Orders::default();
            orders.set_rules(&merge(&lists.iter().map(Vec::as_slice).collect::<Vec<_>>()));
            let merged = orders.rule_of(topic.as_bytes()).cloned();
            let merged = merged.unwrap_or_else(|| TopicRule::new(""));

            prop_assert_eq!(merged.keep, own.iter().map(|it| it.keep).max().unwrap_or(0));
            let has_one_order = own.iter().any(|it| it.has_one_order);
            prop_assert_eq!(merged.order == TopicOrder::Topic, has_one_order);
            let keeping = own.iter().filter(|it| it.keep > 0);
            let longest = keeping.map(|it| it.keep_for_ms.unwrap_or(u64::MAX)).max();
            let longest = longest.filter(|it| *it < u64::MAX);
            prop_assert_eq!(merged.keep_for, longest.map(Duration::from_millis));
        }
    }
}
