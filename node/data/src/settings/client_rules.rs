//! Prefix rules, which apply to all clients whose names begin with a prefix. Each such client gets
//! its own copy of the rule, with the client's name in place of a placeholder.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{ClientRule, ConfigError, Right, RuleSubject, Security};

/// In a prefix rule, this placeholder stands for the client's name. In a rule with a `name`, it is
/// ordinary text.
pub const NAME_PLACEHOLDER: &str = "{name}";

/// A list of prefixes that contains this word allows everything. No topic, service or queue can
/// have this name. The word has that meaning only in the settings, so a token cannot use it to
/// widen its rule.
pub const EVERYTHING: &str = "$zmesh.all";

/// Whether a client's name can replace the placeholder. A plain name contains none of the
/// separators that must follow the placeholder, so one client's prefix never covers another
/// client's.
pub fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(is_plain)
}

fn is_plain(it: char) -> bool {
    it.is_ascii_alphanumeric() || it == '-' || it == '_'
}

/// The prefix of the client names that a rule applies to, or `None` if it is no prefix rule.
pub fn client_prefix(rule: &ClientRule) -> Option<&str> {
    match RuleSubject::of(&rule.name) {
        RuleSubject::Prefix(prefix) => Some(prefix),
        RuleSubject::Name(_) | RuleSubject::Group(_) => None,
    }
}

impl Security {
    /// All rules, with each prefix rule replaced by one copy for each of its clients. The result
    /// has the rules for single clients, and any rule for all other clients.
    pub fn expanded_rules(&self) -> Vec<ClientRule> {
        let mut copies: Vec<_> = self
            .named_by_prefix()
            .into_iter()
            .map(|(index, name)| {
                let copy = for_client(&self.rules[index], name);
                (index, copy)
            })
            .collect();
        let single = self.rules.iter().cloned().enumerate();
        copies.extend(single.filter(|(_, rule)| client_prefix(rule).is_none()));
        // Keep the order of the settings. If several rules list the same prefix, its topics and
        // queues count against the memory share of the first rule.
        copies.sort_by_key(|(index, _)| *index);
        copies
            .into_iter()
            .map(|(_, rule)| expand_wildcards(rule))
            .collect()
    }

    /// The clients that have no rule of their own but match a prefix rule. Each pair has the index
    /// of the rule with the longest matching prefix, and the client's name.
    fn named_by_prefix(&self) -> BTreeSet<(usize, &str)> {
        let own: BTreeSet<_> = self.rules.iter().map(|it| &it.name).collect();
        let mut prefixes: Vec<_> = self
            .rules
            .iter()
            .enumerate()
            .filter_map(|(index, rule)| Some((index, client_prefix(rule)?)))
            .collect();
        prefixes.sort_by_key(|(_, prefix)| Reverse(prefix.len()));
        self.clients
            .iter()
            .flat_map(|it| it.values())
            .filter(|it| !own.contains(it))
            .filter_map(|name| {
                let (index, _) = prefixes
                    .iter()
                    .find(|(_, prefix)| name.starts_with(prefix))?;
                Some((*index, name.as_str()))
            })
            .collect()
    }

    /// Checks that rules with a prefix have a folder of clients and use the placeholder correctly,
    /// and that each client's name can replace the placeholder.
    pub(super) fn check_prefix_rules(&self) -> Result<(), ConfigError> {
        let refuse = |setting, problem| Err(ConfigError { setting, problem });
        for rule in self.rules.iter().filter(|it| client_prefix(it).is_some()) {
            if self.clients.is_none() {
                let problem = "a rule with a prefix needs the names of the clients: set clients \
                               to the folder with their keys";
                return refuse("client", problem.into());
            }
            if let Some(problem) = prefixes(rule).find_map(|it| placeholder_problem(it)) {
                return refuse("client", problem);
            }
        }

        let mut named = self.named_by_prefix().into_iter();
        match named.find(|(index, name)| !fits(&self.rules[*index], name)) {
            None => Ok(()),
            Some((_, name)) => refuse(
                "clients",
                format!(
                    "{name:?} cannot replace {NAME_PLACEHOLDER} in its rule: rename its file to \
                     ASCII letters, digits, - and _, or give it a rule of its own"
                ),
            ),
        }
    }
}

/// Replaces each list that contains [`EVERYTHING`] with `None`, which means no restriction.
fn expand_wildcards(mut rule: ClientRule) -> ClientRule {
    let lists = [
        &mut rule.publish,
        &mut rule.subscribe,
        &mut rule.request,
        &mut rule.serve,
        &mut rule.push,
        &mut rule.work,
    ];
    for list in lists {
        list.take_if(|all| all.iter().any(|it| it == EVERYTHING));
    }
    rule
}

fn prefixes(rule: &ClientRule) -> impl Iterator<Item = &String> {
    Right::ALL
        .into_iter()
        .filter_map(|it| rule.prefixes(it))
        .flatten()
}

fn placeholder_problem(prefix: &str) -> Option<String> {
    let mut parts = prefix.split(NAME_PLACEHOLDER);
    if parts.clone().any(|it| it.contains(['{', '}'])) {
        return Some(format!(
            "{prefix:?} has an unknown placeholder: write {NAME_PLACEHOLDER}"
        ));
    }
    parts.next();
    let is_separator_missing = parts.any(|it| it.chars().next().is_none_or(is_plain));
    is_separator_missing.then(|| {
        format!(
            "{prefix:?} would also give shop1 the names of clients such as shop10 or shop1-b: let \
             a separator such as . or / follow {NAME_PLACEHOLDER}"
        )
    })
}

fn fits(rule: &ClientRule, name: &str) -> bool {
    is_plain_name(name) || !prefixes(rule).any(|it| it.contains(NAME_PLACEHOLDER))
}

fn for_client(rule: &ClientRule, name: &str) -> ClientRule {
    if !fits(rule, name) {
        return ClientRule::nothing(name);
    }
    let [publish, subscribe, request, serve, push, work] = Right::ALL.map(|right| {
        let replaced = rule
            .prefixes(right)?
            .iter()
            .map(|it| it.replace(NAME_PLACEHOLDER, name));
        Some(replaced.collect())
    });
    ClientRule {
        name: name.into(),
        publish,
        subscribe,
        request,
        serve,
        push,
        work,
        idempotency_scope: rule.idempotency_scope.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::RuleSubject::Prefix;
    use super::*;
    use crate::keys::KeyPair;

    fn security(rules: &[(RuleSubject<'_>, &str)], names: &[&str]) -> Security {
        let rules = rules.iter().map(|(subject, prefix)| ClientRule {
            publish: Some(vec![prefix.to_string()]),
            ..ClientRule::nothing(&subject.rule_name())
        });
        let keys = names.iter().map(|it| (KeyPair::generate().public, it));
        Security {
            rules: rules.collect(),
            clients: Some(keys.map(|(key, name)| (key, name.to_string())).collect()),
            ..Security::default()
        }
    }

    #[test]
    fn a_name_cannot_reach_into_the_prefixes_of_another() {
        for (prefix, name, expected) in [
            ("a.{name}.{name}/", "shop-1_b", ""),
            ("a", "shop1.b", ""),
            ("{name}", "shop1", "separator"),
            ("{name}-", "shop1", "separator"),
            ("{name}{name}.", "shop1", "separator"),
            ("{client}.", "shop1", "unknown placeholder"),
            ("{name}.", "shop1.b", "rename its file"),
            ("{name}.", "$zmesh", "rename its file"),
        ] {
            let checked = security(&[(Prefix(""), prefix)], &[name]).check_prefix_rules();
            let problem = checked.err().map(|it| it.problem).unwrap_or_default();
            let is_expected =
                problem.contains(expected) && problem.is_empty() == expected.is_empty();
            assert!(is_expected, "{prefix} for {name}: {problem}");
        }
    }

    #[test]
    fn only_the_word_for_everything_allows_all() {
        let allows = |prefix| {
            let rules = security(&[(Prefix(""), prefix)], &["a"]).expanded_rules();
            [Right::Publish, Right::Push].map(|it| rules[0].allows(it, b"topic"))
        };
        assert_eq!(allows(EVERYTHING), [true, false]);
        assert_eq!(allows("$zmesh."), [false, false]);
    }

    #[test]
    fn a_rule_with_a_prefix_needs_the_folder_of_clients() {
        let mut security = security(&[(Prefix("shop"), "a")], &[]);
        security.clients = None;
        assert!(security.check_prefix_rules().is_err());
    }
}
