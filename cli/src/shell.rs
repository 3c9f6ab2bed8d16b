//! Commands that the user gives as text, for the shell.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};

#[cfg(unix)]
use self::unix::{Group, shell};
#[cfg(windows)]
use self::windows::{Group, shell};

/// The processes of the running commands. The thread that handles signals needs them, too.
static GROUPS: Mutex<BTreeMap<u64, Group>> = Mutex::new(BTreeMap::new());
static STARTED: AtomicU64 = AtomicU64::new(0);

/// A running command.
///
/// Invariant: an unfinished command and its children end when this is dropped, and when this
/// program ends in any way. Otherwise they would run beside the redelivery of their task.
pub(crate) struct Running {
    number: u64,
    end: Receiver<io::Result<Output>>,
}

impl Running {
    /// Starts a command with this stdin. `prepare` sets its variables and its stdout.
    pub(crate) fn start(
        text: &str,
        input: Vec<u8>,
        prepare: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Self> {
        let mut groups = groups();
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let started = Group::spawn(prepare(shell(text).stdin(Stdio::piped())));
        let (group, mut child) = started.with_context(|| format!("cannot run `{text}`"))?;
        groups.insert(number, group);
        let (ended, end) = mpsc::channel();
        let stdin = child.stdin.take();
        // A command may ignore its stdin.
        std::thread::spawn(move || stdin.map(|mut it| it.write_all(&input)));
        std::thread::spawn(move || ended.send(child.wait_with_output()));
        Ok(Self { number, end })
    }

    /// The result of the command, if it ends within this time.
    pub(crate) fn wait(&self, time: Duration) -> Result<Option<Output>> {
        let output = match self.end.recv_timeout(time) {
            Ok(output) => output?,
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Err(RecvTimeoutError::Disconnected) => bail!("the command is lost"),
        };
        if let Some(group) = self.take_group() {
            group.release();
        }
        Ok(Some(output))
    }

    fn take_group(&self) -> Option<Group> {
        groups().remove(&self.number)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.take_group() {
            group.end();
        }
    }
}

/// Ends the running commands, and then this program.
pub(crate) fn exit(code: i32) -> ! {
    // The lock keeps the worker from starting another command.
    let mut groups = groups();
    std::thread::scope(|scope| {
        for group in std::mem::take(&mut *groups).into_values() {
            scope.spawn(|| group.end());
        }
    });
    std::process::exit(code)
}

fn groups() -> MutexGuard<'static, BTreeMap<u64, Group>> {
    GROUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_reach_the_shell_unchanged() {
        let output = shell(r#"echo "a  b""#).output().expect("a shell");
        let expected = if cfg!(windows) {
            "\"a  b\"\r\n"
        } else {
            "a  b\n"
        };
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }
}
