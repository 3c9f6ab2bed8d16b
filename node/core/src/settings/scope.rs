//! The names that a restricted client may affect, for nodes that do not know the client.

use bincode::{Decode, Encode};

use super::rights::{ClientRule, Right};
use crate::names::groups::parts;

/// Prefixes of permitted names. An unset list allows every name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Scope {
    /// Of services, work queues or topics.
    pub names: Option<Vec<String>>,
    /// Of the topics of groups.
    pub groups: Option<Vec<String>>,
}

impl Scope {
    /// The names of a right. Those of `work` include the groups that the client may join. `None` if
    /// the rule does not restrict them.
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
pub(crate) struct Shares(Vec<Scope>);

impl Shares {
    /// One share for each rule, with the names that it lists for these rights. A right without a
    /// list says nothing about a name.
    pub(crate) fn of(rules: &[ClientRule], rights: &[Right]) -> Self {
        let share = |rule: &ClientRule| {
            let listed = |right: &Right| rule.prefixes(*right).unwrap_or_default().to_vec();
            let (groups, names): (Vec<Right>, _) =
                rights.iter().partition(|it| **it == Right::Subscribe);
            let all = |rights: Vec<Right>| {
                let prefixes = rights.iter().flat_map(listed);
                Some(prefixes.filter(|it| !it.is_empty()).collect())
            };
            let (names, groups) = (all(names), all(groups));
            Scope { names, groups }
        };
        Self(rules.iter().map(share).collect())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The number of the first share that has a name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        self.0.iter().position(|it| it.allows(name))
    }
}
