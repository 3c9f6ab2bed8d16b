//! The settings of a node. Flags have priority over `ZMESH_*` variables, these over a TOML file,
//! and this over the defaults.

pub(crate) mod catalogue;
mod editions;
pub(crate) mod endpoints;
mod environment;
mod file;
pub(crate) mod given;
mod memory;
mod named;

pub(crate) mod print;
pub mod reference;
mod rules;
pub(crate) mod security;
mod service_links;
mod services;
mod tables;
mod topics;
pub(crate) mod tunnels;
pub(crate) mod warnings;
mod work_queues;

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use catalogue::{DATA_DIR, SETTINGS, Setting};
use editions::WrittenRules;
use endpoints::EndpointSetting;
use given::Given;
use security::KeyFiles;
use zmesh_node::Node;
pub(crate) use zmesh_node::settings::units;
use zmesh_node::settings::{ANY_CLIENT, Endpoint, NodeConfig};

/// All settings of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The settings of the node library.
    pub(crate) node: NodeConfig,
    /// The log filter, such as `info`.
    pub(crate) log: String,
    /// The log format.
    pub(crate) log_format: LogFormat,
    /// The paths of the keys.
    pub(crate) key_files: KeyFiles,
    /// Whether [`Self::read_files`] gives each right that a rule leaves out an empty list.
    pub(crate) denies_unlisted: bool,
    /// The endpoints. [`Self::read_files`] adds them to `node`, with their keys.
    pub(crate) endpoints: Vec<EndpointSetting>,
    /// The tunnels, which follow the endpoints in `node`.
    pub(crate) tunnels: Vec<Endpoint>,
    /// The rules for services and work queues, as written. `node` has their resolved form.
    written: WrittenRules,
    /// Warnings about the sources, which [`Self::read_files`] logs.
    overridden: Vec<String>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// One short line for a person.
    Text,
    /// One JSON object a line.
    Json,
}

impl LogFormat {
    pub(crate) const ALL: [(&'static str, Self); 2] = [("text", Self::Text), ("json", Self::Json)];
}

/// A value with its source, for error messages.
struct Origin {
    setting: &'static Setting,
    given: Given,
    /// Such as `zmesh.toml:3: port = 99999`.
    location: String,
}

/// The sources of the settings: those of the process, or test data.
#[derive(Default)]
pub(crate) struct Sources {
    /// Flags as given, in the order of the catalogue.
    pub(crate) flags: Vec<(&'static str, Given)>,
    /// `--config FILE`.
    pub(crate) file: Option<PathBuf>,
    /// All variables of the process.
    pub(crate) variables: Vec<(OsString, OsString)>,
    /// The memory that the system allows the node.
    pub(crate) memory: Option<usize>,
}

impl Sources {
    /// Adds the limit of memory of this process.
    pub(crate) fn in_this_process(self) -> Self {
        let memory = memory::limit();
        Self { memory, ..self }
    }

    /// The file of settings, from the flag or the variable.
    pub(crate) fn config(&self) -> Option<PathBuf> {
        let variable = || environment::read(&self.variables).ok()?.config;
        self.file.clone().or_else(variable)
    }

    /// A warning about variables that look like settings but are not.
    pub(crate) fn warning(&self) -> Option<String> {
        environment::warning(&self.variables)
    }
}

impl Settings {
    /// The defaults, without a name yet.
    pub(crate) fn defaults() -> Self {
        Self {
            node: NodeConfig::named(""),
            log: "info".into(),
            log_format: LogFormat::Text,
            key_files: KeyFiles::default(),
            denies_unlisted: false,
            endpoints: Vec::new(),
            tunnels: Vec::new(),
            written: WrittenRules::default(),
            overridden: Vec::new(),
        }
    }

    /// Reads all sources in increasing priority, and checks the result, with the files that it
    /// names.
    pub(crate) fn load(sources: &Sources) -> Result<Self> {
        let mut settings = Self::without_files(sources)?;
        settings.read_files()?;
        Ok(settings)
    }

    /// Reads the settings, but not the files with keys and passwords.
    pub(crate) fn without_files(sources: &Sources) -> Result<Self> {
        let variables = environment::read(&sources.variables)?;
        let path = sources.file.as_deref().or(variables.config.as_deref());
        let from_file = path.map_or_else(|| Ok(Vec::new()), file::read)?;
        let folder = path.and_then(Path::parent).unwrap_or(Path::new(""));
        let from_file = from_file.into_iter().map(|origin| Origin {
            given: match origin.setting.name {
                tunnels::NAME => tunnels::resolve_paths(origin.given, folder),
                endpoints::NAME => endpoints::resolve_paths(origin.given, folder),
                DATA_DIR if origin.given.optional_path() != Ok(None) => origin.given.within(folder),
                name if security::PATHS.contains(&name) => origin.given.within(folder),
                _ => origin.given,
            },
            ..origin
        });

        let from_file = Vec::from_iter(from_file);
        let from_flags = flag_origins(&sources.flags)?;
        let mut overridden = warnings::replaced_rules(&from_file, &variables.settings, &from_flags);
        overridden.extend(warnings::overridden_folder(&from_file, &variables.settings));
        overridden.extend(warnings::overridden_edition(
            &from_file,
            &variables.settings,
            &from_flags,
        ));

        let given = from_file
            .into_iter()
            .chain(variables.settings)
            .chain(from_flags);
        let host_name = || host_name(Path::new("/proc/sys/kernel/hostname"));
        let settings = Self::from_origins(given, sources.memory, host_name)?;
        Ok(Self {
            overridden,
            ..settings
        })
    }

    /// Reads the files with keys and passwords.
    pub(crate) fn read_files(&mut self) -> Result<()> {
        self.key_files.read_into(&mut self.node.security)?;
        self.key_files.read_uplink(&mut self.node.uplink)?;
        let endpoints = self.endpoints.iter().map(EndpointSetting::with_keys);
        self.node.endpoints = endpoints.collect::<Result<_>>()?;
        self.node.endpoints.extend(self.tunnels.iter().cloned());
        if self.denies_unlisted {
            security::deny_unlisted(&mut self.node.security.rules);
        }
        security::check_rules(&self.node, self.key_files.clients.as_deref());
        for text in self.warnings() {
            crate::logging::warn(&text);
        }
        Ok(())
    }

    /// What is valid, but probably not what the user has meant.
    pub(crate) fn warnings(&self) -> Vec<String> {
        [warnings::collect(&self.node), self.overridden.clone()].concat()
    }

    /// Fails if a node would not start with these settings, or could not change to them from those
    /// that are running.
    pub(crate) fn check(&self, running: Option<&Self>) -> Result<()> {
        crate::logging::parse(&self.log)?;
        Ok(Node::check(&self.node, running.map(|it| &it.node))?)
    }

    /// The settings from a file with this text, on a host with this name.
    pub(crate) fn of_file(text: &str, host: &str) -> Result<Self> {
        Self::from_origins(
            file::parse("settings.toml", text)?,
            None,
            || Ok(host.into()),
        )
    }

    /// Applies the given values to the defaults, which are first fitted to the memory limit, and
    /// checks the result. `host_name` is only called if the node has no other name.
    fn from_origins(
        given: impl IntoIterator<Item = Origin>,
        memory: Option<usize>,
        host_name: impl FnOnce() -> Result<String>,
    ) -> Result<Self> {
        let given: Vec<Origin> = given.into_iter().collect();
        let mut settings = Self::defaults().with(&given)?;
        if let Some(bytes) = settings.node.memory_limit.or(memory) {
            // Only the defaults follow the memory.
            let connection = settings.node.limits.connection_budget_bytes;
            let mut fitted = Self::defaults();
            fitted.node.fit_to_memory(bytes);
            let node = &mut fitted.node.limits.node_budget_bytes;
            *node = connection.max(*node);
            settings = fitted.with(&given)?;
        }

        if settings.node.name.is_empty() {
            // A container gets a new host name whenever it is created.
            let stored = settings
                .node
                .data_dir
                .as_deref()
                .and_then(zmesh_node::disk::stored_name);
            settings.node.name = stored.map_or_else(host_name, Ok)?;
        }

        settings.written.resolve(&mut settings.node)?;
        settings.drop_rules_of_replaced_endpoints(&given);
        settings.check_ports()?;
        settings.check_addresses()?;
        settings.check_budgets()?;
        Ok(settings)
    }

    fn with(mut self, given: &[Origin]) -> Result<Self> {
        for origin in given {
            (origin.setting.apply)(&mut self, &origin.given)
                .map_err(|refusal| anyhow::anyhow!("{}: {refusal}", origin.location))?;
        }
        Ok(self)
    }

    /// A flag or variable can replace the endpoints of the file. Without a folder of clients, their
    /// rules then apply to nobody, and would be refused.
    fn drop_rules_of_replaced_endpoints(&mut self, given: &[Origin]) {
        if self.key_files.clients.is_some() {
            return;
        }
        let all: Vec<EndpointSetting> = given
            .iter()
            .filter(|it| it.setting.name == endpoints::NAME)
            .flat_map(|it| endpoints::read(&it.given).unwrap_or_default())
            .collect();
        self.node.security.rules.retain(|rule| {
            let uses = |it: &EndpointSetting| it.endpoint.client.as_ref() == Some(&rule.name);
            let is_orphaned = all.iter().any(uses) && !self.endpoints.iter().any(uses);
            rule.name == ANY_CLIENT || !is_orphaned
        });
    }

    /// The settings as a TOML file, which results in the same settings.
    pub(crate) fn to_toml(&self) -> String {
        print::to_toml(self)
    }

    /// Checks that the three ports are valid and different.
    fn check_ports(&self) -> Result<()> {
        let node = &self.node;
        let following = |offset: u16, name: &str| match node.port {
            0 => Ok(0),
            port => port.checked_add(offset).with_context(|| {
                format!("port {port} leaves no room for the {name} after it: set --{name} too")
            }),
        };

        let gossip = node
            .gossip_port
            .map_or_else(|| following(1, "gossip-port"), Ok)?;
        let link = node
            .link_port
            .map_or_else(|| following(2, "link-port"), Ok)?;
        let pairs = [
            ("port", node.port, "gossip-port", gossip),
            ("port", node.port, "link-port", link),
            ("gossip-port", gossip, "link-port", link),
        ];
        match pairs
            .iter()
            .find(|(_, one, _, other)| one == other && *one != 0)
        {
            None => Ok(()),
            Some((one, port, other, _)) => {
                bail!("{one} and {other} are both {port}: give each its own")
            }
        }
    }

    /// Checks that others can connect to the advertised address.
    fn check_addresses(&self) -> Result<()> {
        let advertised = self
            .node
            .advertise
            .as_deref()
            .and_then(|host| host.parse::<IpAddr>().ok());
        match advertised.filter(IpAddr::is_unspecified) {
            None => Ok(()),
            Some(ip) => bail!(
                "advertise = {ip} is an address to listen on, not one to connect to: name the host \
                 under which the other nodes reach this one"
            ),
        }
    }

    /// Checks that no part of a memory budget is larger than the whole.
    fn check_budgets(&self) -> Result<()> {
        let limits = &self.node.limits;
        if limits.connection_budget_bytes > limits.node_budget_bytes {
            bail!(
                "connection-budget ({}) must not be larger than node-budget ({})",
                units::show_size(limits.connection_budget_bytes as u64),
                units::show_size(limits.node_budget_bytes as u64)
            );
        }
        Ok(())
    }
}

/// The setting of this name.
fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

/// The name most similar to a misspelled one.
fn most_similar<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wrong = wrong.replace('_', "-").to_lowercase();
    names.max_by(|one, other| {
        let one = strsim::jaro_winkler(&wrong, one);
        let other = strsim::jaro_winkler(&wrong, other);
        one.total_cmp(&other)
    })
}

fn flag_origins(given: &[(&'static str, Given)]) -> Result<Vec<Origin>> {
    given
        .iter()
        .map(|(name, given)| {
            let setting = find(name).with_context(|| format!("--{name} is not a setting"))?;
            let location = format!("--{name} {}", given.shown_for(setting.name));
            Ok(Origin {
                setting,
                given: given.clone(),
                location,
            })
        })
        .collect()
}

/// The name of this machine.
fn host_name(kernel: &Path) -> Result<String> {
    let name = match std::fs::read_to_string(kernel) {
        Ok(name) => name,
        Err(_) => {
            let output = std::process::Command::new("hostname")
                .output()
                .context("cannot find the host name: give --name NAME")?;
            String::from_utf8_lossy(&output.stdout).into_owned()
        }
    };
    Given::Text(name.trim().to_string())
        .word(1..=64)
        .map_err(|refusal| anyhow::anyhow!("the host name {refusal}: give --name NAME"))
}

#[cfg(test)]
mod rule_tests;
#[cfg(test)]
mod tests;
