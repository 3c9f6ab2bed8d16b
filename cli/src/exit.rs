//! Exit codes: 0 for success, 1 for a negative answer, 2 for an error. `zmesh check` has those of
//! Nagios instead.

use std::process::ExitCode;

use anyhow::Result;

use crate::output::StdoutClosed;
use crate::stderr;

/// The result of a command that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The command succeeded.
    Done,
    /// The command worked, and the answer is negative.
    Negative,
    /// The Nagios status of `zmesh check`, 0 to 3.
    Level(u8),
}

/// Exit code of `zmesh check` if the health of the mesh is unknown.
const UNKNOWN: u8 = 3;

/// Prints an error to stderr, and returns the exit code.
pub(crate) fn code(result: Result<Outcome>) -> ExitCode {
    let code = match result {
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Negative) => ExitCode::from(1),
        Ok(Outcome::Level(level)) => ExitCode::from(level),
        // The reader of the output has closed it, as in `zmesh sub | head`.
        Err(error) if error.is::<StdoutClosed>() => ExitCode::SUCCESS,
        Err(error) => {
            stderr::print(&format!("error: {error:#}"));
            ExitCode::from(2)
        }
    };
    stderr::flush();
    code
}

/// Prints the error about the arguments, or the help text, and returns the exit code.
pub(crate) fn of_arguments(error: &clap::Error) -> ExitCode {
    // If this fails, nobody reads the output.
    let _ = error.print();
    let is_check = std::env::args().nth(1).is_some_and(|verb| verb == "check");
    match error.exit_code() {
        0 => ExitCode::SUCCESS,
        _ if is_check => ExitCode::from(UNKNOWN),
        _ => ExitCode::from(2),
    }
}
