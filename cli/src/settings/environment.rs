//! Settings from `ZMESH_*` variables.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Result, bail};

use super::catalogue::{SETTINGS, variable};
use super::given::Given;
use super::{Origin, security, service_links};

/// Variables that are not settings of a node: `--config`, and flags of other commands.
const CONFIG: &str = "ZMESH_CONFIG";
const OF_COMMANDS: [&str; 3] = ["ZMESH_NODE", "ZMESH_SERVER_KEY", "ZMESH_TLS_CA"];

/// The usual name for the path of the program. It only looks like a misspelt `ZMESH_BIND`.
const PROGRAM: &str = "ZMESH_BIN";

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
    let relevant: Vec<(&str, &OsString)> = zmesh_variables(variables)
        .filter(|(name, _)| !ignored.contains(name))
        .collect();
    for name in unknown(variables) {
        if let Some(intended) = intended(name) {
            bail!("unknown variable {name}; the nearest that exists is {intended}");
        }
    }

    let value_of = |wanted: &str| {
        relevant
            .iter()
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
        let location = format!("{name}={}", given.shown_for(setting.name));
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

/// A warning about variables that look like settings but are not.
pub(super) fn warning(variables: &[(OsString, OsString)]) -> Option<String> {
    let links = "Kubernetes or Docker sets for a service whose name begins with zmesh (to avoid \
                 them, set `enableServiceLinks: false` in the pod's spec)";
    let others = "are not settings (`zmesh node --help` lists these)";
    let kinds = [(links, ignored(variables)), (others, unknown(variables))];
    kinds
        .iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(kind, names)| format!("ignored variables that {kind}: {}", names.join(", ")))
        .reduce(|one, other| format!("{one}; {other}"))
}

/// Names of ignored variables, which Kubernetes or Docker has set.
fn ignored(variables: &[(OsString, OsString)]) -> Vec<&str> {
    let texts =
        zmesh_variables(variables).filter_map(|(name, value)| Some((name, value.to_str()?)));
    service_links::names(&texts.collect::<Vec<_>>())
}

/// Every variable whose name begins with `ZMESH_`; an empty one counts as unset.
fn zmesh_variables(variables: &[(OsString, OsString)]) -> impl Iterator<Item = (&str, &OsString)> {
    variables
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .filter_map(|(name, value)| Some((name.to_str()?, value)))
        .filter(|(name, _)| name.starts_with("ZMESH_"))
}

/// The variables that a node reads.
fn known() -> impl Iterator<Item = String> {
    SETTINGS
        .iter()
        .map(|setting| setting.variable())
        .chain([CONFIG.into()])
}

/// Names that belong neither to this program nor to Kubernetes or Docker.
fn unknown(variables: &[(OsString, OsString)]) -> Vec<&str> {
    let ignored = ignored(variables);
    let names = zmesh_variables(variables)
        .map(|(name, _)| name)
        .filter(|name| !ignored.contains(name) && !OF_COMMANDS.contains(name));
    names.filter(|name| known().all(|it| it != *name)).collect()
}

/// The setting that an unknown variable is clearly meant to be. If it were ignored, the node could
/// run without its key or its disk.
fn intended(name: &str) -> Option<String> {
    let name = name.to_uppercase();
    let stem = name.strip_suffix("_FILE").or(name.strip_suffix("_PATH"));
    let mut secrets = security::PATHS.iter().map(|it| variable(it));
    let misspelt = known().find(|it| name != PROGRAM && strsim::osa_distance(&name, it) <= 1);
    misspelt.or_else(|| secrets.find(|it| stem == Some(it)))
}
