//! Warnings about settings that are valid, but probably not what was meant.

use std::collections::BTreeSet;

use zmesh_core::settings::{RuleSubject, WorkQueueRule};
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
        let prefix = prefix_key(key);
        format!(
            "{setting}: there are no wildcards, so this rule applies only to the {key} {text:?}; \
             a `{prefix}` without * matches several"
        )
    });
    let work = &config.work_queue_rules;
    let dropped = work.iter().filter_map(|it| dropped_settings(it, work));
    hints
        .chain(patterns)
        .chain(dropped)
        .chain(open.flatten())
        .collect()
}

/// Rules are not combined. So a group's own rule, even with only `warn-after`, shortens the
/// `absence` from `zmesh init` to 30 s, and the group misses messages in the next deployment.
fn dropped_settings(rule: &WorkQueueRule, all: &[WorkQueueRule]) -> Option<String> {
    let wider = wider_rule(rule, all)?;
    let sets_retries = |it: &WorkQueueRule| {
        let times = [it.jobs.retry_delay, it.jobs.max_retry_delay, it.jobs.outage];
        it.own_attempts().is_some() || times.iter().any(Option::is_some)
    };
    let drops_absence = wider.absence.is_some() && rule.absence.is_none();
    let dropped = match (drops_absence, sets_retries(wider) && !sets_retries(rule)) {
        (true, true) => "`absence` and the retry settings",
        (true, false) => "`absence`",
        (false, true) => "the retry settings",
        (false, false) => return None,
    };
    Some(format!(
        "work-queue: the rule for {} does not inherit {dropped} from the rule for {}, and uses \
         the defaults: copy the lines that it needs",
        RuleSubject::of(&rule.name),
        RuleSubject::of(&wider.name)
    ))
}

/// The rule that the queues or groups of `rule` would follow without it.
fn wider_rule<'a>(rule: &WorkQueueRule, all: &'a [WorkQueueRule]) -> Option<&'a WorkQueueRule> {
    let (key, text) = RuleSubject::of(&rule.name).setting();
    let covers = |it: &&WorkQueueRule| {
        let (other_key, prefix) = RuleSubject::of(&it.name).setting();
        it.name != rule.name && other_key == prefix_key(key) && text.starts_with(prefix)
    };
    all.iter().filter(covers).max_by_key(|it| it.name.len())
}

/// The setting that selects several subjects of the kind that `key` selects, such as `group`.
fn prefix_key(key: &str) -> &'static str {
    match key.starts_with("group") {
        true => "group-prefix",
        false => "prefix",
    }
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
    fn a_rule_that_drops_the_settings_of_a_wider_rule_is_named() {
        let wider = "{ prefix = 'mail', attempts = 20 }, \
                     { group-prefix = '', absence = '24h', retry-delay = '1s' }";
        for (rule, expected) in [
            ("name = 'mails'", Some("inherit the retry settings from")),
            ("prefix = 'mail.'", Some("the rule for prefix \"mail\",")),
            ("name = 'mails', attempts = 5", None),
            ("name = 'other'", None),
            ("group = 'a'", Some("`absence` and the retry settings")),
            ("group-prefix = 'a', attempts = 1", Some("`absence` from")),
            ("group = 'a', absence = '30s', outage = '1h'", None),
        ] {
            let text = format!("work-queue = [{wider}, {{ {rule}, warn-after = '1h' }}]");
            expect_warning(&text, expected);
        }
    }

    fn expect_warning(file: &str, expected: Option<&str>) {
        let warnings = of(&Settings::of_file(file, "host").unwrap().node);
        assert_eq!(warnings.len(), expected.iter().len(), "{warnings:?}");
        assert!(
            expected.is_none_or(|it| warnings[0].contains(it)),
            "{warnings:?}"
        );
    }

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
            expect_warning(&text, expected);
        }
    }
}
