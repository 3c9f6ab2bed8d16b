//! Warnings about settings that are valid, but probably not what was meant.

use std::collections::BTreeSet;

use zmesh_core::settings::RuleSubject;
use zmesh_core::text::wildcard_hint;
use zmesh_node::settings::NodeConfig;
use zmesh_node::settings::{
    ANY_CLIENT, ClientRule, NAME_PLACEHOLDER, Right, Security, client_prefix,
};

use super::{DATA_DIR, Origin};

/// The prefix of the subscriptions with which clients name themselves.
const NAMES: &str = "$zmesh.client.";

pub(super) fn of(config: &NodeConfig) -> Vec<String> {
    let rules = &config.security.rules;
    let topics = config.topic_rules.iter().map(|it| ("topic", &it.prefix));
    let queues = config.queue_rules.iter().map(|it| ("queue", &it.prefix));
    let rights = rules
        .iter()
        .flat_map(|rule| Right::ALL.map(|it| rule.prefixes(it)));
    let rights = rights.flatten().flatten().map(|it| ("client", it));
    let hints = topics
        .chain(queues)
        .chain(rights)
        .filter_map(|(setting, prefix)| {
            Some(format!("{setting}: {}", wildcard_hint(prefix.as_bytes())?))
        });
    let open = rules
        .iter()
        .flat_map(|it| [open_rights(it), open_names(it), literal_placeholder(it)]);
    let open = open.chain([without_rule(&config.security)]);
    let services = config.service_rules.iter().map(|it| ("service", &it.name));
    let work = config.work_queue_rules.iter();
    let names = services.chain(work.map(|it| ("work-queue", &it.name)));
    let clients = rules.iter().filter(|it| it.name != ANY_CLIENT);
    let names = names.chain(clients.map(|it| ("client", &it.name)));
    let patterns = names.filter(|(_, name)| wildcard_hint(name.as_bytes()).is_some());
    let patterns = patterns.map(|(setting, name)| {
        let (key, text) = RuleSubject::of(name).setting();
        let prefix = if key.starts_with("group") {
            "group-prefix"
        } else {
            "prefix"
        };
        format!(
            "{setting}: there are no wildcards, so this rule applies only to the {key} {text:?}; \
             a `{prefix}` without * matches several"
        )
    });
    hints.chain(patterns).chain(open.flatten()).collect()
}

/// The package sets this variable, so the author of the file may not know of it.
pub(super) fn overridden_folder(file: &[Origin], variables: &[Origin]) -> Option<String> {
    let is_folder = |it: &&Origin| it.setting.name == DATA_DIR;
    let (written, variable) = (
        file.iter().find(is_folder)?,
        variables.iter().find(is_folder)?,
    );
    (written.given.optional_path() != variable.given.optional_path()).then(|| {
        format!(
            "{} has no effect, because {} overrides it: remove one of them. The Debian package \
             sets the variable in /etc/default/zmesh",
            written.location, variable.location
        )
    })
}

fn open_rights(rule: &ClientRule) -> Option<String> {
    let open = Right::ALL
        .into_iter()
        .filter(|it| rule.prefixes(*it).is_none());
    let open: Vec<&str> = open.map(Right::name).collect();
    let first = open.first()?;
    Some(format!(
        "client: the rule for {} does not restrict {}: list the prefixes that it needs, or write \
         {first} = [] to allow nothing",
        clients_of(rule),
        open.join(", ")
    ))
}

fn open_names(rule: &ClientRule) -> Option<String> {
    let mut prefixes = rule.subscribe.iter().flatten();
    let wide = prefixes.find(|it| !it.is_empty() && NAMES.starts_with(it.as_str()))?;
    Some(format!(
        "client: \"{wide}\" lets {} take the name of any subscriber, and its messages: list \
         the system topics that it needs, such as \"$zmesh.ready\" and \"{NAMES}NAME\"",
        clients_of(rule)
    ))
}

fn literal_placeholder(rule: &ClientRule) -> Option<String> {
    let mut prefixes = Right::ALL
        .into_iter()
        .filter_map(|it| rule.prefixes(it))
        .flatten();
    let prefix = prefixes.find(|it| it.contains(NAME_PLACEHOLDER))?;
    client_prefix(rule).is_none().then(|| {
        format!(
            "client: the rule for {} takes {prefix:?} literally: to fill in the names of its \
             clients, give it a `prefix` instead of a `name`",
            rule.name
        )
    })
}

fn clients_of(rule: &ClientRule) -> String {
    client_prefix(rule).map_or_else(
        || rule.name.clone(),
        |it| format!("clients with the prefix {it:?}"),
    )
}

fn without_rule(security: &Security) -> Option<String> {
    let names = BTreeSet::from_iter(security.expanded_rules().into_iter().map(|it| it.name));
    let has_rule = |name: &str| names.contains(name);
    let clients = security
        .clients
        .as_ref()
        .filter(|_| !security.rules.is_empty())?;
    let name = clients
        .values()
        .find(|it| !has_rule(it) && !has_rule(ANY_CLIENT))?;
    Some(format!(
        "client: {name} has no rule, so it may do everything: add one for it, or one with name = \
         \"{ANY_CLIENT}\" for all others"
    ))
}

#[cfg(test)]
mod tests {
    use super::super::Settings;
    use super::*;

    #[test]
    fn open_rights_and_patterns_are_named() {
        let rest = "request = []\nserve = []\npush = []\nwork = []";
        for (rule, expected) in [
            ("publish = []\nsubscribe = [\"$zmesh.ready\"]", None),
            ("subscribe = []", Some("does not restrict publish:")),
            (
                "publish = []\nsubscribe = [\"$zmesh.\"]",
                Some("take the name of any"),
            ),
            ("publish = [\"{name}.\"]\nsubscribe = []", Some("literally")),
            ("publish = [\"A.>\"]\nsubscribe = []", Some("no wildcards")),
        ] {
            let text = format!("[[client]]\nname = \"*\"\n{rule}\n{rest}");
            let warnings = of(&Settings::of_file(&text, "host").unwrap().node);
            assert_eq!(warnings.len(), expected.iter().len(), "{warnings:?}");
            assert!(
                expected.is_none_or(|it| warnings[0].contains(it)),
                "{warnings:?}"
            );
        }
    }
}
