//! The JSON type of a disk.

use serde::{Deserialize, Serialize};

/// The disk of a node with a `data-dir`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disk {
    /// The size of the database.
    pub file_bytes: u64,
    /// The free space of the disk's file system, if it is known.
    pub free_bytes: Option<u64>,
    /// How long the current write has taken so far. Acks wait for this write. A large batch is
    /// written in parts, and the time starts again with each part.
    pub syncing_for_seconds: f64,
    /// The median time of the last five syncs, if at least three of them were in the last minute.
    /// The time of a batch of several MiB is scaled down to one MiB.
    #[serde(default)]
    pub usual_sync_seconds: Option<f64>,
    /// Why the last write has failed, with the remedy. The node retries the write every second.
    pub error: Option<String>,
    /// Failed writes since start.
    pub failures_total: u64,
    /// Damaged or stale files in the data folder.
    pub set_aside_files: u64,
}
