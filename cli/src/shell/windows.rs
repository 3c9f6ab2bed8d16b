//! A command of `cmd` in a job object.

use std::io;
use std::os::windows::io::{AsHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command};
use std::sync::LazyLock;

use win32job::{ExtendedLimitInfo, Job, JobError};

use crate::stderr;

/// Ctrl-C does not reach a process with this flag, so it can finish its task.
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

/// Windows ends the processes of this job when this program ends. Commands inherit it: if they
/// were added after their start, their first children could escape.
static JOB: LazyLock<Result<Job, JobError>> = LazyLock::new(|| {
    let mut limits = ExtendedLimitInfo::new();
    let job = Job::create_with_limit_info(limits.limit_kill_on_job_close().limit_breakaway_ok())?;
    job.assign_current_process()?;
    Ok(job)
});

pub(super) fn shell(command: &str) -> Command {
    let mut shell = Command::new("cmd");
    // `cmd` does not understand escaped quotes. With /S, it removes only the outer ones.
    shell.raw_arg(format!("/S /C \"{command}\""));
    shell
}

/// The processes of a command. Invariant: the handle keeps the id of the shell from being reused.
pub(super) struct Group {
    id: u32,
    handle: OwnedHandle,
}

impl Group {
    pub(super) fn spawn(command: &mut Command) -> io::Result<(Self, Child)> {
        JOB.as_ref().map_err(io::Error::other)?;
        let child = command.creation_flags(CREATE_NEW_PROCESS_GROUP).spawn()?;
        let id = child.id();
        let handle = child.as_handle().try_clone_to_owned()?;
        Ok((Self { id, handle }, child))
    }

    /// Ends all processes.
    pub(super) fn end(self) {
        let arguments = ["/T", "/F", "/PID", &self.id.to_string()];
        if let Err(error) = Command::new("taskkill").args(arguments).output() {
            stderr::print(&format!(
                "cannot run taskkill ({error}): end process {} yourself",
                self.id
            ));
        }
    }

    /// Leaves alone what a finished command has started in the background.
    pub(super) fn release(self) {
        drop(self.handle);
    }
}
