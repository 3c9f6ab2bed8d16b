//! The JSON type of a disk.

use serde::{Deserialize, Serialize};

/// The disk of a node with a `data-dir`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disk {
    /// The size of its database.
    pub file_bytes: u64,
    /// The free space of its file system, if it is known.
    pub free_bytes: Option<u64>,
    /// How long the current write has taken so far. Acks wait for it. A large batch is written in
    /// parts, each of which counts by itself.
    pub syncing_for_seconds: f64,
    /// The median time of its last five syncs, if three of them were within a minute. A batch of
    /// several MiB counts with its time for one.
    #[serde(default)]
    pub usual_sync_seconds: Option<f64>,
    /// Why the last write has failed, with the remedy. It is repeated every second.
    pub error: Option<String>,
    /// Failed writes since start.
    pub failures_total: u64,
    /// Damaged or stale files in the data folder.
    pub set_aside_files: u64,
}
