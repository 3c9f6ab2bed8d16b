//! The process of a node in a test.

use std::env;
use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// A node is killed if it is not ready after this time.
const START_TIME: Duration = Duration::from_secs(60);

/// The polling interval while waiting for a node to stop.
const PAUSE: Duration = Duration::from_millis(10);

const PORT_FLAGS: [&str; 3] = ["--port", "--gossip-port", "--link-port"];

/// A node of a [`Mesh`](super::Mesh). Dropping it kills the node.
#[derive(Debug)]
pub struct Node {
    pub(super) flags: Vec<String>,
    process: Process,
    ports: Ports,
    /// Bound sockets that do not listen. They keep other tests from taking the ports while the node
    /// restarts.
    _reserved: Vec<TcpSocket>,
}

#[derive(Debug)]
struct Ports {
    client: SocketAddr,
    gossip: SocketAddr,
    link: SocketAddr,
}

impl Node {
    /// Starts a node process with these flags on free ports, and waits until it is ready.
    pub(super) async fn start(flags: Vec<String>) -> io::Result<Self> {
        let mut reserved = Vec::new();
        let mut port_flags = Vec::new();
        for flag in PORT_FLAGS {
            // Only Linux lets a node listen on a port that such a socket has reserved.
            let mut port = 0;
            if cfg!(target_os = "linux") {
                let socket = reserve_port()?;
                port = socket.local_addr()?.port();
                reserved.push(socket);
            }
            port_flags.push(format!("{flag}={port}"));
        }

        let (process, ports) = Process::start(&port_flags, &flags).await?;
        Ok(Self {
            flags,
            process,
            ports,
            _reserved: reserved,
        })
    }

    /// The node's `HOST:PORT` for clients and HTTP.
    pub fn address(&self) -> String {
        self.ports.client.to_string()
    }

    /// Lets the node hand its data over, as in a deployment, and waits for its end.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.process.0.stdin = None;
        while self.process.0.try_wait()?.is_none() {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Ends the node at once, as in a crash.
    pub fn kill(&mut self) -> io::Result<()> {
        self.process.kill()
    }

    /// Stops the node if it still runs, and starts it with the same addresses and disk.
    pub async fn restart(&mut self) -> io::Result<()> {
        self.stop().await?;
        let addresses = [self.ports.client, self.ports.gossip, self.ports.link];
        let ports: Vec<_> = PORT_FLAGS
            .iter()
            .zip(addresses)
            .map(|(flag, it)| format!("{flag}={}", it.port()))
            .collect();
        (self.process, self.ports) = Process::start(&ports, &self.flags).await?;
        Ok(())
    }

    pub(super) fn seed_flag(&self) -> String {
        format!("--seed={}", self.ports.gossip)
    }
}

fn reserve_port() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
    Ok(socket)
}

#[derive(Debug)]
struct Process(Child);

impl Process {
    async fn start(ports: &[String], flags: &[String]) -> io::Result<(Self, Ports)> {
        let mut command = command();
        // With this flag, the node also ends if the test's process is killed.
        command.args(["node", "--stop-with-stdin", "--bind=127.0.0.1"]);
        let mut process = Self(spawn(command.args(ports).args(flags))?);

        let stdout = process.0.stdout.take().expect("it is piped");
        let reading = spawn_blocking(move || {
            let mut reader = BufReader::new(stdout);
            let mut line = String::new();
            reader
                .read_line(&mut line)
                .map(|_| (line, reader.into_inner()))
        });
        let failed = || {
            io::Error::other(format!(
                "{command:?} has not started: see its log on stderr"
            ))
        };
        let (line, stdout) = timeout(START_TIME, reading)
            .await
            .map_err(|_| failed())???;
        process.0.stdout = Some(stdout);
        Ok((process, Ports::from_ready_line(&line).ok_or_else(failed)?))
    }

    fn kill(&mut self) -> io::Result<()> {
        self.0.kill()?;
        self.0.wait().map(drop)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Killing fails only if the process has already ended.
        let _ = self.kill();
    }
}

impl Ports {
    /// Reads the line that a node prints when it is ready.
    fn from_ready_line(line: &str) -> Option<Self> {
        let fields = line.strip_prefix("ready ")?;
        let address = |name: &str| {
            let mut words = fields.split_whitespace();
            words.find_map(|it| it.strip_prefix(name))?.parse().ok()
        };
        Some(Self {
            client: address("client=")?,
            gossip: address("gossip=")?,
            link: address("link=")?,
        })
    }
}

pub(super) fn command() -> Command {
    let program = env::var_os("TEST_ZMESH").filter(|it| !it.is_empty());
    let mut command = Command::new(program.unwrap_or("zmesh".into()));
    // These variables could lead the node to a real mesh.
    for (name, _) in env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"ZMESH_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

pub(super) fn spawn(command: &mut Command) -> io::Result<Child> {
    command.spawn().map_err(|error| {
        let program = command.get_program().display();
        let text = format!("{program}: {error}. Install zmesh, or set TEST_ZMESH to the program");
        io::Error::new(error.kind(), text)
    })
}
