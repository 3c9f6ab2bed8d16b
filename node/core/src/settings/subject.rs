//! Describes what a rule for services or work queues applies to: one name, a prefix or a group.
//! Also finds the rule for a given service or queue.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use crate::names::{MAX_QUEUE_BYTES, RESERVED_RULE, groups, is_reserved};

/// A rule that applies to a prefix stores this marker and then the prefix in its `name`. No real
/// service or queue can have such a name.
const PREFIX: &str = "$zmesh.prefix ";
const GROUP: &str = "$group.";

/// The maximum length of [`RuleSubject::rule_name`].
pub(crate) const MAX_RULE_NAME_BYTES: usize = PREFIX.len() + MAX_QUEUE_BYTES;

/// What a [`ServiceRule`](super::ServiceRule) or [`WorkQueueRule`](super::WorkQueueRule) applies
/// to. The rule's `name` encodes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleSubject<'a> {
    /// The service or queue with this name.
    Name(&'a str),
    /// The services or queues whose names have this prefix, unless a rule for their exact name or
    /// for a longer prefix exists. For work queues, `$group.PREFIX` selects the groups whose names
    /// begin with `PREFIX`.
    Prefix(&'a str),
    /// The work queues that store the messages of the consumer group with this name.
    Group(&'a str),
}

impl<'a> RuleSubject<'a> {
    /// Decodes what a rule applies to from the rule's `name` field.
    pub fn of(rule_name: &'a str) -> Self {
        if let Some(prefix) = rule_name.strip_prefix(PREFIX) {
            Self::Prefix(prefix)
        } else if let Some(group) = rule_name.strip_prefix(GROUP) {
            Self::Group(group)
        } else {
            Self::Name(rule_name)
        }
    }

    /// Encodes this name, prefix or group as the `name` field of a rule.
    pub fn rule_name(self) -> String {
        match self {
            Self::Name(name) => name.into(),
            Self::Prefix(prefix) => format!("{PREFIX}{prefix}"),
            Self::Group(group) => format!("{GROUP}{group}"),
        }
    }

    /// How a rule in the configuration file states this name, prefix or group, as a key and a
    /// value. An example is `("prefix", "jobs.")`.
    pub fn setting(self) -> (&'static str, &'a str) {
        match self {
            Self::Name(name) => ("name", name),
            Self::Prefix(prefix) => match prefix.strip_prefix(GROUP) {
                Some(prefix) => ("group-prefix", prefix),
                None => ("prefix", prefix),
            },
            Self::Group(group) => ("group", group),
        }
    }

    /// An error text if this name, prefix or group is not valid in a rule.
    pub fn problem(self) -> Option<&'static str> {
        let (Self::Name(text) | Self::Prefix(text) | Self::Group(text)) = self;
        let fits = (1..=MAX_QUEUE_BYTES).contains(&text.len());
        match self {
            Self::Name(_) if !fits => Some("a name has 1 to 255 bytes"),
            Self::Prefix(_) if !fits && !text.is_empty() => Some("a prefix has at most 255 bytes"),
            Self::Group(_) if !fits || text.contains(' ') => {
                Some("the name of a group has 1 to 255 bytes and no spaces")
            }
            Self::Name(_) | Self::Prefix(_) if is_reserved(text.as_bytes()) => Some(RESERVED_RULE),
            _ => None,
        }
    }

    /// An error text if this name, prefix or group is not valid in a rule for work queues. Unlike
    /// `problem`, this accepts a prefix of group names.
    pub(super) fn problem_for_queues(self) -> Option<&'static str> {
        match self {
            Self::Prefix(text) if self.is_for_groups() => {
                let is_wrong = text.len() > MAX_QUEUE_BYTES || text.contains(' ');
                is_wrong.then_some("a group-prefix has at most 248 bytes and no spaces")
            }
            _ => self.problem(),
        }
    }

    /// Whether this is a prefix that matches everything which `other` matches. A prefix of queues
    /// matches no groups.
    pub fn covers(self, other: RuleSubject<'_>) -> bool {
        let (_, prefix) = self.setting();
        let (_, other_text) = other.setting();
        matches!(self, Self::Prefix(_))
            && self.is_for_groups() == other.is_for_groups()
            && other_text.starts_with(prefix)
    }

    /// Whether this is a group, or a prefix of groups.
    pub fn is_for_groups(self) -> bool {
        match self {
            Self::Name(_) => false,
            Self::Prefix(text) => text.starts_with(GROUP),
            Self::Group(_) => true,
        }
    }
}

impl fmt::Display for RuleSubject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.setting() {
            ("name", name) => write!(f, "{name:?}"),
            (key, text) => write!(f, "{key} {text:?}"),
        }
    }
}

/// Rules for services or work queues, indexed by the name, prefix or group that each applies to.
#[derive(Debug)]
pub struct RuleSet<R> {
    names: HashMap<Box<[u8]>, R>,
    prefixes: HashMap<Box<[u8]>, R>,
    lengths: BTreeSet<usize>,
    groups: HashMap<Box<[u8]>, R>,
    default: R,
}

impl<R> RuleSet<R> {
    /// Indexes rules by their names. `default` applies where no rule matches.
    pub fn new<'a>(rules: impl IntoIterator<Item = (&'a str, R)>, default: R) -> Self {
        let mut set = Self {
            names: HashMap::new(),
            prefixes: HashMap::new(),
            lengths: BTreeSet::new(),
            groups: HashMap::new(),
            default,
        };
        for (name, rule) in rules {
            let (rules, text) = match RuleSubject::of(name) {
                RuleSubject::Name(text) => (&mut set.names, text),
                RuleSubject::Prefix(text) => (&mut set.prefixes, text),
                RuleSubject::Group(text) => (&mut set.groups, text),
            };
            rules.insert(text.as_bytes().into(), rule);
        }

        set.lengths = set.prefixes.keys().map(|it| it.len()).collect();
        set
    }

    /// The rule for a service or queue: the one for its exact name or group, or else for its
    /// longest matching prefix, or else the default.
    pub fn get(&self, name: &[u8]) -> &R {
        let by_prefix = |shortest: usize| {
            self.lengths
                .range(shortest..=name.len())
                .rev()
                .find_map(|length| self.prefixes.get(&name[..*length]))
        };
        let rule = match groups::parts(name) {
            // Use the default rule if the group's name is empty. That group is internal to an edge,
            // so the user's rules for groups must not apply to it.
            Some(([], _)) => None,
            Some((group, _)) => self.groups.get(group).or_else(|| by_prefix(GROUP.len())),
            None => self.names.get(name).or_else(|| by_prefix(0)),
        };
        rule.unwrap_or(&self.default)
    }
}

#[cfg(test)]
mod tests {
    use super::RuleSubject::{Group, Name, Prefix};
    use super::*;

    #[test]
    fn a_name_wins_over_the_longest_prefix_and_groups_have_their_own_rules() {
        let subjects = [
            Prefix(""),
            Prefix("a."),
            Prefix("a.b"),
            Name("a.bc"),
            Group("a."),
        ];
        let names = subjects.map(RuleSubject::rule_name);
        assert_eq!(names.each_ref().map(|it| RuleSubject::of(it)), subjects);
        let set = RuleSet::new(names.iter().map(String::as_str).zip(1..), 0);
        let asked = ["a", "a.x", "a.bcd", "a.bc", "$group.a. T", "$group.a.b T"];
        assert_eq!(asked.map(|it| *set.get(it.as_bytes())), [1, 2, 3, 4, 5, 0]);
    }

    #[test]
    fn a_group_takes_its_own_rule_or_that_of_its_longest_prefix() {
        let names =
            [Prefix("$group."), Prefix("$group.a"), Group("ab")].map(RuleSubject::rule_name);
        let set = RuleSet::new(names.iter().map(String::as_str).zip(1..), 0);
        let asked = [
            "$group.b a",
            "$group.abc T",
            "$group.ab T",
            "$group. T",
            "a",
        ];
        assert_eq!(asked.map(|it| *set.get(it.as_bytes())), [1, 2, 3, 0, 0]);
        assert!(Prefix("$group.a T").problem_for_queues().is_some());
        assert!(Prefix("$group.a").problem().is_some());
    }
}
