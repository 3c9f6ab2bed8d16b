//! The tested program, and the options of a node.

use super::namespace::Namespace;
use super::network::Host;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The options of a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// The program, if it is not the tested one.
    pub program: Option<PathBuf>,
    /// `--name`.
    pub name: String,
    /// `--cluster`.
    pub cluster: String,
    /// The values of `--seed`.
    pub seeds: Vec<String>,
    /// `--bind`, and the address that the test connects to.
    pub bind: String,
    /// `--port`, `--gossip-port` and `--link-port`, or 0 for a free port.
    pub ports: [u16; 3],
    /// The network namespace of the node, if it is not the one of the test.
    pub namespace: Option<Arc<Namespace>>,
    /// A file for its log. The log is also kept in memory.
    pub log_file: Option<PathBuf>,
    /// Additional flags.
    pub flags: Vec<String>,
    /// A command that prepares the process, and then executes the program.
    pub wrapper: Vec<String>,
}

/// The tested program: `ZMESH_PROGRAM`, or the one that was built with the test.
///
/// # Panics
/// If it does not exist.
pub fn program() -> PathBuf {
    super::diagnosis::print_command();
    if let Some(path) = std::env::var_os("ZMESH_PROGRAM") {
        return path.into();
    }
    let test = std::env::current_exe().expect("a test knows its own path");
    let name = format!("zmesh{}", std::env::consts::EXE_SUFFIX);
    // Tests are in target/*/build/PACKAGE/HASH/out, programs in target/*.
    let folders = test.ancestors().skip(1).take(5);
    let found = folders
        .map(|folder| folder.join(&name))
        .find(|it| it.is_file());
    found.unwrap_or_else(|| {
        panic!(
            "no {name} near {}: build it with `cargo build -p zmesh`, or run `make live`",
            test.display()
        )
    })
}

/// A `zmesh` command without environment variables that would change its settings.
pub fn zmesh() -> Command {
    command(&program())
}

fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ZMESH_") {
            command.env_remove(name);
        }
    }
    command
}

/// An address of this machine that no other test uses. Tests need it if they must know a node's
/// ports before it starts.
pub fn own_host() -> String {
    static COUNTER: AtomicU32 = AtomicU32::new(1);
    let count = COUNTER.fetch_add(1, Ordering::Relaxed);
    let [_, a, b, c] = (std::process::id().wrapping_mul(64).wrapping_add(count)).to_be_bytes();
    format!("127.{}.{b}.{}", a % 254 + 1, c % 254 + 1)
}

impl Options {
    /// Its flag `--key=FILE`, which commands for this node need, too.
    pub fn key_flag(&self) -> Option<&String> {
        self.flags.iter().find(|it| it.starts_with("--key="))
    }

    /// Sets the address and the ports.
    #[must_use]
    pub fn at(mut self, host: &str, ports: [u16; 3]) -> Self {
        self.bind = host.into();
        self.ports = ports;
        self
    }

    /// Sets the host and the ports.
    #[must_use]
    pub fn on(self, host: &Host, ports: [u16; 3]) -> Self {
        Self {
            namespace: Some(Arc::clone(&host.namespace)),
            ..self.at(&host.address, ports)
        }
    }

    /// The options of a node with this name and cluster, free ports and no seeds.
    pub fn new(name: &str, cluster: &str) -> Self {
        Self {
            program: None,
            name: name.into(),
            cluster: cluster.into(),
            seeds: Vec::new(),
            bind: "127.0.0.1".into(),
            ports: [0; 3],
            namespace: None,
            log_file: None,
            flags: Vec::new(),
            wrapper: Vec::new(),
        }
    }

    /// Adds a seed.
    #[must_use]
    pub fn seed(mut self, address: &str) -> Self {
        self.seeds.push(address.into());
        self
    }

    /// Adds flags.
    #[must_use]
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|flag| flag.to_string()));
        self
    }

    /// Sets the wrapper.
    #[must_use]
    pub fn wrapped(mut self, wrapper: &[&str]) -> Self {
        self.wrapper = wrapper.iter().map(ToString::to_string).collect();
        self
    }

    /// Runs a function whose sockets open in the namespace of the node.
    pub fn inside<T: Send>(&self, action: impl FnOnce() -> T + Send) -> T {
        match &self.namespace {
            Some(namespace) => namespace.inside(action),
            None => action(),
        }
    }

    pub(super) fn command(&self) -> Command {
        let mut words: Vec<PathBuf> = self.wrapper.iter().map(PathBuf::from).collect();
        words.push(self.program.clone().unwrap_or_else(program));
        let mut command = command(&words[0]);
        command.args(&words[1..]);
        command.args(["node", "--name", &self.name, "--cluster", &self.cluster]);
        command.args(["--bind", &self.bind]);
        for (flag, port) in ["--port", "--gossip-port", "--link-port"]
            .iter()
            .zip(self.ports)
        {
            command.args([flag, port.to_string().as_str()]);
        }
        for seed in &self.seeds {
            command.args(["--seed", seed]);
        }
        command.args(&self.flags);
        command
    }
}
