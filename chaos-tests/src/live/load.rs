//! Clients that generate load and record all sent or received messages (see `clients/README.md`).

use super::history::{self, RECORD_BYTES, Record};
use super::language::Language;
use super::network::Host;
use super::wait::{self, TIMEOUT};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

/// Client port of every host.
pub const CLIENT_PORT: u16 = 5555;

/// The parameters of a publisher.
#[derive(Clone, Copy, Debug)]
pub struct Publish {
    /// Number of the host that it runs on.
    pub host: usize,
    /// What it is written in.
    pub language: Language,
    /// Messages per second, or 0 for the maximum rate.
    pub rate: u32,
    /// Number of topics that it alternates between.
    pub topics: u16,
    /// Size of a message without its topic, in bytes.
    pub size: usize,
}

/// The parameters of a subscriber.
#[derive(Clone, Copy, Debug)]
pub struct Subscribe {
    /// Number of the host that it runs on.
    pub host: usize,
    /// What it is written in.
    pub language: Language,
    /// The prefix that it subscribes to.
    pub prefix: &'static str,
}

/// A client program. It is killed when this is dropped.
#[derive(Debug)]
pub struct Loader {
    what: String,
    child: Child,
    stdin: Option<ChildStdin>,
    output: Arc<Mutex<Output>>,
    file: PathBuf,
}

/// The output of a client.
#[derive(Debug, Default)]
struct Output {
    lines: Vec<String>,
    /// Whether its output has ended.
    ended: bool,
}

/// Topics with this prefix have one order for all publishers. They are 5 of 24 topics.
pub const ORDERED: &str = "load.2";

/// The topic of this number.
pub fn topic(number: u16) -> String {
    format!("load.{number}")
}

impl Publish {
    /// Starts a publisher with this number. It writes its records into this folder, if there is
    /// one.
    pub fn start(self, host: &Host, number: u16, folder: Option<&Path>) -> Loader {
        let rest = [
            number.to_string(),
            self.rate.to_string(),
            self.topics.to_string(),
            self.size.to_string(),
        ];
        let what = format!("publisher{number}");
        Loader::start(host, self.language, "publish", what, folder, &rest)
    }
}

impl Subscribe {
    /// Starts a subscriber. It writes its records into this folder, if there is one.
    pub fn start(self, host: &Host, folder: Option<&Path>) -> Loader {
        let what = format!("subscriber-{}-{:?}", self.host + 1, self.language);
        let rest = [self.prefix.to_string()];
        Loader::start(host, self.language, "subscribe", what, folder, &rest)
    }

    /// Whether its prefix matches this topic.
    pub fn wants(&self, number: u16) -> bool {
        topic(number).starts_with(self.prefix)
    }
}

impl Loader {
    fn start(
        host: &Host,
        language: Language,
        verb: &str,
        what: String,
        folder: Option<&Path>,
        rest: &[String],
    ) -> Self {
        let file = folder.map_or("-".into(), |folder| folder.join(&what));
        let mut command = language.program("load");
        command.args([verb, &format!("tcp://{}:{CLIENT_PORT}", host.address)]);
        command.arg(&file).args(rest);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let spawned = host.namespace.spawn(&mut command);
        let mut child = spawned.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let output = Arc::new(Mutex::new(Output::default()));
        let (stdout, shared) = (child.stdout.take(), Arc::clone(&output));
        thread::spawn(move || {
            let stdout = BufReader::new(stdout.expect("stdout is piped"));
            for line in stdout.lines().map_while(Result::ok) {
                shared.lock().expect("no reader panics").lines.push(line);
            }
            shared.lock().expect("no reader panics").ended = true;
        });
        Self {
            what,
            stdin: child.stdin.take(),
            child,
            output,
            file,
        }
    }

    /// Number of lines that begin with this prefix.
    pub fn count_lines(&self, prefix: &str) -> usize {
        let output = self.output.lock().expect("no reader panics");
        let lines = output.lines.iter();
        lines.filter(|line| line.starts_with(prefix)).count()
    }

    /// The number after this prefix in the client's output.
    ///
    /// # Panics
    /// If the client has not printed it.
    pub fn number(&self, prefix: &str) -> u64 {
        let output = self.output.lock().expect("no reader panics");
        let mut numbers = output.lines.iter().filter_map(|it| it.strip_prefix(prefix));
        let number = numbers.next().and_then(|it| it.trim().parse().ok());
        number.unwrap_or_else(|| panic!("{} has not printed {prefix}", self.what))
    }

    /// Waits until this number of lines begin with the prefix.
    ///
    /// # Panics
    /// If this takes too long.
    pub fn wait_lines(&mut self, prefix: &str, times: usize) {
        let what = format!("{} to print {prefix} {times} times", self.what);
        wait::until_true(&what, || {
            let ended = self.output.lock().expect("no reader panics").ended;
            let found = self.count_lines(prefix) >= times;
            assert!(found || !ended, "{} ended early", self.what);
            found
        });
    }

    /// Lets a publisher begin.
    pub fn go(&mut self) {
        let stdin = self.stdin.as_mut().expect("open until it is to end");
        let written = stdin.write_all(b"g").and_then(|()| stdin.flush());
        assert!(written.is_ok(), "{} has ended", self.what);
    }

    /// Lets the client end. A publisher first sends the last message of each topic.
    pub fn end(&mut self) {
        drop(self.stdin.take());
    }

    /// Approximate number of recorded messages.
    pub fn written(&self) -> u64 {
        let length = std::fs::metadata(&self.file).map_or(0, |it| it.len());
        length / RECORD_BYTES as u64
    }

    /// Returns all records after [`Loader::end`].
    ///
    /// # Panics
    /// If the client does not end, or has received a changed message.
    pub fn history(&mut self) -> Vec<Record> {
        self.end();
        self.wait_lines("written", 1);
        let broken = self.count_lines("broken");
        assert_eq!(broken, 0, "messages broken at {}", self.what);
        history::read(&self.file).unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Describes the client.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Waits until it has ended by itself.
    pub fn wait_end(&mut self) {
        self.end();
        let what = format!("{} to end within {TIMEOUT:?}", self.what);
        wait::until(&what, || {
            self.child
                .try_wait()
                .expect("the child process can be awaited")
        });
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        // An error only says that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
