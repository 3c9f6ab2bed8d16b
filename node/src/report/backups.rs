//! The JSON types of backups.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/backup`: what each node contributes to a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupPlan {
    /// All live members.
    pub nodes: Vec<BackupNode>,
}

/// One node of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupNode {
    /// Its name.
    pub name: String,
    /// The number of tasks and topics that the node owns.
    pub size: u64,
    /// Changes whenever the node's member list changes. The backup must then start over.
    pub members_hash: String,
    /// The members that are dead or have not returned. Empty if the data of all of them is known to
    /// be replaced.
    pub missing: Vec<String>,
    /// The missing members that may hold the last copy of some data, even if no other member is
    /// missing.
    #[serde(default)]
    pub not_returned: Vec<String>,
    /// Its wall clock, in milliseconds since 1970.
    #[serde(default)]
    pub wall_ms: Option<u64>,
}

/// `GET /api/v1/backup-page`: some of the tasks and topics that a node owns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupPage {
    /// Their rows, in Base64.
    pub rows: String,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}
