//! One node of `zmesh dev`: a child process and its output.

use std::io::{BufRead, BufReader, Read};
use std::process::{ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

use anyhow::{Context, Result};

use super::flags::{Flags, ports_from};
use crate::{output, stderr};

/// The name of the node that starts first.
pub(super) const FIRST_NODE: &str = "node1";
/// Colours of the names, in turn.
const COLOURS: [&str; 6] = ["36", "33", "35", "32", "34", "31"];
/// Longer log lines are split.
const MAX_LINE_BYTES: u64 = 64 * 1024;
/// Variables that would give two nodes the same name, address or folder.
pub(super) const OWN_VARIABLES: [&str; 13] = [
    "ZMESH_UPLINK",
    "ZMESH_UPLINK_PROXY",
    "ZMESH_NAME",
    "ZMESH_PORT",
    "ZMESH_GOSSIP_PORT",
    "ZMESH_LINK_PORT",
    "ZMESH_SEED",
    "ZMESH_BIND",
    "ZMESH_ADVERTISE",
    "ZMESH_ENDPOINT",
    "ZMESH_DATA_DIR",
    "ZMESH_CONFIG",
    "ZMESH_LOG",
];

/// Variables with keys. The mesh has no key unless `zmesh dev` is given one: a key that the shell
/// sets for other commands would lock clients out.
pub(super) const SECURITY_VARIABLES: [&str; 6] = [
    "ZMESH_KEY",
    "ZMESH_CLIENTS",
    "ZMESH_CLIENT",
    "ZMESH_PLAIN_CLIENTS",
    "ZMESH_PLAIN_NODES",
    "ZMESH_HTTP_TOKEN",
];

/// An event of the mesh.
pub(super) enum Event {
    /// The node of this number is ready.
    Ready(usize, Ready),
    /// The node of this number has closed its stdout: it is ending or has ended.
    Ended(usize),
    /// A signal stops the mesh.
    Stop,
    /// The introduction cannot be printed.
    NotPrinted(anyhow::Error),
}

/// The name and the addresses of a node, from the line that it prints when it is ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ready {
    pub(crate) name: String,
    pub(crate) client: String,
    pub(crate) gossip: String,
    pub(crate) link: String,
}

impl Ready {
    /// Reads the line `ready name=… client=… gossip=… link=…`.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        if words.next() != Some("ready") {
            return None;
        }

        let fields: Vec<(&str, &str)> = words.filter_map(|word| word.split_once('=')).collect();
        let field = |wanted: &str| {
            fields
                .iter()
                .find(|(name, _)| *name == wanted)
                .map(|(_, value)| (*value).to_string())
        };
        Some(Self {
            name: field("name")?,
            client: field("client")?,
            gossip: field("gossip")?,
            link: field("link")?,
        })
    }
}

/// A running node.
pub(super) struct Child {
    pub(super) name: String,
    pub(super) ready: Option<Ready>,
    pub(super) ended: bool,
    process: std::process::Child,
    stdin: Option<ChildStdin>,
    /// Disconnected when the whole log has been printed.
    log_end: Receiver<()>,
}

impl Child {
    /// Starts the node and the threads that read its lines.
    pub(super) fn start(
        number: usize,
        port: u16,
        seed: Option<&str>,
        flags: &Flags,
        events: &Sender<Event>,
    ) -> Result<Self> {
        let name = flags.name_of(number);
        let mut command = node_command()?;
        for variable in SECURITY_VARIABLES {
            command.env_remove(variable);
        }
        command.arg("--stop-with-stdin");
        command.args(flags.of_node(&name, ports_from(port), seed.as_slice()));
        detach_from_terminal(&mut command);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());

        let mut process = command
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        let stdin = process.stdin.take();
        let lines = Lines {
            number,
            prefix: prefix(number, &name),
            events: events.clone(),
        };
        let (end, log_end) = channel();
        if let (Some(stdout), Some(stderr)) = (process.stdout.take(), process.stderr.take()) {
            let log = lines.clone();
            spawn(move || {
                log.pass_on(stderr);
                drop(end);
            })?;
            spawn(move || lines.watch(stdout))?;
        }

        Ok(Self {
            name,
            ready: None,
            ended: false,
            process,
            stdin,
            log_end,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Describes how a node that has closed its stdout ended.
    pub(super) fn how_it_ended(&mut self) -> String {
        let pid = self.pid();
        let status = self.wait();
        self.wait_for_log(Instant::now() + stderr::TIMEOUT);
        match status {
            Ok(status) => format!("{} (pid {pid}) ended: {status}", self.name),
            Err(error) => format!("{} (pid {pid}) ended: {error}", self.name),
        }
    }

    /// Waits until the last log lines of an ended node are printed, unless nobody reads them.
    pub(super) fn wait_for_log(&self, deadline: Instant) {
        let left = deadline.saturating_duration_since(Instant::now());
        let _ = self.log_end.recv_timeout(left);
    }

    /// Closes stdin, which stops the node.
    pub(super) fn ask_to_end(&mut self) {
        self.stdin = None;
    }

    /// Waits for a node that has closed its stdout.
    pub(super) fn reap(&mut self) {
        // If the status is not available, there is nothing to wait for either.
        let _ = self.wait();
    }

    pub(super) fn kill(&mut self) {
        // It fails only if the process has just ended.
        let _ = self.process.kill();
        self.reap();
    }

    fn wait(&mut self) -> std::io::Result<ExitStatus> {
        self.ended = true;
        self.stdin = None;
        self.process.wait()
    }
}

/// The command `zmesh node` with this program's executable.
pub(crate) fn node_command() -> Result<Command> {
    let program = std::env::current_exe().context("cannot find this program's own file")?;
    let mut command = Command::new(program);
    command.arg("node");
    for variable in OWN_VARIABLES {
        command.env_remove(variable);
    }
    Ok(command)
}

/// Keeps a Ctrl-C in the terminal from reaching the nodes: this program stops them itself.
#[cfg(unix)]
fn detach_from_terminal(command: &mut Command) {
    std::os::unix::process::CommandExt::process_group(command, 0);
}

/// Keeps a Ctrl-C in the console from reaching the nodes: this program stops them itself.
#[cfg(windows)]
fn detach_from_terminal(command: &mut Command) {
    const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
    std::os::windows::process::CommandExt::creation_flags(command, CREATE_NEW_PROCESS_GROUP);
}

/// The name of this program in commands that users can paste.
pub(super) fn program() -> String {
    std::env::args().next().unwrap_or_else(|| "zmesh".into())
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<()> {
    std::thread::Builder::new()
        .name("lines".into())
        .spawn(work)
        .context("no thread")?;
    Ok(())
}

fn prefix(number: usize, name: &str) -> String {
    if output::stderr_has_colour() {
        format!("\x1b[{}m{name}\x1b[0m │ ", COLOURS[number % COLOURS.len()])
    } else {
        format!("{name} | ")
    }
}

/// Reads the output of one node.
#[derive(Clone)]
struct Lines {
    number: usize,
    prefix: String,
    events: Sender<Event>,
}

impl Lines {
    /// Prints each log line with the node's name in front.
    fn pass_on(&self, stderr: impl Read) {
        each_line(stderr, |line| {
            stderr::pass_on(&format!("{}{line}", self.prefix))
        });
    }

    /// Sends an event when the node is ready and when it closes stdout.
    fn watch(&self, stdout: impl Read) {
        each_line(stdout, |line| match Ready::parse(line) {
            // The receiver exists as long as the mesh; after that nothing needs the event.
            Some(ready) => {
                let _ = self.events.send(Event::Ready(self.number, ready));
            }
            None => stderr::print(&format!("{}{line}", self.prefix)),
        });
        drop(self.events.send(Event::Ended(self.number)));
    }
}

/// Calls `f` for each line, until the end or an error of the pipe.
fn each_line(from: impl Read, mut f: impl FnMut(&str)) {
    let mut from = BufReader::new(from);
    let mut line = Vec::new();
    loop {
        line.clear();
        match (&mut from)
            .take(MAX_LINE_BYTES)
            .read_until(b'\n', &mut line)
        {
            Ok(1..) => f(String::from_utf8_lossy(&line).trim_end_matches(['\n', '\r'])),
            Ok(0) | Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_of_the_ready_line_are_ignored() {
        let line = "ready name=a client=h:1 gossip=h:2 link=h:3 zone=x";
        let ready = Ready::parse(line).expect("a ready line");
        assert_eq!((ready.name.as_str(), ready.gossip.as_str()), ("a", "h:2"));
        assert_eq!((ready.client.as_str(), ready.link.as_str()), ("h:1", "h:3"));
        for other in ["", "ready", "ready name=a client=h:1", "not ready name=a"] {
            assert_eq!(Ready::parse(other), None, "{other}");
        }
    }
}
