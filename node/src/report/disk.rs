//! The JSON types of disks and backups.

use serde::{Deserialize, Serialize};

/// The disk of a node with a `data-dir`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disk {
    /// The size of its database.
    pub file_bytes: u64,
    /// The free space of its file system, if it is known.
    pub free_bytes: Option<u64>,
    /// How long the current write has taken so far. Acks wait for it.
    pub syncing_for_seconds: f64,
    /// The median time of its last five syncs, if three of them were within a minute.
    #[serde(default)]
    pub usual_sync_seconds: Option<f64>,
    /// Why the last write has failed, with the remedy. It is repeated every second.
    pub error: Option<String>,
    /// Failed writes since start.
    pub failures_total: u64,
    /// Damaged or stale files in the data folder.
    pub set_aside_files: u64,
}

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
    /// The tasks and topics that it owns.
    pub size: u64,
    /// Changes whenever its members do. Then the backup must begin again.
    pub members_hash: String,
    /// The members that have not returned, and the dead ones, unless the data of all of these is
    /// known to be replaced.
    pub missing: Vec<String>,
    /// Those of them that may have the last copy of something, even if they are the only one.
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
