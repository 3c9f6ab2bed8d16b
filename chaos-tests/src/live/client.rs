//! A ZeroMQ client in one of several languages, controlled by lines of text (see
//! `clients/README.md`).

use super::language::Language;
use super::running::Program;
use super::token::{SHORT, token, tokens};
use super::wait::TIMEOUT;
use std::collections::VecDeque;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The system topic that reports when all nodes know a subscription.
pub const READY: &str = "$zmesh.ready";

/// The prefix of messages that only test the connection.
const PROBE: &str = "probe.";

/// A running client program.
pub struct Client {
    what: String,
    program: Program,
    files: TempDir,
    sent_files: usize,
    received: VecDeque<Vec<String>>,
    ready: Vec<String>,
    synced: usize,
    probes: usize,
}

impl Client {
    /// Starts a client with a socket of this type, connected to these endpoints.
    ///
    /// # Panics
    /// If the language or its ZeroMQ package is missing. The message says what to install.
    pub fn start(language: Language, socket_type: &str, endpoints: &[&str]) -> Self {
        Self::run(language.program("client"), language, socket_type, endpoints)
    }

    /// Starts a client with CURVE. It needs the public key of the mesh, and the key pair of the
    /// client.
    ///
    /// # Panics
    /// If the language or its ZeroMQ package is missing.
    pub fn secured(
        language: Language,
        socket_type: &str,
        endpoints: &[&str],
        keys: [&str; 3],
    ) -> Self {
        let mut command = language.program("client");
        command.env("CURVE", keys.join(" "));
        Self::run(command, language, socket_type, endpoints)
    }

    fn run(
        mut command: Command,
        language: Language,
        socket_type: &str,
        endpoints: &[&str],
    ) -> Self {
        command.arg(socket_type).args(endpoints);
        let mut client = Self {
            what: format!("{language:?} {socket_type}"),
            program: Program::start(command),
            files: tempfile::tempdir().expect("a temporary folder can be created"),
            sent_files: 0,
            received: VecDeque::new(),
            ready: Vec::new(),
            synced: 0,
            probes: 0,
        };
        let first = client.program.read_line_within(TIMEOUT).unwrap_or_default();
        assert_eq!(first, "open", "{} did not start", client.what);
        if socket_type.ends_with("SUB") {
            client.command("subscribe", &[READY]);
        }
        client
    }

    /// Subscribes, and waits until all nodes know the subscriptions.
    pub fn subscribe<P: AsRef<[u8]>>(&mut self, prefixes: &[P]) {
        for prefix in prefixes {
            self.command("subscribe", &[prefix]);
        }
        self.wait_ready(prefixes);
    }

    /// Takes a name, under which it can be connected to two nodes. Call this before
    /// [`Self::subscribe`].
    pub fn take_name(&mut self, name: &str) {
        self.command("subscribe", &[format!("$zmesh.client.{name}")]);
    }

    /// Waits until all nodes know these subscriptions. Each call waits for another notice.
    pub fn wait_ready<P: AsRef<[u8]>>(&mut self, prefixes: &[P]) {
        for prefix in prefixes {
            let prefix = token(prefix.as_ref());
            self.until(
                &format!("the subscription {prefix} to be ready"),
                |client| {
                    let at = client.ready.iter().position(|ready| *ready == prefix)?;
                    client.ready.swap_remove(at);
                    Some(())
                },
            );
        }
    }

    /// Unsubscribes, and waits until the client has done so.
    pub fn unsubscribe(&mut self, prefix: &str) {
        self.command("unsubscribe", &[prefix]);
        self.sync();
    }

    /// Sends a message.
    pub fn send<F: AsRef<[u8]>>(&mut self, frames: &[F]) {
        self.command("send", frames);
    }

    /// Waits until the client has executed all commands so far.
    pub fn sync(&mut self) {
        let wanted = self.synced + 1;
        self.program.write_line("sync");
        self.until("it to catch up", |client| {
            (client.synced >= wanted).then_some(())
        });
    }

    /// Returns the next message.
    ///
    /// # Panics
    /// If none arrives in time.
    pub fn receive(&mut self) -> Vec<String> {
        self.until("a message", |client| client.received.pop_front())
    }

    /// Receives the next message, and compares it.
    ///
    /// # Panics
    /// If it differs.
    pub fn expect<F: AsRef<[u8]>>(&mut self, frames: &[F]) {
        let received = self.receive();
        assert_eq!(
            received,
            tokens(frames),
            "{} received another message",
            self.what
        );
    }

    /// Publishes probes until `subscriber` receives one. Later messages arrive: a PUB socket drops
    /// messages until the node has subscribed to it, and does not report when this has happened.
    pub fn reach(&mut self, subscriber: &mut Self) {
        subscriber.subscribe(&[PROBE]);
        self.probe(subscriber);
    }

    /// Publishes probes until `subscriber` receives one. It must have subscribed to them already.
    pub fn probe(&mut self, subscriber: &mut Self) {
        let before = subscriber.probes;
        let deadline = Instant::now() + TIMEOUT;
        while subscriber.probes == before {
            assert!(
                Instant::now() < deadline,
                "{} does not reach the subscriber",
                self.what
            );
            self.send(&[PROBE]);
            subscriber.take_line(Duration::from_millis(50));
        }
    }

    /// Closes the socket as a normal program does, after the node has received all messages.
    pub fn close(mut self) {
        self.program.close_stdin();
        assert_eq!(self.program.wait_end(), Some(0), "{}", self.what);
    }

    fn command<F: AsRef<[u8]>>(&mut self, verb: &str, frames: &[F]) {
        let mut line = verb.to_string();
        for frame in frames.iter().map(AsRef::as_ref) {
            line.push(' ');
            if frame.len() > SHORT {
                self.sent_files += 1;
                let path = self.files.path().join(self.sent_files.to_string());
                std::fs::write(&path, frame).expect("the file can be written");
                line.push_str(&format!("@{}", path.display()));
            } else {
                line.push_str(&token(frame));
            }
        }
        self.program.write_line(&line);
    }

    fn until<T>(&mut self, what: &str, mut found: impl FnMut(&mut Self) -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(found) = found(self) {
                return found;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(
                self.take_line(left),
                "{} timed out while waiting for {what}",
                self.what
            );
        }
    }

    /// Reads a line, if one arrives in time.
    fn take_line(&mut self, patience: Duration) -> bool {
        let Some(line) = self.program.read_line_within(patience) else {
            return false;
        };
        let mut fields = line.split(' ').map(String::from);
        match fields.next().as_deref() {
            Some("synced") => self.synced += 1,
            Some("message") => self.sort(fields.collect()),
            _ => panic!("{} printed {line}", self.what),
        }
        true
    }

    fn sort(&mut self, message: Vec<String>) {
        if message[0] == token(READY.as_bytes()) {
            self.ready.extend(message.into_iter().nth(1));
        } else if message[0] == token(PROBE.as_bytes()) {
            self.probes += 1;
        } else {
            self.received.push_back(message);
        }
    }
}
