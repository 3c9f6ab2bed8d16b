//! Commands that the user gives as text, for the shell.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{self, Write};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};

#[cfg(unix)]
use self::unix::{Group, shell};
#[cfg(windows)]
use self::windows::{Group, shell};

/// The processes of the running command. The thread that handles signals needs them, too.
static GROUP: Mutex<Option<Group>> = Mutex::new(None);

/// A running command. There is one at a time.
///
/// Invariant: an unfinished command and its children end when this is dropped, and when this
/// program ends in any way. Otherwise they would run beside the redelivery of their task.
pub(crate) struct Running {
    end: Receiver<io::Result<Output>>,
}

impl Running {
    /// Starts a command with this stdin. `prepare` sets its variables and its stdout.
    pub(crate) fn start(
        text: &str,
        input: Vec<u8>,
        prepare: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Self> {
        let mut current = group();
        let started = Group::spawn(prepare(shell(text).stdin(Stdio::piped())));
        let (group, mut child) = started.with_context(|| format!("cannot run `{text}`"))?;
        *current = Some(group);
        let (ended, end) = mpsc::channel();
        let stdin = child.stdin.take();
        // A command may ignore its stdin.
        std::thread::spawn(move || stdin.map(|mut it| it.write_all(&input)));
        std::thread::spawn(move || ended.send(child.wait_with_output()));
        Ok(Self { end })
    }

    /// The result of the command, if it ends within this time.
    pub(crate) fn wait(&self, time: Duration) -> Result<Option<Output>> {
        let output = match self.end.recv_timeout(time) {
            Ok(output) => output?,
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Err(RecvTimeoutError::Disconnected) => bail!("the command is lost"),
        };
        if let Some(group) = group().take() {
            group.release();
        }
        Ok(Some(output))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = group().take() {
            group.end();
        }
    }
}

/// Ends the running command, if there is one, and then this program.
pub(crate) fn exit(code: i32) -> ! {
    // The lock keeps the worker from starting another command.
    let mut current = group();
    if let Some(group) = current.take() {
        group.end();
    }
    std::process::exit(code)
}

fn group() -> MutexGuard<'static, Option<Group>> {
    GROUP.lock().unwrap_or_else(PoisonError::into_inner)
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
