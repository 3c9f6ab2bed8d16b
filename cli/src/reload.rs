//! Reloads the settings of a running node at a SIGHUP.

use std::sync::{Arc, Mutex};

use zmesh_node::{Reload, ReloadHandle};

use crate::local_token::LocalToken;
use crate::logging::Filter;
use crate::settings::catalogue::SETTINGS;
use crate::settings::{Settings, Sources, print};

/// Settings that a running node can change. All others need a restart.
pub(crate) const RELOADED: [&str; 17] = [
    "queue-size",
    "queue-budget",
    "queue-policy",
    "queue",
    "topic",
    "kept-size",
    "service",
    "work-queue",
    "drain-timeout",
    "http-host",
    "key",
    "clients",
    "client",
    "plain-clients",
    "plain-nodes",
    "http-token",
    "log",
];

/// Maximum length of a value in the log and in events.
const SHOWN_CHARS: usize = 1000;

/// Reloads the settings of a running node.
pub(crate) struct Reloader {
    sources: Sources,
    filter: Filter,
    token: Arc<LocalToken>,
    node: ReloadHandle,
    /// The current settings.
    settings: Mutex<Settings>,
}

impl Reloader {
    /// A reloader for a node that was started with these settings from these sources.
    pub(crate) fn new(
        sources: Sources,
        settings: Settings,
        filter: Filter,
        token: Arc<LocalToken>,
        node: ReloadHandle,
    ) -> Self {
        Self {
            sources,
            filter,
            token,
            node,
            settings: Mutex::new(settings),
        }
    }

    /// Reads every source again, and reports the result to the node. Returns `false` if the
    /// settings were refused.
    pub(crate) fn reload(&self) -> bool {
        let mut settings = match self.settings.lock() {
            Ok(settings) => settings,
            Err(poisoned) => poisoned.into_inner(),
        };
        let reload = match Settings::load(&self.sources) {
            Err(error) => Reload::Refused(format!("{error:#}")),
            Ok(new) => self.apply(&mut settings, new),
        };
        let accepted = !matches!(reload, Reload::Refused(_));
        self.node.reload(reload);
        accepted
    }

    /// Applies all changes, or none if one of them is refused.
    fn apply(&self, settings: &mut Settings, new: Settings) -> Reload {
        let changes = match compare(settings, &new) {
            Ok(changes) if changes.is_empty() => return Reload::Unchanged,
            Ok(changes) => changes,
            Err(why) => return Reload::Refused(why),
        };
        if let Err(error) = new.node.check() {
            return Reload::Refused(error.to_string());
        }
        if let Err(error) = self.filter.set(&new.log) {
            return Reload::Refused(format!("{error:#}"));
        }
        *settings = new;
        self.token.update(&settings.node.security);
        Reload::Changed {
            config: Box::new(settings.node.clone()),
            changes,
        }
    }
}

/// Describes the changes. The error lists changes that need a restart.
fn compare(old: &Settings, new: &Settings) -> Result<String, String> {
    let changed = SETTINGS.iter().filter_map(|setting| {
        let [before, now] = [old, new].map(|settings| print::value(setting, settings));
        let change = || format!("{} {} -> {}", setting.name, cut(&before), cut(&now));
        (before != now).then(|| (setting.name, change()))
    });
    let (free, fixed): (Vec<_>, Vec<_>) = changed.partition(|(name, _)| RELOADED.contains(name));
    let list = |changes: Vec<(&str, String)>| {
        let changes = changes.into_iter().map(|(_, change)| change);
        changes.collect::<Vec<String>>().join(", ")
    };
    if rep_ports(old) != rep_ports(new) {
        return Err("service: a rep-port needs a start: restart the node for that".into());
    }
    if pull_ports(old) != pull_ports(new) {
        return Err("work-queue: a pull-port needs a start: restart the node for that".into());
    }
    if fixed.is_empty() && free.is_empty() && old.node.security != new.node.security {
        return Ok("the files of keys and clients".into());
    }
    if fixed.is_empty() {
        return Ok(list(free));
    }
    Err(format!(
        "{}: restart the node for that, or put it back as it was",
        list(fixed)
    ))
}

/// Services that have their own ports.
fn rep_ports(settings: &Settings) -> Vec<(&str, u16)> {
    let rules = settings.node.service_rules.iter();
    let with_port = rules.filter_map(|rule| Some((rule.name.as_str(), rule.rep_port?)));
    with_port.collect()
}

/// Work queues that have their own ports.
fn pull_ports(settings: &Settings) -> Vec<(&str, u16)> {
    let rules = settings.node.work_queue_rules.iter();
    let with_port = rules.filter_map(|rule| Some((rule.name.as_str(), rule.pull_port?)));
    with_port.collect()
}

/// The beginning of a value, because log lines and events must stay short, even with thousands of
/// rules.
fn cut(value: &str) -> String {
    match value.char_indices().nth(SHOWN_CHARS) {
        None => value.into(),
        Some((end, _)) => format!("{}…", &value[..end]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Settings {
        Settings::of_file(text, "host").expect("good settings")
    }

    #[test]
    fn every_reloadable_setting_exists() {
        for name in RELOADED {
            assert!(SETTINGS.iter().any(|it| it.name == name), "{name}");
        }
    }

    #[test]
    fn a_long_value_is_truncated() {
        let rule = |index| format!("[[queue]]\nprefix = \"Ä{index}\"\npolicy = \"block\"\n");
        let rules: String = (0..250).map(rule).collect();
        let changes = compare(&settings(""), &settings(&rules)).expect("allowed");
        assert_eq!(
            changes.chars().count(),
            "queue [] -> …".chars().count() + 1000
        );
        assert!(
            changes.starts_with("queue [] -> [ { prefix = \"Ä0\""),
            "{changes}"
        );
    }

    #[test]
    fn a_change_names_the_setting_with_both_values() {
        let old = settings("queue-size = \"1MiB\"\nport = 7000");
        let new = "queue-size = \"2MiB\"\nlog = \"debug\"\n";
        let rule = "[[queue]]\nprefix = \"A\"\npolicy = \"block\"\n";
        assert_eq!(compare(&old, &old), Ok(String::new()));
        assert_eq!(
            compare(&old, &settings(&format!("{new}port = 7000\n{rule}"))),
            Ok("queue-size \"1MiB\" -> \"2MiB\", \
                queue [] -> [ { prefix = \"A\", policy = \"block\" }, ], \
                log \"info\" -> \"debug\""
                .into()),
        );
        let refused = compare(&old, &settings(&format!("{new}zone = \"z\"")));
        assert_eq!(
            refused,
            Err(
                "zone \"\" -> \"z\", port 7000 -> 5555: restart the node for that, or put it back \
                 as it was"
                    .into()
            ),
        );
    }
}
