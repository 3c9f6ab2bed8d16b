//! Settings from `ZMESH_*` variables.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Result, bail};

use super::catalogue::{SETTINGS, variable};
use super::given::Given;
use super::{Origin, nearest, service_links};

/// Variables that are not settings of a node: `--config`, and flags of other commands.
const CONFIG: &str = "ZMESH_CONFIG";
const OF_COMMANDS: [&str; 3] = ["ZMESH_NODE", "ZMESH_SERVER_KEY", "ZMESH_TLS_CA"];

/// The settings from the variables.
pub(super) struct Variables {
    /// `ZMESH_CONFIG`.
    pub(super) config: Option<PathBuf>,
    /// The settings, in the order of the catalogue.
    pub(super) settings: Vec<Origin>,
}

/// Reads the settings.
pub(super) fn read(variables: &[(OsString, OsString)]) -> Result<Variables> {
    let ignored = ignored(variables);
    let ours = ours(variables).filter(|(name, _)| !ignored.contains(name));
    let ours: Vec<(&str, &OsString)> = ours.collect();
    for (name, _) in &ours {
        let known = *name == CONFIG
            || OF_COMMANDS.contains(name)
            || SETTINGS.iter().any(|setting| setting.variable() == *name);
        if !known {
            bail!("{}", unknown(name));
        }
    }
    let value_of = |wanted: &str| {
        ours.iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, v)| *v)
    };
    let mut settings = Vec::new();
    for setting in &SETTINGS {
        let name = setting.variable();
        let Some(value) = value_of(&name) else {
            continue;
        };
        let Some(text) = value.to_str() else {
            bail!("{name} is not UTF-8 text: unset it or write it anew");
        };
        let given = Given::Text(text.to_string());
        let location = format!("{name}={}", given.shown());
        settings.push(Origin {
            setting,
            given,
            location,
        });
    }
    Ok(Variables {
        config: value_of(CONFIG).map(PathBuf::from),
        settings,
    })
}

/// Names of ignored variables, which Kubernetes or Docker has set.
pub(super) fn ignored(variables: &[(OsString, OsString)]) -> Vec<&str> {
    let texts = ours(variables).filter_map(|(name, value)| Some((name, value.to_str()?)));
    service_links::names(&texts.collect::<Vec<_>>())
}

/// Every variable whose name begins with `ZMESH_`; an empty one counts as unset.
fn ours(variables: &[(OsString, OsString)]) -> impl Iterator<Item = (&str, &OsString)> {
    variables
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .filter_map(|(name, value)| Some((name.to_str()?, value)))
        .filter(|(name, _)| name.starts_with("ZMESH_"))
}

fn unknown(name: &str) -> String {
    let names: Vec<String> = SETTINGS
        .iter()
        .map(|setting| setting.variable())
        .chain([variable("config"), variable("node")])
        .collect();
    let wrong = name.to_lowercase();
    let lower: Vec<String> = names.iter().map(|name| name.to_lowercase()).collect();
    let best = nearest(&wrong.replace('_', "-"), lower.iter().map(String::as_str))
        .map(str::to_uppercase)
        .unwrap_or_default();
    format!("unknown variable {name}; the nearest that exists is {best}")
}
