//! Starts real nodes for the tests of a program, and ends them.
//!
//! The nodes are processes of the program that the variable `TEST_ZMESH` names, or else of `zmesh`
//! from the `PATH`. They listen on free ports of 127.0.0.1, and log to stderr.

mod node;

use std::path::PathBuf;
use std::{env, fs, io};

pub use self::node::Node;
use crate::Options;

/// The host-specific settings that `zmesh init` writes. Flags replace them.
const HOST_SETTINGS: [&str; 5] = ["bind", "port", "advertise", "seed", "data-dir"];

/// A mesh of test nodes, each with its own data directory. Dropping the mesh kills the nodes, and
/// removes their data.
#[derive(Debug)]
pub struct Mesh {
    /// The nodes, whose names are `node1` and so on.
    pub nodes: Vec<Node>,
    server_key: Option<PathBuf>,
    folder: PathBuf,
}

impl Mesh {
    /// Starts this many nodes with these flags of `zmesh node`, and waits until they are ready.
    pub async fn start(nodes: usize, flags: &[&str]) -> io::Result<Self> {
        let mut mesh = Self::empty()?;
        mesh.add(nodes, flags).await?;
        Ok(mesh)
    }

    /// Like [`Self::start`], with the settings that `zmesh init` writes, which include a key.
    pub async fn start_with_init(nodes: usize, flags: &[&str]) -> io::Result<Self> {
        let mut mesh = Self::empty()?;
        let config = format!("--config={}", mesh.init(nodes)?.display());
        mesh.add(nodes, &[&[config.as_str()], flags].concat())
            .await?;
        Ok(mesh)
    }

    /// The addresses of all nodes, with commas between them.
    pub fn addresses(&self) -> String {
        self.nodes
            .iter()
            .map(Node::address)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The options for a client of all nodes, with the mesh's key if it has one.
    pub fn options(&self) -> Options {
        self.options_for(self.addresses())
    }

    /// Like [`Self::options`], for a client of only these addresses.
    pub fn options_for(&self, addresses: impl Into<String>) -> Options {
        let options = Options::new(addresses);
        match &self.server_key {
            Some(path) => options.server_key_file(path),
            None => options,
        }
    }

    fn empty() -> io::Result<Self> {
        let folder = env::temp_dir().join(format!("zmesh-{:016x}", rand::random::<u64>()));
        fs::create_dir(&folder)?;
        Ok(Self {
            nodes: Vec::new(),
            server_key: None,
            folder,
        })
    }

    async fn add(&mut self, nodes: usize, flags: &[&str]) -> io::Result<()> {
        // Another test can get the ports of a stopped node, and must not join this mesh.
        let cluster = format!("--cluster=test-{:016x}", rand::random::<u64>());
        for number in 1..=nodes {
            let name = format!("node{number}");
            let disk = format!("--data-dir={}", self.folder.join(&name).display());
            let mut own = vec![format!("--name={name}"), disk, cluster.clone()];
            own.extend(self.nodes.iter().map(Node::seed_flag));
            own.extend(flags.iter().map(ToString::to_string));
            let node = Node::start(own).await?;

            // After a restart, a node must also find the nodes that were started after it.
            for earlier in &mut self.nodes {
                earlier.flags.push(node.seed_flag());
            }
            self.nodes.push(node);
        }
        Ok(())
    }

    /// Runs `zmesh init` with placeholder hosts, because it refuses loopback addresses. Returns one
    /// settings file for all nodes.
    fn init(&mut self, nodes: usize) -> io::Result<PathBuf> {
        let out = self.folder.join("mesh");
        let hosts = (1..=nodes).map(|it| format!("node{it}.invalid"));
        let mut command = node::command();
        command.arg("init").arg("--out").arg(&out).args(hosts);
        if !node::spawn(&mut command)?
            .wait_with_output()?
            .status
            .success()
        {
            let text = "`zmesh init` has failed: see its message on stderr";
            return Err(io::Error::other(text));
        }
        self.server_key = Some(out.join("mesh.key"));

        let file = out.join("node1.invalid.toml");
        let settings = fs::read_to_string(&file)?;
        let is_host_setting = |line: &str| {
            line.split_once(" = ")
                .is_some_and(|(key, _)| HOST_SETTINGS.contains(&key))
        };
        let shared = settings
            .split_inclusive('\n')
            .filter(|it| !is_host_setting(it));
        fs::write(&file, String::from_iter(shared))?;
        Ok(file)
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        self.nodes.clear();
        // A failed cleanup must not hide the result of the test.
        let _ = fs::remove_dir_all(&self.folder);
    }
}
