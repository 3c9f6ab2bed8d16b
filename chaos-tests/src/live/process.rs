//! One `zmesh node` process.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use serde::de::DeserializeOwned;
use zmesh_node::report;

use super::options::Options;
use super::port::ReservedPort;
use super::{diagnosis, http, running, wait};

/// Maximum size of the stored output of a process, which is sufficient for error messages.
const MAX_LOG_BYTES: usize = 4 << 20;

/// How much of a log a failing test prints.
const SHOWN_LOG_BYTES: usize = 6000;

/// A running node. It is killed when this is dropped.
pub struct Node {
    /// Its options. When it is ready, they contain its real ports.
    pub options: Options,
    child: Child,
    /// `host:port` for clients and HTTP, when it is ready.
    pub client: String,
    /// `host:port` for gossip, when it is ready.
    pub gossip: String,
    /// `host:port` for links, when it is ready.
    pub link: String,
    output: Captured,
    readers: [JoinHandle<()>; 2],
    _ports: Vec<ReservedPort>,
}

/// The output of a process.
#[derive(Clone, Default)]
struct Captured {
    stdout: Arc<Mutex<String>>,
    stderr: Arc<Mutex<String>>,
}

impl Node {
    /// Starts a process without waiting for it.
    pub fn spawn(mut options: Options) -> Self {
        let ports = reserve_ports(&mut options);
        let output = Captured::default();
        let (child, readers) = spawn(&options, &output);
        let unknown = String::new;
        Self {
            options,
            child,
            client: unknown(),
            gossip: unknown(),
            link: unknown(),
            output,
            readers,
            _ports: ports,
        }
    }

    /// Starts a node and waits until it is ready.
    pub fn start(options: Options) -> Self {
        let mut node = Self::spawn(options);
        node.wait_ready();
        node
    }

    /// Waits for the line `ready name=… client=… gossip=… link=…`.
    ///
    /// # Panics
    /// If the process ends, or this takes too long.
    pub fn wait_ready(&mut self) {
        let line = wait::until(&format!("{} to be ready", self.options.name), || {
            let ended = self
                .child
                .try_wait()
                .expect("the child process can be awaited");
            assert!(
                ended.is_none(),
                "{} ended: {ended:?}\n{}",
                self.options.name,
                self.log()
            );
            let stdout = self.stdout();
            stdout
                .lines()
                .find(|line| line.starts_with("ready "))
                .map(String::from)
        });
        let field = |name: &str| {
            let value = line.split(' ').find_map(|word| word.strip_prefix(name));
            value
                .unwrap_or_else(|| panic!("no {name} in {line}"))
                .to_string()
        };
        assert_eq!(field("name="), self.options.name);
        (self.client, self.gossip) = (field("client="), field("gossip="));
        self.link = field("link=");
        let port = |address: &str| {
            address
                .rsplit(':')
                .next()
                .and_then(|port| port.parse().ok())
        };
        let ports = [&self.client, &self.gossip, &self.link].map(|it| port(it));
        self.options.ports = ports.map(|port| port.expect("an address ends with a port"));
    }

    /// `tcp://host:port` for ZeroMQ sockets.
    pub fn endpoint(&self) -> String {
        format!("tcp://{}", self.client)
    }

    /// A JSON page of the node, or `None` if it does not respond.
    pub fn ask<T: DeserializeOwned + Send>(&self, path: &str) -> Option<T> {
        self.options.inside(|| http::json(&self.client, path).ok())
    }

    /// The text of a page, or an error.
    pub fn page(&self, path: &str) -> Result<String, String> {
        let page = self.options.inside(|| http::page(&self.client, path));
        page.map(|(_, body)| body)
            .map_err(|error| format!("{error:#}"))
    }

    /// The sum of a metric over all series whose labels contain this text.
    ///
    /// # Panics
    /// If the node does not respond in time.
    pub fn metric(&self, name: &str, labels: &str) -> u64 {
        let ask = || http::metric(&self.client, name, labels).ok();
        let value = wait::until(name, || self.options.inside(ask));
        value as u64
    }

    /// The summary of the node's state.
    ///
    /// # Panics
    /// If it does not respond in time.
    pub fn status(&self) -> report::Node {
        wait::until("the node's status", || self.ask("/api/v1/node"))
    }

    /// Its clients, in the order of their connection.
    ///
    /// # Panics
    /// If it does not respond in time.
    pub fn clients(&self) -> Vec<report::Connection> {
        let ask = || self.ask::<report::Connections>("/api/v1/connections");
        wait::until("the node's clients", ask).connections
    }

    /// The subscriptions of its clients.
    pub fn subscriptions(&self) -> Vec<report::Subscription> {
        let ask = || self.ask::<report::Subscriptions>("/api/v1/subscriptions");
        wait::until("the node's subscriptions", ask).subscriptions
    }

    /// All services of the mesh.
    pub fn services(&self) -> Vec<report::Service> {
        let ask = || self.ask::<report::Services>("/api/v1/services");
        wait::until("the services", ask).services
    }

    /// All queues and groups of the mesh.
    pub fn queues(&self) -> Vec<report::Queue> {
        let ask = || self.ask::<report::Queues>("/api/v1/queues");
        wait::until("the queues", ask).queues
    }

    /// Waits until all nodes know this subscription of its clients.
    pub fn wait_subscribed(&self, prefix: &str) {
        wait::until_true(&format!("the subscription {prefix}"), || {
            let mut all = self.subscriptions().into_iter();
            all.any(|it| it.prefix == prefix && it.ready)
        });
    }

    /// Waits until a service has this number of workers.
    pub fn wait_workers(&self, service: &str, count: usize) {
        wait::until_true(&format!("{count} workers of {service}"), || {
            let services = self.services().into_iter();
            let mut workers = services.filter(|it| it.name == service);
            workers.next().map_or(0, |it| it.workers.len()) == count
        });
    }

    /// Number of connections that were closed for this reason.
    pub fn closed(&self, reason: &str) -> u64 {
        self.status()
            .closed_connections
            .get(reason)
            .copied()
            .unwrap_or(0)
    }

    /// Number of connections that the node closed because of a client's error.
    pub fn refused(&self) -> u64 {
        let closed = self.status().closed_connections;
        let all: u64 = closed.values().sum();
        all - ["peer_closed", "io"]
            .iter()
            .filter_map(|name| closed.get(*name))
            .sum::<u64>()
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        if let Ok(Some(status)) = self.child.try_wait() {
            diagnosis::note_exit(&self.options, status);
        }
        diagnosis::begin_fault(&self.options);
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends it a signal such as `TERM`, `STOP` or `CONT`.
    ///
    /// # Panics
    /// If the signal or the process does not exist.
    pub fn signal(&self, signal: &str) {
        match signal {
            "STOP" | "KILL" | "TERM" | "INT" => diagnosis::begin_fault(&self.options),
            "CONT" => diagnosis::end_fault(&self.options),
            _ => {}
        }
        running::send(signal, self.child.id());
    }

    /// Whether it is still running.
    ///
    /// # Panics
    /// If the operating system reports an error.
    pub fn is_running(&mut self) -> bool {
        let ended = self
            .child
            .try_wait()
            .expect("the child process can be awaited");
        ended.is_none()
    }

    /// Waits until it has ended by itself and its log is complete. Returns its exit code.
    pub fn wait_end(&mut self) -> Option<i32> {
        diagnosis::begin_fault(&self.options);
        let name = format!("{} to end", self.options.name);
        let status = wait::until(&name, || {
            self.child
                .try_wait()
                .expect("the child process can be awaited")
        });
        wait::until_true("the end of its log", || {
            self.readers.iter().all(JoinHandle::is_finished)
        });
        status.code()
    }

    /// Starts it again on the same ports, and waits until it is ready.
    pub fn restart(&mut self) {
        self.spawn_again();
        self.wait_ready();
    }

    /// Starts it again on the same ports, without waiting for it. Its log continues.
    pub fn spawn_again(&mut self) {
        self.kill();
        self.output.stdout = Arc::default();
        (self.child, self.readers) = spawn(&self.options, &self.output);
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The folder in `/proc` of a thread with this name.
    #[must_use]
    pub fn thread(&self, name: &str) -> Option<std::path::PathBuf> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).ok()?;
        let mut folders = threads.flatten().map(|it| it.path());
        folders
            .find(|it| std::fs::read_to_string(it.join("comm")).is_ok_and(|it| it.trim() == name))
    }

    /// Its memory use in bytes.
    ///
    /// # Panics
    /// If the process has ended.
    pub fn memory(&self) -> u64 {
        let path = format!("/proc/{}/status", self.pid());
        let status = std::fs::read_to_string(path).expect("the process is running");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kilobytes =
            line.and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
        kilobytes.expect("Linux reports how much memory a process uses") * 1024
    }

    /// Its complete stdout.
    pub fn stdout(&self) -> String {
        text(&self.output.stdout)
    }

    /// Its log (stderr) so far. A line may appear later than its effect on clients: use
    /// [`Self::logged`] to wait for it.
    pub fn log(&self) -> String {
        text(&self.output.stderr)
    }

    /// Waits for a line of its log that contains this text, and returns the line.
    ///
    /// # Panics
    /// If this takes too long.
    pub fn logged(&self, part: &str) -> String {
        wait::until(&format!("a line with {part:?}"), || {
            let log = self.log();
            log.lines().find(|it| it.contains(part)).map(String::from)
        })
    }

    /// The address of its first port for REP or PULL sockets. Only the log contains it.
    ///
    /// # Panics
    /// If there is none.
    pub fn worker_endpoint(&self) -> String {
        self.worker_endpoint_of("")
    }

    /// The address of its port for the REP or PULL sockets of this service or queue.
    ///
    /// # Panics
    /// If there is none.
    pub fn worker_endpoint_of(&self, name: &str) -> String {
        let line = self.logged(&format!("{name}\" address="));
        let address = line.split(" address=").nth(1).expect("the line has it");
        let end = address.find(' ').unwrap_or(address.len());
        format!("tcp://{}", &address[..end])
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            let log = self.log();
            let start = log.len().saturating_sub(SHOWN_LOG_BYTES);
            let start = (start..=log.len())
                .find(|&at| log.is_char_boundary(at))
                .unwrap_or(0);
            eprintln!("---- log of {} ----\n{}", self.options.name, &log[start..]);
        }
    }
}

fn text(output: &Mutex<String>) -> String {
    output.lock().expect("no reader panics").clone()
}

/// Replaces each port 0. Another test could take a port that the node chose itself as soon as the
/// node stops. It would then get the node's connections, and the restart would fail.
fn reserve_ports(options: &mut Options) -> Vec<ReservedPort> {
    // A namespace belongs to one test. Other systems would refuse the node's socket.
    if options.namespace.is_some() || !cfg!(target_os = "linux") {
        return Vec::new();
    }
    let unset = options.ports.iter_mut().filter(|port| **port == 0);
    let reserve = |port: &mut u16| {
        let reserved = ReservedPort::at(&options.bind);
        *port = reserved.address().port();
        reserved
    };
    unset.map(reserve).collect()
}

fn spawn(options: &Options, output: &Captured) -> (Child, [JoinHandle<()>; 2]) {
    diagnosis::end_fault(options);
    let mut command = options.command();
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let spawned = match &options.namespace {
        Some(namespace) => namespace.spawn(&mut command),
        None => command.spawn(),
    };
    let mut child = spawned.expect("the program can be started");
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let file = options.log_file.as_ref().map(|path| {
        let file = File::options().create(true).append(true).open(path);
        file.expect("room for a log")
    });
    let readers = [
        keep(
            stdout.expect("stdout is piped"),
            output.stdout.clone(),
            None,
            |_| {},
        ),
        keep(
            stderr.expect("stderr is piped"),
            output.stderr.clone(),
            file,
            diagnosis::log_reader(options),
        ),
    ];
    (child, readers)
}

/// Reads the complete output, so that the process never blocks on it.
fn keep(
    stream: impl Read + Send + 'static,
    into: Arc<Mutex<String>>,
    mut file: Option<File>,
    on_line: impl Fn(&str) + Send + 'static,
) -> JoinHandle<()> {
    thread::spawn(move || {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while reader
            .read_until(b'\n', &mut line)
            .is_ok_and(|count| count > 0)
        {
            if let Some(file) = &mut file {
                // If the disk is full, the test fails elsewhere.
                let _ = file.write_all(&line);
            }
            let text = String::from_utf8_lossy(&line);
            on_line(&text);
            let mut kept = into.lock().expect("no reader panics");
            if kept.len() < MAX_LOG_BYTES {
                kept.push_str(&text);
            }
            line.clear();
        }
    })
}
