//! The nodes that `zmesh bench compare --start` compares: zmesh nodes and, if nats-server is
//! installed, as many NATS servers. They are children of this program, because the kernel first
//! divides the processors between sessions: a process with its own session gets more than its
//! share.

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use zmesh_node::report::current::Node;

use super::plan;
use crate::command::dev::{Ready, node_command};
use crate::http;
use crate::http::Answer;
use crate::stderr;

/// Timeout until the nodes have found each other.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
        let nodes = started.start_mesh(layout, None)?;
        let to = layout.receivers_of(&nodes).copied().collect();
        let mut paths = vec![plan::Path::Mesh { from: nodes[0], to }];
        paths.extend(if_installed(started.start_nats(layout))?);
        Ok((started, paths))
    }

    /// Starts a mesh whose data folders are in this one, if any. Returns its first node.
    pub(super) fn three_nodes(&mut self, folder: Option<&Path>) -> Result<SocketAddr> {
        Ok(self.start_mesh(Layout::THREE_NODES, folder)?[0])
    }

    /// Starts three NATS servers with JetStream that sync before each ack, unless NATS is missing
    /// or older than 2.10. Returns the first one.
    pub(super) fn synced_jetstream(&mut self, folder: &Path) -> Result<Option<SocketAddr>> {
        let settings = folder.join("synced.conf");
        std::fs::write(&settings, "jetstream { sync_interval: always }\n")?;
        let mut check = Command::new("nats-server");
        check.args(["-t", "-c"]).arg(&settings);
        if check.output().is_ok_and(|it| it.status.success()) {
            self.start_jetstream(folder, Some(&settings))
        } else {
            Ok(None)
        }
    }

    /// Starts three NATS servers with JetStream, if that is installed. Returns the first one.
    pub(super) fn start_jetstream(
        &mut self,
        folder: &Path,
        settings: Option<&Path>,
    ) -> Result<Option<SocketAddr>> {
        // Each server must know the routes before it starts.
        let free = (0..6)
            .map(|_| TcpListener::bind("127.0.0.1:0"))
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .map(|it| it.local_addr())
            .collect::<Result<Vec<_>, _>>()?;
        let routes: Vec<_> = free[3..].iter().map(|it| format!("nats://{it}")).collect();
        for (client, route) in free.iter().zip(&routes) {
            let mut command = Command::new("nats-server");
            let port = client.port().to_string();
            command.args([
                "-a",
                "127.0.0.1",
                "-p",
                &port,
                "-n",
                &format!("bench{port}"),
            ]);
            command.args(["--cluster_name", "bench", "-cluster", route]);
            command.args(["-routes", &routes.join(","), "-js", "-sd"]);
            command.arg(folder.join(port));
            if let Some(settings) = settings {
                command.arg("-c").arg(settings);
            }

            let started = self.start(command.stdout(Stdio::null()).stderr(Stdio::null()));
            if if_installed(started)?.is_none() {
                return Ok(None);
            }
        }

        wait_until(Instant::now() + TIMEOUT, || {
            TcpStream::connect(free[0]).is_ok()
        })?;
        Ok(Some(free[0]))
    }

    /// Starts the nodes, and waits until each sees all others. Returns their client addresses. With
    /// a `folder`, each node has a data folder in it.
    fn start_mesh(&mut self, layout: Layout, folder: Option<&Path>) -> Result<Vec<SocketAddr>> {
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

            let name = format!("bench{number}");
            command.args(["--name", &name]);
            if let Some(folder) = folder {
                command.arg("--data-dir").arg(folder.join(name));
            }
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
        nodes.iter().map(|it| Ok(it.client.parse()?)).collect()
    }

    fn start_nats(&mut self, layout: Layout) -> Result<plan::Path> {
        let folder = std::env::temp_dir().join(format!("zmesh-bench-{}", super::unique()));
        std::fs::create_dir(&folder)?;
        let started = self.start_nats_in(&folder, layout);
        // The system cleans up the temporary files that remain.
        let _ = std::fs::remove_dir_all(&folder);
        started
    }

    /// Starts a cluster of NATS servers, which write their ports to files in `folder`.
    fn start_nats_in(&mut self, folder: &Path, layout: Layout) -> Result<plan::Path> {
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

/// The result of starting NATS, or `None` if it is not installed.
fn if_installed<T>(started: Result<T>) -> Result<Option<T>> {
    if started.as_ref().is_err_and(is_missing) {
        stderr::print(
            "NATS is left out: nats-server is not installed (get a current one from nats.io)",
        );
        return Ok(None);
    }
    started.map(Some)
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
        Ok(Answer::Body(body)) => serde_json::from_str::<Node>(&body).ok(),
        _ => None,
    };
    seen.is_some_and(|node| node.view_size as usize == nodes)
}

fn wait_until(deadline: Instant, mut condition: impl FnMut() -> bool) -> Result<()> {
    while !condition() {
        if Instant::now() > deadline {
            bail!("what is to be compared was not ready in {TIMEOUT:?}");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
