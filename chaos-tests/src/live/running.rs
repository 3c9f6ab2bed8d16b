//! A process that ends with the test.

use super::wait::{self, TIMEOUT};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

/// A running program, killed when this is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a signal to a process.
///
/// # Panics
/// If the signal or the process does not exist.
pub(super) fn send(signal: &str, pid: u32) {
    let pid = pid.to_string();
    let sent = Command::new("kill").args(["-s", signal, &pid]).status();
    assert!(
        sent.is_ok_and(|status| status.success()),
        "kill -s {signal} {pid}"
    );
    // On a busy machine, threads keep running until one of them gets a turn to handle the signal.
    if signal == "STOP" && cfg!(target_os = "linux") {
        super::wait::until_true("all threads to stop", || is_stopped(&pid));
    }
}

fn is_stopped(pid: &str) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process exists");
    let status = |it: std::fs::DirEntry| std::fs::read_to_string(it.path().join("status")).ok();
    let mut statuses = threads.flatten().filter_map(status);
    statuses.all(|it| it.contains("State:\tT"))
}

/// A running program, controlled by lines on its stdin and stdout.
pub struct Program {
    running: Running,
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
}

impl Program {
    /// Starts a program.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start(mut command: Command) -> Self {
        command.stdout(Stdio::piped());
        Self::start_silent(command)
    }

    /// Starts a program with the stdout that `command` defines. Its lines are available only if
    /// this is a pipe.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start_silent(mut command: Command) -> Self {
        command.stdin(Stdio::piped());
        let child = command.spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let (sender, lines) = channel();
        if let Some(stdout) = child.stdout.take() {
            thread::spawn(move || {
                for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                    if sender.send(line).is_err() {
                        return;
                    }
                }
            });
        }
        Self {
            stdin: child.stdin.take(),
            running: Running(child),
            lines,
        }
    }

    /// Writes a line to its stdin.
    ///
    /// # Panics
    /// If its stdin is closed.
    pub fn write_line(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("stdin is open");
        // `writeln!` would need two system calls.
        let written = stdin.write_all(format!("{line}\n").as_bytes());
        written.expect("it listens");
    }

    /// Returns the next line of its stdout.
    ///
    /// # Panics
    /// If none arrives in time.
    pub fn read_line(&self) -> String {
        self.read_line_within(TIMEOUT)
            .expect("the program prints a line")
    }

    /// Returns the next line of its stdout, if one arrives in this time.
    pub fn read_line_within(&self, time: Duration) -> Option<String> {
        self.lines.recv_timeout(time).ok()
    }

    /// Returns the unread lines so far.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.lines.try_iter()
    }

    /// Returns the next line that does not begin with this text.
    pub fn read_line_except(&self, start: &str) -> String {
        loop {
            let line = self.read_line();
            if !line.starts_with(start) {
                return line;
            }
        }
    }

    /// Ends the program, and returns the unread lines.
    pub fn end(self) -> Vec<String> {
        drop(self.running);
        self.lines.iter().collect()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.running.0.id()
    }

    /// Sends it a signal such as `TERM`.
    ///
    /// # Panics
    /// If the signal or the process does not exist.
    pub fn signal(&self, signal: &str) {
        send(signal, self.pid());
    }

    /// Closes its stdin.
    pub fn close_stdin(&mut self) {
        drop(self.stdin.take());
    }

    /// Waits until it has ended by itself, and returns its exit code.
    ///
    /// # Panics
    /// If it does not end.
    pub fn wait_end(&mut self) -> Option<i32> {
        let ended = || {
            self.running
                .0
                .try_wait()
                .expect("the child process can be awaited")
        };
        wait::until("the end of a program", ended).code()
    }
}
