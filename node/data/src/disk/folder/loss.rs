//! Remembers that the folder has lost commits, until the mesh knows whether that has cost any data.
//!
//! Other nodes may have lost the second copies, and can return much later. If a restart forgot the
//! loss before that, this folder would count as the intact copy.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};

use zmesh_core::disk::Rows;

use super::Folder;
use crate::disk::file::{FileError, sync_parent};

const INCOMPLETE: &str = "incomplete";

/// The content of the file if other disks may have replicas of the lost commits.
const WITH_REPLICAS: &[u8] = b"replicated\n";

impl Folder {
    /// Notes in `rows` the loss that this start has found, or one that an earlier start has found.
    pub(super) fn recall_loss(&mut self, is_new: bool, rows: &mut Rows) -> Result<(), FileError> {
        let path = self.path.join(INCOMPLETE);
        let earlier = match fs::read(&path) {
            Ok(content) => Some(content),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error.into()),
        };
        if earlier.is_none() && !is_new {
            return Ok(());
        }

        let has_replicas =
            earlier.is_none_or(|it| it == WITH_REPLICAS) && (self.is_replicated || !is_new);
        if is_new {
            self.with_reserve(|_| {
                let mut file = File::create(&path)?;
                file.write_all(if has_replicas { WITH_REPLICAS } else { b"" })?;
                file.sync_all()?;
                Ok(sync_parent(&path)?)
            })?;
        }
        self.is_incomplete = true;
        rows.note_loss(has_replicas);
        Ok(())
    }

    pub(super) fn forget_loss(&mut self) -> io::Result<()> {
        if self.is_incomplete {
            let path = self.path.join(INCOMPLETE);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => sync_parent(&path)?,
            }
            self.is_incomplete = false;
        }
        Ok(())
    }
}
