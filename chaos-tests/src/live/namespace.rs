//! Network namespaces that end with the test, even if it is killed.
//!
//! A namespace has no name. A `cat` process keeps it open, and ends when the test closes its stdin.
//! The first namespace of a network is also a process namespace: when its `cat` ends, the kernel
//! kills all processes that were started in it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::panic::resume_unwind;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;

const REMEDY: &str = "this test needs network namespaces: run it as root, \
    or as `unshare --map-root-user cargo test …`";

/// A network namespace, and functions to start processes in it.
#[derive(Debug)]
pub struct Namespace {
    network: File,
    processes: Arc<File>,
    holder: Child,
}

impl Namespace {
    /// Creates an empty network namespace, with a process namespace.
    ///
    /// # Panics
    /// If this is not permitted. The message says what to do.
    pub fn new() -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--fork", "--kill-child", "cat"]);
        let holder = hold(command, |command| command.spawn());
        let path = |kind: &str| format!("/proc/{}/ns/{kind}", holder.id());
        let open = |kind| File::open(path(kind)).expect("/proc lists the namespace");
        let (network, processes) = (open("net"), Arc::new(open("pid_for_children")));
        Self {
            network,
            processes,
            holder,
        }
    }

    /// Creates another network namespace. Its processes end with those of this one.
    pub fn another(&self) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "cat"]);
        let holder = hold(command, |command| self.spawn(command));
        let path = format!("/proc/{}/ns/net", holder.id());
        Self {
            network: File::open(path).expect("/proc lists the namespace"),
            processes: Arc::clone(&self.processes),
            holder,
        }
    }

    /// The id of the process that keeps the namespace open.
    pub fn holder(&self) -> u32 {
        self.holder.id()
    }

    /// Runs a function whose sockets open in this namespace.
    pub fn inside<T: Send>(&self, action: impl FnOnce() -> T + Send) -> T {
        let entered = || {
            enter(&self.network);
            action()
        };
        let done = thread::scope(|scope| scope.spawn(entered).join());
        done.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Starts a program in this namespace.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        self.inside(|| {
            // Enter the process namespace only in a new thread, because this thread cannot create
            // threads afterwards.
            enter(&self.processes);
            command.spawn()
        })
    }

    /// Runs a program in this namespace with this input, until it ends.
    ///
    /// # Panics
    /// If it fails. The message contains its output.
    pub fn run(&self, program: &str, arguments: &[&str], input: &str) {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        // Keep the process namespace of the test, because `ip` looks up the `cat` process by its id
        // there.
        let mut child = match self.inside(|| command.spawn()) {
            Ok(child) => child,
            Err(error) => panic!("{program}: {error}: run `make setup`"),
        };
        let mut stdin = child.stdin.take().expect("stdin is piped");
        // If the program has already ended, its output contains the reason.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        let output = child
            .wait_with_output()
            .expect("the child process can be awaited");
        assert!(
            output.status.success(),
            "{program} {arguments:?}: {}\n{input}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

impl Default for Namespace {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        // An error only says that it has ended already.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

/// Starts the process that keeps a namespace open. Its response shows that the namespace exists.
fn hold(mut command: Command, spawn: impl FnOnce(&mut Command) -> io::Result<Child>) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = match spawn(command.stderr(Stdio::piped())) {
        Ok(holder) => holder,
        Err(error) => panic!("unshare: {error}: run `make setup`"),
    };
    let mut line = String::new();
    let stdin = holder.stdin.as_mut().expect("stdin is piped");
    // If the process has ended, there is no response.
    let _ = stdin.write_all(b"there?\n");
    let stdout = holder.stdout.as_mut().expect("stdout is piped");
    let answered = BufReader::new(stdout).read_line(&mut line);
    if !answered.is_ok_and(|length| length > 0) {
        let output = holder
            .wait_with_output()
            .expect("the child process can be awaited");
        panic!("{}{REMEDY}", String::from_utf8_lossy(&output.stderr));
    }
    holder
}

/// Moves this thread into a namespace.
#[cfg(target_os = "linux")]
fn enter(namespace: &File) {
    let entered =
        rustix::thread::move_into_link_name_space(std::os::fd::AsFd::as_fd(namespace), None);
    assert!(entered.is_ok(), "{entered:?}: {REMEDY}");
}

#[cfg(not(target_os = "linux"))]
fn enter(_namespace: &File) {
    panic!("network namespaces exist only on Linux");
}

/// The monotonic clock of this machine, in nanoseconds. All processes read the same value.
#[cfg(target_os = "linux")]
pub fn monotonic() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Other systems have no network namespaces, and therefore no use for this clock.
#[cfg(not(target_os = "linux"))]
pub fn monotonic() -> u64 {
    panic!("network namespaces exist only on Linux");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::wait;
    use std::net::TcpListener;

    #[test]
    fn ports_of_a_namespace_are_not_reachable_from_outside() {
        let (one, other) = (Namespace::new(), Namespace::new());
        for namespace in [&one, &other] {
            namespace.run("ip", &["-batch", "-"], "link set lo up\n");
        }
        let listen = || TcpListener::bind("127.0.0.1:5555").expect("the port is free");
        let inside = one.inside(listen);
        let elsewhere = other
            .another()
            .inside(|| TcpListener::bind("127.0.0.1:5555"));
        drop((inside, elsewhere, other.inside(listen)));
    }

    #[test]
    fn processes_end_with_their_namespace() {
        let namespace = Namespace::new();
        let host = namespace.another();
        let mut sleeper = host
            .spawn(Command::new("sleep").arg("1000"))
            .expect("a program that is everywhere");
        assert!(
            sleeper
                .try_wait()
                .expect("the child process can be awaited")
                .is_none()
        );
        drop(namespace);
        wait::until("the process to end", || {
            sleeper
                .try_wait()
                .expect("the child process can be awaited")
        });
    }
}
