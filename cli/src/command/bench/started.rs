//! The nodes that `zmesh bench compare --start` compares: zmesh nodes and, if nats-server is
//! installed, as many NATS servers. They are children of this program, because the kernel first
//! divides the processors between sessions: a process with its own session gets more than its
//! share.

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use zmesh_node::report::Node;

use super::plan;
use crate::command::dev::{Ready, node_command};
use crate::http;
use crate::http::Answer;

/// Timeout until the nodes have found each other.
const TIMEOUT: Duration = Duration::from_secs(30);
const LOOK: Duration = Duration::from_millis(50);

/// How many nodes there are, and where the clients connect. The publishers use the first node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) nodes: usize,
    /// Number of nodes with subscribers. They are the last ones.
    pub(super) receivers: usize,
}

impl Layout {
    /// The smallest mesh with a node that is neither origin nor receiver.
    pub(super) const THREE_NODES: Self = Self {
        nodes: 3,
        receivers: 1,
    };

    fn receivers_of<T>(self, nodes: &[T]) -> impl Iterator<Item = &T> {
        nodes.iter().skip(self.nodes - self.receivers)
    }
}

/// The child processes, which are killed when this is dropped.
#[derive(Default)]
pub(super) struct Started {
    children: Vec<Child>,
}

impl Drop for Started {
    fn drop(&mut self) {
        for child in &mut self.children {
            // It fails only if the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The addresses of a NATS server, from the file that it writes.
#[derive(Deserialize)]
struct Ports {
    nats: Vec<String>,
    cluster: Vec<String>,
}

impl Started {
    /// Starts all nodes. Returns the addresses for publishers and subscribers.
    pub(super) fn all(layout: Layout) -> Result<(Self, Vec<plan::Path>)> {
        let mut started = Self::default();
        let mut paths = vec![started.mesh(layout)?];
        match started.nats(layout) {
            Ok(path) => paths.push(path),
            Err(error) if is_missing(&error) => eprintln!(
                "NATS is left out: nats-server is not installed (Debian: apt install nats-server)"
            ),
            Err(error) => return Err(error),
        }
        Ok((started, paths))
    }

    fn mesh(&mut self, layout: Layout) -> Result<plan::Path> {
        let mut nodes: Vec<Ready> = Vec::new();
        for number in 1..=layout.nodes {
            let mut command = node_command()?;
            // So the node ends when this program ends, even if it is killed.
            command.args([
                "--stop-with-stdin",
                "--port",
                "0",
                "--log",
                "off",
                "--cluster",
                "bench",
            ]);
            command.args(["--name", &format!("bench{number}")]);
            if let Some(first) = nodes.first() {
                command.args(["--seed", &first.gossip]);
            }
            let stdout = self.start(command.stdout(Stdio::piped()))?.stdout.take();
            let mut line = String::new();
            let mut stdout = BufReader::new(stdout.context("its output is a pipe")?);
            stdout.read_line(&mut line)?;
            nodes.push(Ready::parse(&line).context("a node has ended at once: try `zmesh dev`")?);
        }
        let deadline = Instant::now() + TIMEOUT;
        for node in &nodes {
            wait_until(deadline, || sees_all(node, layout.nodes))?;
        }
        let to = layout.receivers_of(&nodes).map(|node| node.client.parse());
        Ok(plan::Path::Mesh {
            from: nodes[0].client.parse()?,
            to: to.collect::<Result<_, _>>()?,
        })
    }

    fn nats(&mut self, layout: Layout) -> Result<plan::Path> {
        let folder = std::env::temp_dir().join(format!("zmesh-bench-{}", super::unique()));
        std::fs::create_dir(&folder)?;
        let started = self.nats_in(&folder, layout);
        // The system cleans up the temporary files that remain.
        let _ = std::fs::remove_dir_all(&folder);
        started
    }

    fn nats_in(&mut self, folder: &Path, layout: Layout) -> Result<plan::Path> {
        let mut servers: Vec<Ports> = Vec::new();
        for _ in 0..layout.nodes {
            let mut command = Command::new("nats-server");
            command.args(["-a", "127.0.0.1", "-p", "-1", "--cluster_name", "bench"]);
            command.args(["-cluster", "nats://127.0.0.1:-1", "--ports_file_dir"]);
            command.arg(folder);
            if let Some(first) = servers.first() {
                command.args(["-routes", &first.cluster.join(",")]);
            }
            let server = self.start(command.stdout(Stdio::null()).stderr(Stdio::null()))?;
            let file = folder.join(format!("nats-server_{}.ports", server.id()));
            let read = || serde_json::from_slice(&std::fs::read(&file).ok()?).ok();
            let mut ports = None;
            wait_until(Instant::now() + TIMEOUT, || {
                ports = read();
                ports.is_some()
            })?;
            servers.extend(ports);
        }
        let address = |server: &Ports| -> Result<SocketAddr> {
            let address = server.nats.first().context("a server without an address")?;
            Ok(address.trim_start_matches("nats://").parse()?)
        };
        let to = layout.receivers_of(&servers).map(address);
        Ok(plan::Path::Nats {
            from: address(&servers[0])?,
            to: to.collect::<Result<_>>()?,
        })
    }

    fn start(&mut self, command: &mut Command) -> Result<&mut Child> {
        let child = command.stdin(Stdio::piped()).spawn()?;
        self.children.push(child);
        Ok(self.children.last_mut().expect("it was just put there"))
    }
}

fn is_missing(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<std::io::Error>();
    error.is_some_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Whether a node knows all nodes as members.
fn sees_all(node: &Ready, nodes: usize) -> bool {
    let Ok(address) = node.client.parse() else {
        return false;
    };
    let seen = match http::get(&address, "node", &[]) {
        Ok(Answer::Yes(body)) => serde_json::from_str::<Node>(&body).ok(),
        _ => None,
    };
    seen.is_some_and(|node| node.view_size as usize == nodes)
}

fn wait_until(deadline: Instant, mut holds: impl FnMut() -> bool) -> Result<()> {
    while !holds() {
        if Instant::now() > deadline {
            bail!("what is to be compared was not ready in {TIMEOUT:?}");
        }
        std::thread::sleep(LOOK);
    }
    Ok(())
}
