//! The topics, services and queues that a restricted client may use, in a form for nodes to which
//! the client is not connected.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};

use super::rights::{ClientRule, Right};
use crate::names::groups::parts;

/// The topics, services, queues or groups that a restricted client may use, as prefixes. It is sent
/// along with the client's operation, so that another node can check the right. An unset list
/// allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Scope {
    /// The permitted prefixes of services, work queues or topics.
    pub names: Option<Vec<String>>,
    /// The prefixes of the topics that the client may consume as a member of a group.
    pub groups: Option<Vec<String>>,
}

impl Scope {
    /// The topics, services or queues for which `rule` grants `right`, or `None` if it grants it
    /// for all. For `Right::Work`, the result also has the topics that the client may consume in a
    /// group.
    pub(crate) fn of(rule: &ClientRule, right: Right) -> Option<Self> {
        let of = |right| rule.prefixes(right).map(<[String]>::to_vec);
        let groups = if right == Right::Work {
            of(Right::Subscribe)
        } else {
            None
        };
        let names = of(right);
        (names.is_some() || groups.is_some()).then_some(Self { names, groups })
    }

    pub(crate) fn allows(&self, name: &[u8]) -> bool {
        let (prefixes, name) = match parts(name) {
            Some((_, topics)) => (&self.groups, topics),
            None => (&self.names, name),
        };
        let matches = |all: &Vec<String>| all.iter().any(|it| name.starts_with(it.as_bytes()));
        prefixes.as_ref().is_none_or(matches)
    }
}

/// Attributes each queue or topic to a restricted client, by the prefixes in the clients' rules. An
/// owner needs this to keep one client from using all its memory for tasks or values, because it
/// does not know who has really created them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shares {
    names: SharesByPrefix,
    groups: SharesByPrefix,
    len: usize,
}

/// Maps each prefix of queues or topics to the index of the restricted client whose quota they
/// count against: the first whose rule lists the prefix. Look-ups must be fast, because a hub can
/// have a rule for each of its edges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SharesByPrefix {
    shares: BTreeMap<Vec<u8>, usize>,
    lengths: BTreeSet<usize>,
}

impl Shares {
    /// Creates a *share* for each client rule: the queues or topics that count against that
    /// client's memory quota at an owner. A share covers the prefixes that the rule lists for
    /// `rights`, unless an earlier rule lists them. An unrestricted right adds nothing, and a rule
    /// that is left without prefixes gets no share.
    pub(crate) fn of(rules: &[ClientRule], rights: &[Right]) -> Self {
        let mut all = Self::default();
        for rule in rules {
            let mut has_names = false;
            for right in rights {
                let listed = match right {
                    Right::Subscribe => &mut all.groups,
                    _ => &mut all.names,
                };
                let prefixes = rule.prefixes(*right).unwrap_or_default().iter();
                for prefix in prefixes.filter(|it| !it.is_empty()) {
                    let entry = listed.shares.entry(prefix.clone().into());
                    let share = *entry.or_insert(all.len);
                    has_names |= share == all.len;
                    listed.lengths.insert(prefix.len());
                }
            }
            if has_names {
                all.len += 1;
            }
        }
        all
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The index of the restricted client's quota that the queue or topic `name` counts against. If
    /// the prefixes of several clients match, the first rule wins.
    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        let (listed, name) = match parts(name) {
            Some((_, topics)) => (&self.groups, topics),
            None => (&self.names, name),
        };
        let prefixes = listed.lengths.iter().map_while(|it| name.get(..*it));
        prefixes
            .filter_map(|it| listed.shares.get(it))
            .min()
            .copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_the_first_rule_that_covers_it() {
        let rules = [&["ab"][..], &["ab"], &["a", ""], &["abc", "b"]].map(|prefixes| ClientRule {
            push: Some(prefixes.iter().map(|it| it.to_string()).collect()),
            ..ClientRule::ANY
        });
        let shares = Shares::of(&rules, &[Right::Push]);
        let found = ["abc", "ax", "b", "c"].map(|it| shares.find(it.as_bytes()));
        assert_eq!(
            (found, shares.len()),
            ([Some(0), Some(1), Some(2), None], 3)
        );
    }
}
