//! The file from which gossip finds the members again after a restart.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::watch;

use super::file::sync_parent;
use crate::gossip::view::View;

const MEMBERS: &str = "members";

/// The temporary name of the file while it is being written.
const NEW: &str = "members.new";

/// Gossip stores 64 addresses at most.
const MAX_BYTES: u64 = 64 << 10;

/// Keeps the file up to date. Errors are not fatal, because a node without the file can still join
/// through its seeds.
pub(super) struct MembersFile {
    folder: PathBuf,
    views: watch::Receiver<Arc<View>>,
    written: Vec<u8>,
}

impl MembersFile {
    pub(super) fn new(folder: &Path, views: watch::Receiver<Arc<View>>) -> Self {
        Self {
            folder: folder.into(),
            views,
            written: stored_members(folder),
        }
    }

    /// Writes the file if the members have changed. Gossip publishes a view at least once a second,
    /// so a failed write is soon repeated.
    pub(super) fn update(&mut self) {
        let latest = self.views.borrow_and_update();
        let changed = match &latest.membership.stored {
            Some(stored) if latest.has_changed() && *stored != self.written => Some(stored.clone()),
            _ => None,
        };
        // Gossip must not wait for the disk.
        drop(latest);
        if let Some(bytes) = changed {
            match self.write(&bytes) {
                Ok(()) => self.written = bytes,
                Err(error) => tracing::debug!(%error, "cannot store the members' addresses"),
            }
        }
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let new = self.folder.join(NEW);
        let path = self.folder.join(MEMBERS);
        let mut file = File::create(&new)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        drop(file);
        fs::rename(new, &path)?;
        sync_parent(&path)
    }
}

/// The content of the members file, or no bytes if it cannot be read.
pub fn stored_members(folder: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let file = File::open(folder.join(MEMBERS));
    let read = file.and_then(|it| it.take(MAX_BYTES).read_to_end(&mut bytes));
    read.map(|_| bytes).unwrap_or_default()
}
