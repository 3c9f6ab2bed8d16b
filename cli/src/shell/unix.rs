//! A command of `sh` in a process group of its own.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Ends its own process group when its stdin closes, which it also does if this program is killed.
/// SIGTERM comes first, because programs such as `timeout` and `docker run` must pass it on.
const WATCHDOG: &str = "trap '' HUP INT TERM; read _; kill -s TERM 0; sleep 1; kill -s KILL 0";

pub(super) fn shell(command: &str) -> Command {
    let mut shell = Command::new("sh");
    // The group is in the background, where these signals would stop it for ever at a prompt.
    shell.args(["-c", &format!("trap '' TTIN TTOU; {command}")]);
    shell
}

/// The processes of a command. Invariant: the watchdog leads their group.
pub(super) struct Group {
    watchdog: Child,
}

impl Group {
    pub(super) fn spawn(command: &mut Command) -> io::Result<(Self, Child)> {
        let watchdog = shell(WATCHDOG)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let child = command.process_group(watchdog.id().cast_signed()).spawn()?;
        Ok((Self { watchdog }, child))
    }

    /// Ends all processes.
    pub(super) fn end(mut self) {
        // This closes its stdin. An error means that it has already ended.
        let _ = self.watchdog.wait();
    }

    /// Leaves alone what a finished command has started in the background.
    pub(super) fn release(mut self) {
        let _ = self.watchdog.kill();
        let _ = self.watchdog.wait();
    }
}
