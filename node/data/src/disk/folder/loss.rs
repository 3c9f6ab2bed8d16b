//! Remembers that the folder has lost commits, or is the replacement of a lost folder. The record
//! stays until the mesh has all data again, or the loss is accepted.
//!
//! Other nodes may have lost the replicas, too, and may return much later. If a restart forgot the
//! loss, this folder would count as the intact copy.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};

use zmesh_core::disk::Rows;
use zmesh_core::mesh::OwnLoss;

use super::Folder;
use crate::disk::file::{FileError, sync_parent};

const INCOMPLETE: &str = "incomplete";

/// The content of the file if other disks may have replicas of the lost commits.
const WITH_REPLICAS: &[u8] = b"replicated\n";

impl Folder {
    /// Records in `rows` any loss that this start (`is_new`) or an earlier start has found.
    pub(super) fn recall_loss(&mut self, is_new: bool, rows: &mut Rows) -> Result<(), FileError> {
        let earlier = match fs::read(self.path.join(INCOMPLETE)) {
            Ok(content) => Some(content),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error.into()),
        };
        if earlier.is_none() && !is_new {
            return Ok(());
        }

        let earlier_has_replicas = earlier.is_none_or(|content| content == WITH_REPLICAS);
        let has_replicas = if is_new {
            earlier_has_replicas && self.is_replicated
        } else {
            earlier_has_replicas
        };
        if is_new {
            self.remember_loss(has_replicas)?;
        }
        self.loss = OwnLoss::Undecided;
        self.has_loss_with_replicas = has_replicas;
        rows.note_loss(has_replicas);
        Ok(())
    }

    /// Stores the mesh's verdict on the loss. The mesh can retract a reported loss if other disks
    /// vouch for the data.
    pub(super) fn note_loss(&mut self, loss: OwnLoss) -> Result<(), FileError> {
        match loss {
            _ if loss == self.loss => return Ok(()),
            OwnLoss::Undecided if self.loss == OwnLoss::Settled => return Ok(()),
            OwnLoss::Undecided => self.remember_loss(self.has_loss_with_replicas)?,
            OwnLoss::Reported => self.remember_loss(false)?,
            OwnLoss::Settled => self.forget_loss()?,
        }
        self.loss = loss;
        Ok(())
    }

    fn remember_loss(&mut self, has_replicas: bool) -> Result<(), FileError> {
        let path = self.path.join(INCOMPLETE);
        self.with_reserve(|_| {
            let mut file = File::create(&path)?;
            file.write_all(if has_replicas { WITH_REPLICAS } else { b"" })?;
            file.sync_all()?;
            Ok(sync_parent(&path)?)
        })
    }

    fn forget_loss(&self) -> io::Result<()> {
        let path = self.path.join(INCOMPLETE);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => sync_parent(&path),
        }
    }
}
