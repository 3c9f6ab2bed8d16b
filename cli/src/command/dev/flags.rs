//! The flags of the nodes of `zmesh dev`, and the command that starts an equal node by hand.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use zmesh_node::settings::NodeConfig;

use super::DevArgs;
use super::child::{FIRST_NODE, OWN_VARIABLES, Ready, SECURITY_VARIABLES, program};
use crate::settings::catalogue::SETTINGS;
use crate::settings::{Settings, Sources};

/// A short drain timeout, so that the mesh also ends soon if a client does not read.
const DRAIN_TIMEOUT: &str = "5s";

/// The names of edges begin like this.
const EDGE: &str = "edge";

/// What all nodes have in common.
pub(super) struct Flags {
    common: Vec<String>,
    /// The settings in the file, or the defaults.
    file: NodeConfig,
    /// Whether the file has endpoints or tunnels.
    has_endpoints: bool,
    /// The folder that has the data folder of each node.
    data_dir: Option<PathBuf>,
    /// The number of members. The nodes after them are edges, with these flags.
    members: usize,
    uplink: Vec<String>,
}

impl Flags {
    /// Fails if the configuration file is invalid.
    pub(super) fn new(args: &DevArgs) -> Result<Self> {
        let data_dir = args.data_dir.as_ref().map(std::path::absolute).transpose();
        let mut flags = Self {
            common: Vec::new(),
            file: NodeConfig::named(""),
            has_endpoints: false,
            members: args.nodes.into(),
            uplink: Vec::new(),
            data_dir: data_dir.context("--data-dir must be the path of a folder")?,
        };
        if let Some(path) = &args.config {
            flags.read_config(path, args)?;
        }
        if let Some(key) = &args.key {
            flags.add("--key", key);
        }

        // The flag would replace the user's rules.
        if args.demo && flags.file.topic_rules.is_empty() && variable("ZMESH_TOPIC").is_none() {
            flags.add("--topic", super::demo::KEEP);
        }
        flags.add("--log", &args.log);
        flags.add("--drain-timeout", DRAIN_TIMEOUT);
        Ok(flags)
    }

    pub(super) fn name_of(&self, number: usize) -> String {
        match number.checked_sub(self.members) {
            Some(edge) => format!("{EDGE}{}", edge + 1),
            None => format!("node{}", number + 1),
        }
    }

    pub(super) fn set_hub<'a>(&mut self, members: impl Iterator<Item = &'a Ready>, args: &DevArgs) {
        self.uplink = members
            .map(|it| format!("--uplink={}", it.client))
            .collect();
        for flag in ["--uplink-key", "--uplink-server-key"] {
            self.uplink
                .extend(args.key.iter().map(|key| format!("{flag}={key}")));
        }
    }

    fn add(&mut self, flag: &str, value: &str) {
        self.common.extend([flag.into(), value.into()]);
    }

    /// Reads the settings file of `--config`, and adds the flags that keep the mesh on this
    /// machine.
    fn read_config(&mut self, path: &Path, args: &DevArgs) -> Result<()> {
        let settings = Settings::without_files(&Sources {
            file: Some(path.into()),
            ..Sources::default()
        })?;
        ensure!(
            settings.key_files.keys.is_empty() || args.key.is_some(),
            "{} names a key, which this command needs, too: give it with --key FILE",
            path.display()
        );

        // The node may be started again in another folder.
        let path = std::path::absolute(path).context("cannot find the current folder")?;
        let path = path
            .to_str()
            .context("the path of --config is not UTF-8 text: move the file")?;
        self.add("--config", path);

        // The file may be that of a real mesh, and this one stays on this machine.
        let local = self.file.bind;
        self.file = settings.node;
        self.has_endpoints = !settings.endpoints.is_empty() || !settings.tunnels.is_empty();
        if self.file.bind != local {
            self.add("--bind", &local.to_string());
        }
        if self.file.uplink.proxy.is_some() {
            self.add("--uplink-proxy", "");
        }
        if self.file.advertise.is_some() {
            self.add("--advertise", &local.to_string());
        }
        Ok(())
    }

    /// The flags of one node. `ports` are those for clients, gossip and links.
    pub(super) fn of_node(&self, name: &str, ports: [u16; 3], seeds: &[&str]) -> Vec<String> {
        let mut flags = vec!["--name".into(), name.into()];
        let [client, gossip, link] = ports;
        let [_, default_gossip, default_link] = ports_from(client);
        flags.extend(["--port".into(), client.to_string()]);
        if gossip != default_gossip || self.file.gossip_port.is_some() {
            flags.extend(["--gossip-port".into(), gossip.to_string()]);
        }
        if link != default_link || self.file.link_port.is_some() {
            flags.extend(["--link-port".into(), link.to_string()]);
        }

        // An empty list also replaces the file's seeds.
        if !seeds.is_empty() || !self.file.seeds.is_empty() {
            flags.extend(["--seed".into(), seeds.join(",")]);
        }

        if name.starts_with(EDGE) {
            flags.push(format!("--cluster={name}"));
            flags.extend(self.uplink.iter().cloned());
        } else if !self.file.uplink.addresses.is_empty() {
            flags.push("--uplink=".into());
        }

        // At several nodes, endpoints would collide, or double every message.
        if self.has_endpoints && name != FIRST_NODE {
            flags.extend(["--endpoint=".into(), "--tunnel=".into()]);
        }

        match &self.data_dir {
            Some(all) => flags.push(format!("--data-dir={}", all.join(name).display())),
            // The folder of the file belongs to a node of the real mesh.
            None if self.file.data_dir.is_some() => flags.push("--data-dir=".into()),
            None => {}
        }
        flags.extend(self.common.iter().cloned());
        flags
    }

    /// A sentence that says which node has the endpoints of the file, if there are any.
    pub(super) fn endpoints_note(&self) -> Option<String> {
        self.has_endpoints
            .then(|| format!("Only {FIRST_NODE} has the endpoints of the file."))
    }

    /// The command that starts a node again, without this program as its parent, quoted for the
    /// shell. It works with and without this program's variables.
    pub(super) fn command_line(&self, node: &Ready, all: &[Ready]) -> String {
        let port = |address: &String| {
            let (_, port) = address.rsplit_once(':')?;
            port.parse().ok()
        };
        let ports = [&node.client, &node.gossip, &node.link].map(|it| port(it).unwrap_or(0));
        // All others are seeds, because any of them may be down by then.
        let seeds: Vec<&str> = all
            .iter()
            .take(self.members)
            .filter(|other| other.name != node.name && !node.name.starts_with(EDGE))
            .map(|other| &*other.gossip)
            .collect();
        let mut words = without_withheld_variables();
        words.push("node".into());
        words.extend(self.of_node(&node.name, ports, &seeds));
        words.extend(inherited_settings());
        let words: Vec<String> = words.iter().map(|it| quoted(it)).collect();
        words.join(" ")
    }
}

/// The three ports of a node with this client port.
pub(super) fn ports_from(port: u16) -> [u16; 3] {
    [0, 1, 2].map(|offset| {
        if port == 0 {
            0
        } else {
            port.saturating_add(offset)
        }
    })
}

/// A word for the shell.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.into();
    }
    let quoted = shlex::try_quote(word);
    quoted
        .expect("arguments and variables contain no NUL")
        .into()
}

/// The variables that the nodes do not inherit.
fn withheld() -> impl Iterator<Item = &'static str> {
    OWN_VARIABLES.into_iter().chain(SECURITY_VARIABLES)
}

/// The value of a variable. An empty one counts as unset.
fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|it| !it.is_empty())
}

/// The words that run this program without those variables, which the user's shell may set.
fn without_withheld_variables() -> Vec<String> {
    let set = withheld().filter(|name| cfg!(unix) && variable(name).is_some());
    let mut words: Vec<String> = set.flat_map(|name| ["-u".into(), name.into()]).collect();
    if !words.is_empty() {
        words.insert(0, "env".into());
    }
    words.push(program());
    words
}

/// The settings that the nodes inherit as variables, as flags: every shell accepts these.
fn inherited_settings() -> Vec<String> {
    let mut flags = Vec::new();
    for setting in SETTINGS.iter().filter(|it| it.name != "drain-timeout") {
        let name = setting.variable();
        if withheld().any(|it| it == name) {
            continue;
        }
        let Some(value) = variable(&name) else {
            continue;
        };
        let value = value.to_string_lossy();
        let values = if setting.repeated {
            value.split(',').map(str::trim).collect()
        } else {
            vec![&*value]
        };
        flags.extend(values.iter().map(|it| format!("--{}={it}", setting.name)));
    }
    flags
}
