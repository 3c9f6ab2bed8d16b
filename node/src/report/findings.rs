//! The JSON types of findings.

use serde::{Deserialize, Serialize};

/// Something that is wrong, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// Its name in the catalogue.
    pub name: String,
    /// How bad it is.
    pub level: Level,
    /// The level as a Nagios status.
    pub status: String,
    /// The part of `zmesh check` that it belongs to.
    pub check: String,
    /// The node that reports it.
    pub node: String,
    /// The node, queue or other thing that it is about.
    pub subject: String,
    /// What the subject is: `node`, `queue`, `service`, `reason` or `other`.
    pub about: String,
    /// What is wrong.
    pub text: String,
    /// What to do.
    pub remedy: String,
    /// Its anchor in `/runbook`.
    pub runbook: String,
    /// Whether the setting `mute` covers the finding. A muted finding is minor, and raises no
    /// alert.
    #[serde(default)]
    pub muted: bool,
    /// The client that the finding concerns: the name of its node, and its id at that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<(String, u64)>,
}

/// How bad a finding is, in the order of Nagios's exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Level {
    /// The finding leaves the exit code of `zmesh check` at 0.
    Minor,
    /// The mesh works, but needs attention.
    Warning,
    /// Programs fail, or data is at risk.
    Critical,
    /// The check could not run.
    #[serde(other)]
    Unknown,
}

impl Level {
    /// The exit code of `zmesh check`.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Its name in JSON and in the metric.
    pub fn name(self) -> &'static str {
        ["minor", "warning", "critical", "unknown"][self as usize]
    }

    /// Its name in Nagios.
    pub fn status(self) -> &'static str {
        ["OK", "WARNING", "CRITICAL", "UNKNOWN"][self as usize]
    }
}
