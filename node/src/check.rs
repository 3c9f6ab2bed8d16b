//! Finds the problems of a mesh in its reports, for `zmesh check` and for the console.

mod absences;
pub(crate) mod certificates;
mod disks;
pub mod edges;
mod endpoints;
pub mod findings;
mod members;
pub mod notices;
mod queues;
pub mod standby;
mod values;
pub mod words;

use serde::Serialize;

use crate::report::current::{Drain, Mesh};

/// A snapshot of the mesh.
#[derive(Debug)]
pub struct Snapshot {
    /// The state of all nodes.
    pub mesh: Mesh,
    /// The drains of the nodes that are leaving.
    pub drains: Vec<Drain>,
}

/// A problem.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// One of [`findings::CHECKS`], or the name of a notice.
    pub check: &'static str,
    /// How bad it is.
    #[serde(rename = "status")]
    pub level: Level,
    /// The node, queue or other thing that has the problem.
    pub subject: String,
    /// The description for the user.
    pub text: String,
}

impl Finding {
    /// A finding of this check.
    pub fn new(
        check: &'static str,
        level: Level,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self {
            check,
            level,
            subject: subject.into(),
            text: text.into(),
        }
    }
}

/// A severity, in the order of Nagios's exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Level {
    /// Only worth a mention.
    Ok,
    /// The mesh works, but needs attention.
    Warning,
    /// Messages or data are at risk.
    Critical,
    /// The check could not run.
    Unknown,
}

impl Level {
    /// Its exit code.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Its name in Nagios.
    pub fn name(self) -> &'static str {
        ["OK", "WARNING", "CRITICAL", "UNKNOWN"][self as usize]
    }
}
