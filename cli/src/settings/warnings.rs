//! Warnings about settings that are valid, but probably not what was meant.

use std::collections::BTreeSet;
use std::path::Path;

use zmesh_core::settings::RuleSubject;
use zmesh_core::text::wildcard_hint;
use zmesh_node::findings::catalogue::RULE_INCOMPLETE;
use zmesh_node::settings::{
    ANY_CLIENT, ClientRule, Endpoint, NAME_PLACEHOLDER, NodeConfig, Right, Security, TopicRule,
    client_prefix,
};

use super::{DATA_DIR, Origin, units};

/// The prefix of the subscriptions with which clients name themselves.
const NAMES: &str = "$zmesh.client.";

/// Warnings about settings that are valid but probably unintended, such as a wildcard in a prefix.
pub(super) fn collect(config: &NodeConfig) -> Vec<String> {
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

    let doubled = config.work_queue_rules.iter();
    let doubled = doubled.filter_map(|it| doubled_group_mark(&it.name));
    let incomplete = config.rule_origins.incomplete.iter();
    let incomplete = incomplete.map(|it| format!("{}: {}", it.text, RULE_INCOMPLETE.remedy));
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let hidden = config.endpoints.iter();
    hints
        .chain(patterns)
        .chain(doubled)
        .chain(incomplete)
        .chain(hidden.filter_map(|it| private_folder(it, &mounts)))
        .chain(open.flatten())
        .collect()
}

/// Commands list a group as `$group.GROUP`, which is easily copied into a rule.
fn doubled_group_mark(rule_name: &str) -> Option<String> {
    let (key, text) = RuleSubject::of(rule_name).setting();
    let group = text.strip_prefix("$group.")?;
    Some(format!(
        "work-queue: the rule for {key} {text:?} does not apply to the group {group:?}: write \
         {key} = {group:?}"
    ))
}

/// Under systemd's `PrivateTmp`, the node listens in a folder that no other program sees.
fn private_folder(endpoint: &Endpoint, mounts: &str) -> Option<String> {
    let address = endpoint.address.to_string();
    let (_, path) = address.split_once("ipc://")?;
    let path = Path::new(path);
    let private = mounts.lines().filter(|it| it.contains("/systemd-private-"));
    let mut folders = private.filter_map(|it| it.split(' ').nth(4));
    let folder = folders.find(|it| path.starts_with(it))?;
    Some(format!(
        "endpoint: no program can reach {}, because this service has its own {folder}: see \
         \"ipc:// under systemd\" in docs/install.md",
        path.display()
    ))
}

/// The rules whose `keep-for` a reload shortens.
pub(crate) fn shorter_expiries(old: &NodeConfig, new: &NodeConfig) -> Vec<String> {
    let shorter = |rule: &TopicRule| {
        let matching = old.topic_rules.iter();
        let matching = matching.filter(|it| rule.prefix.starts_with(&it.prefix));
        let before = matching.max_by_key(|it| it.prefix.len())?;
        let time = rule.keep_for?;
        let was_longer = before.keep_for.is_none_or(|it| it > time);
        (before.keep > 0 && was_longer).then(|| {
            format!(
                "topic: once all members have keep-for = {} for {:?}, its older values are erased \
                 at once: if you need them, undo this before you reload the last node",
                units::show_duration(time),
                rule.prefix
            )
        })
    };
    new.topic_rules.iter().filter_map(shorter).collect()
}

/// A flag or variable replaces all rules of its kind, which is easily taken for an addition.
pub(super) fn replaced_rules(
    file: &[Origin],
    variables: &[Origin],
    flags: &[Origin],
) -> Vec<String> {
    const RULES: [&str; 5] = ["topic", "queue", "service", "work-queue", "client"];
    let replaced = |name: &&str| {
        let all = [file, variables, flags].into_iter().flatten();
        let mut given = all.filter(|it| it.setting.name == *name);
        let first = given.next()?;
        let last = given.next_back()?;
        Some(format!(
            "{} has no effect, because {} replaces all these rules: list them in one place",
            first.location, last.location
        ))
    };
    RULES.iter().filter_map(replaced).collect()
}

/// Adding `edition = 2` to the file must not fail in silence.
pub(super) fn overridden_edition(
    file: &[Origin],
    variables: &[Origin],
    flags: &[Origin],
) -> Option<String> {
    let is_edition = |it: &&Origin| it.setting.name == "edition";
    let written = file.iter().find(is_edition)?;
    let winner = flags.iter().chain(variables).find(is_edition)?;
    let [one, other] = [written, winner].map(|it| it.given.number(0..=u64::MAX).ok());
    (one != other).then(|| {
        format!(
            "{} has no effect, because {} overrides it: remove one of them",
            written.location, winner.location
        )
    })
}

/// The package sets this variable, so the author of the file may not know of it.
pub(super) fn overridden_folder(file: &[Origin], variables: &[Origin]) -> Option<String> {
    let is_folder = |it: &&Origin| it.setting.name == DATA_DIR;
    let written = file.iter().find(is_folder)?;
    let variable = variables.iter().find(is_folder)?;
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
         the system topics that it needs, such as \"{NAMES}NAME\"",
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
    if security.rules.is_empty() || has_rule(ANY_CLIENT) {
        return None;
    }

    let clients = security.clients.as_ref()?;
    let name = clients.values().find(|it| !has_rule(it))?;
    Some(format!(
        "client: {name} has no rule, so it may do everything: add one for it, or one with name = \
         \"{ANY_CLIENT}\" for all others"
    ))
}

#[cfg(test)]
mod tests {
    use super::super::Settings;
    use super::super::tests::load;
    use super::*;

    #[test]
    fn a_rule_that_drops_the_settings_of_a_wider_rule_is_named() {
        let wider = "{ prefix = 'mail', attempts = 20 }, \
                     { group-prefix = '', absence = '24h', retry-delay = '1s' }";
        for (rule, expected) in [
            ("name = 'mails'", Some("inherit attempts from")),
            ("prefix = 'mail.'", Some("the rule for prefix \"mail\",")),
            ("name = 'mails', attempts = 5", None),
            ("name = 'mails', attempts = 'default'", None),
            ("name = 'other'", None),
            ("group = 'a'", Some("absence, retry-delay from")),
            ("group = 'a', absence = '30s'", Some("inherit retry-delay")),
        ] {
            let text = format!("work-queue = [{wider}, {{ {rule}, warn-after = '1h' }}]");
            expect_warning(&text, expected);
            expect_warning(&format!("edition = 2\n{text}"), None);
        }
        let services = "service = 'prefix=:deadline=1s:idempotent=yes, a:breaker=1'";
        expect_warning(services, Some("inherit deadline from"));
    }

    #[test]
    fn a_flag_that_replaces_the_rules_of_the_file_is_named() {
        let (file, flag) = ("topic = 'A=keep=1'", [("topic", "B=keep=1")]);
        let warnings = |file| load(file, &[], &flag).unwrap().warnings();
        assert!(warnings(file)[0].contains("--topic B=keep=1 replaces all"));
        assert_eq!(warnings(""), [""; 0]);
    }

    #[test]
    fn a_shorter_keep_for_is_named() {
        let config = |rule| Settings::of_file(&format!("topic = '{rule}'"), "n").unwrap();
        let count =
            |old| shorter_expiries(&config(old).node, &config("AB=keep=1:keep-for=1h").node);
        let before = [
            "A=keep=1",
            "AB=keep=1:keep-for=2h",
            "AB=keep=1:keep-for=1h",
            "C=keep=1",
        ];
        assert_eq!(before.map(|it| count(it).len()), [1, 1, 0, 0]);
    }

    #[test]
    fn a_group_with_the_name_of_its_queue_is_named() {
        let warnings = |group| {
            let text = format!("[[work-queue]]\ngroup = '{group}'");
            collect(&Settings::of_file(&text, "n").unwrap().node)
        };
        assert!(warnings("$group.live")[0].ends_with("write group = \"live\""));
        assert!(warnings("live").is_empty());
    }

    #[cfg(unix)]
    #[test]
    fn an_ipc_address_in_a_private_folder_is_named() {
        let mounts = "96 60 8:1 /tmp/systemd-private-1-zmesh.service-x/tmp /tmp rw - ext4";
        let is_named = |(path, mounts)| {
            let text = format!("endpoint = 'bind=ipc://{path}'");
            let settings = Settings::of_file(&text, "n").unwrap();
            private_folder(&settings.endpoints[0].endpoint, mounts).is_some()
        };
        let cases = [("/tmp/a", mounts), ("/run/a", mounts), ("/tmp/a", "")];
        assert_eq!(cases.map(is_named), [true, false, false]);
    }

    fn expect_warning(file: &str, expected: Option<&str>) {
        let warnings = collect(&Settings::of_file(file, "host").unwrap().node);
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
