//! The names that a restricted client may affect, for nodes that do not know the client.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};

use super::rights::{ClientRule, Right};
use crate::names::groups::parts;

/// Prefixes of permitted names. An unset list allows every name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Scope {
    /// The permitted prefixes of services, work queues or topics.
    pub names: Option<Vec<String>>,
    /// The permitted prefixes of the topics of groups.
    pub groups: Option<Vec<String>>,
}

impl Scope {
    /// The names that a rule permits for a right, or `None` if it permits all. For `work`, they
    /// include the groups that the client may join.
    pub(crate) fn of(rule: &ClientRule, right: Right) -> Option<Self> {
        let of = |right| rule.prefixes(right).map(<[String]>::to_vec);
        let groups = (right == Right::Work).then(|| of(Right::Subscribe));
        let (names, groups) = (of(right), groups.flatten());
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

/// Attributes names to the restricted clients that may create them. An owner does not know who has
/// created a queue or a value, but must keep one client from taking all its room.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shares {
    names: SharesByPrefix,
    groups: SharesByPrefix,
    len: usize,
}

/// Maps each prefix to the first restricted client's share that lists it. Look-ups must be fast,
/// because a hub can have a share for each of its edges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SharesByPrefix {
    shares: BTreeMap<Vec<u8>, usize>,
    lengths: BTreeSet<usize>,
}

impl Shares {
    /// Creates one share of an owner's room for each client rule. The share covers the prefixes
    /// that the rule lists for `rights`. A right without a list allows all names, and adds none to
    /// the share.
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
                    let share = listed.shares.entry(prefix.clone().into());
                    has_names |= *share.or_insert(all.len) == all.len;
                    listed.lengths.insert(prefix.len());
                }
            }
            all.len += usize::from(has_names);
        }
        all
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The index of the first share with a prefix that matches a name.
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
