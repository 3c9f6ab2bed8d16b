//! Reloads the settings of a running node, at a SIGHUP or for `zmesh reload`.

#[cfg(unix)]
pub(crate) mod socket;

use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use zmesh_node::{Reload, ReloadHandle};

use crate::local_token::LocalToken;
use crate::logging::Filter;
use crate::settings::catalogue::SETTINGS;
use crate::settings::{Settings, Sources, print, warnings};

/// Settings that a running node can change. All others need a restart.
pub(crate) const RELOADED: [&str; 33] = [
    "edition",
    "seed",
    "min-copies",
    "queue-size",
    "queue-budget",
    "queue-policy",
    "queue",
    "topic",
    "kept-size",
    "service",
    "work-queue",
    "link-compression",
    "drain-timeout",
    "edge-warn-after",
    "http-host",
    "endpoint",
    "tunnel",
    "key",
    "clients",
    "client",
    "unlisted-rights",
    "plain-clients",
    "plain-nodes",
    "http-token",
    "http-origin",
    "tls-cert",
    "tls-key",
    "uplink-key",
    "uplink-server-key",
    "uplink-proxy-password-file",
    "uplink-ca",
    "mute",
    "log",
];

/// Maximum length of a value in the log and in events.
const SHOWN_CHARS: usize = 1000;

/// A reload that the node has accepted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Applied {
    /// The settings with their old and new values. Empty if nothing has changed.
    pub(crate) changes: String,
    pub(crate) warnings: Vec<String>,
}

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

    /// Reads every source again, and reports the result to the node. The error says why the
    /// settings were refused.
    pub(crate) fn reload(&self) -> Result<Applied, String> {
        let mut settings = match self.settings.lock() {
            Ok(settings) => settings,
            Err(poisoned) => poisoned.into_inner(),
        };
        let refuse = |why: &String| self.node.reload(Reload::Refused(why.clone()));
        self.apply(&mut settings).inspect_err(refuse)
    }

    /// Applies all changes, or none if one of them is refused.
    fn apply(&self, settings: &mut Settings) -> Result<Applied, String> {
        let new = Settings::load(&self.sources).map_err(|error| format!("{error:#}"))?;
        let changes = describe_changes(settings, &new)?;
        let mut warnings = new.warnings();
        if changes.is_empty() {
            self.node.reload(Reload::Unchanged);
            return Ok(Applied { changes, warnings });
        }
        new.check(Some(settings))
            .map_err(|error| error.to_string())?;
        self.filter.set(&new.log).map_err(|it| format!("{it:#}"))?;

        for text in warnings::shorter_expiries(&settings.node, &new.node) {
            tracing::warn!("{text}");
            warnings.push(text);
        }
        *settings = new;
        self.token.update(&settings.node.security);
        self.node.apply(settings.node.clone(), changes.clone());
        Ok(Applied { changes, warnings })
    }
}

/// Describes the changes. The error lists changes that need a restart.
fn describe_changes(old: &Settings, new: &Settings) -> Result<String, String> {
    let (reloadable, needs_restart): (Vec<_>, Vec<_>) = SETTINGS
        .iter()
        .filter_map(|setting| {
            let [before, now] = [old, new].map(|settings| print::value(setting, settings));
            let change = || {
                format!(
                    "{} {} -> {}",
                    setting.name,
                    truncate(&before),
                    truncate(&now)
                )
            };
            (before != now).then(|| (setting.name, change()))
        })
        .partition(|(name, _)| RELOADED.contains(name));
    let list = |changes: Vec<(&str, String)>| {
        changes
            .into_iter()
            .map(|(_, change)| change)
            .collect::<Vec<String>>()
            .join(", ")
    };
    let have_files_changed = old.node.security != new.node.security
        || old.node.endpoints != new.node.endpoints
        || old.node.uplink != new.node.uplink;
    if needs_restart.is_empty() && reloadable.is_empty() && have_files_changed {
        return Ok("the files of keys and clients".into());
    }
    if needs_restart.is_empty()
        && reloadable.is_empty()
        && old.node.rule_origins != new.node.rule_origins
    {
        return Ok("the keys that rules set".into());
    }
    if needs_restart.is_empty() {
        return Ok(list(reloadable));
    }

    Err(format!(
        "{}: restart the node for that, or put it back as it was",
        list(needs_restart)
    ))
}

/// The beginning of a value, because log lines and events must stay short, even with thousands of
/// rules.
fn truncate(value: &str) -> String {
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
    fn endpoints_and_ports_of_workers_can_change() {
        for new in [
            "endpoint = \"bind=tcp://*:1\"",
            "service = \"a:rep-port=1\"",
            "work-queue = \"a:pull-port=1\"",
        ] {
            let changes = describe_changes(&settings(""), &settings(new)).expect("allowed");
            assert!(changes.contains(" [] -> [ {"), "{changes}");
        }
    }

    #[test]
    fn a_new_key_in_the_file_of_an_endpoint_or_the_hub_is_a_change() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("feed.key");
        for start in [
            "endpoint = 'connect=tcp://feed:1,socket=PUB,server-key=",
            "uplink = 'hub:1'\nuplink-server-key = '",
        ] {
            let [old, new] = [7, 8].map(|byte| {
                let pair = zmesh_node::keys::KeyPair::of_secret([byte; 32]);
                std::fs::write(&path, pair.public_file()).expect("written");
                let mut settings = settings(&format!("{start}{}'", path.display()));
                settings.read_files().expect("read");
                settings
            });
            assert_eq!(
                describe_changes(&old, &new),
                Ok("the files of keys and clients".into())
            );
        }
    }

    #[test]
    fn a_long_value_is_truncated() {
        let rule = |index| format!("[[queue]]\nprefix = \"Ä{index}\"\npolicy = \"block\"\n");
        let rules: String = (0..250).map(rule).collect();
        let changes = describe_changes(&settings(""), &settings(&rules)).expect("allowed");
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
        assert_eq!(describe_changes(&old, &old), Ok(String::new()));
        assert_eq!(
            describe_changes(&old, &settings(&format!("{new}port = 7000\n{rule}"))),
            Ok("queue-size \"1MiB\" -> \"2MiB\", \
                queue [] -> [ { prefix = \"A\", policy = \"block\" }, ], \
                log \"info\" -> \"debug\""
                .into()),
        );
        let refused = describe_changes(&old, &settings(&format!("{new}zone = \"z\"")));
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
