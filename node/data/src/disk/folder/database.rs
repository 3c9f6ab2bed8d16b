//! Keeps the database of a running node open and at its path, and detects when that has failed.

use std::{fs, io};

use super::{DATA, Folder, LOCK, NEW, STALE};
use crate::disk::anchor::is_at;
use crate::disk::file::{DataFile, FileError};

impl Folder {
    /// Changes the database.
    pub(in crate::disk) fn with_file<T>(
        &mut self,
        change: impl FnOnce(&mut DataFile) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        let changed = self.change_file(change);
        changed.inspect_err(|_| self.unfolded.stop_appending())
    }

    fn change_file<T>(
        &mut self,
        change: impl FnOnce(&mut DataFile) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        let changed = self.take_file().and_then(|file| {
            let mut file = file.upgraded();
            let result = change(&mut file)?;
            file.verify()?;
            self.file = Some(file);
            Ok(result)
        });
        let result = self.note_damage(changed)?;
        // Writes to a removed file still succeed, so check that the file is in place.
        self.put_back()?;
        self.file_bytes = fs::metadata(self.path.join(DATA))?.len();
        Ok(result)
    }

    /// Looks for changes by other programs, and undoes them if it can.
    pub(in crate::disk) fn verify(&mut self) -> Result<(), FileError> {
        let was_open = self.file.is_some();
        self.put_back()?;
        if was_open || self.is_damaged {
            let file = self
                .take_file()
                .inspect_err(|_| self.unfolded.stop_appending());
            self.file = Some(self.note_damage(file)?);
        }
        self.verify_wal()
    }

    /// Whether synced data would be missing at the next start.
    pub(in crate::disk) fn is_lost(&self) -> bool {
        self.is_damaged || self.unfolded.is_lost() || matches!(self.is_in_place(), Ok(false))
    }

    /// Takes the open database. After an error, this opens the file again and verifies all pages,
    /// so a false alarm costs only time.
    fn take_file(&mut self) -> Result<DataFile, FileError> {
        if let Some(file) = self.file.take() {
            file.verify()?;
            return Ok(file);
        }
        self.put_back()?;
        let file = DataFile::open(&self.path.join(DATA), &self.progress)?;
        let own = &self.stamp;
        let is_current = file.stamp()?.is_some_and(|found| {
            let is_own = found.cluster == own.cluster && found.name == own.name;
            is_own && found.commits >= self.folded_commits
        });
        if !is_current {
            return Err(FileError::Damaged("it lacks its last commits".into()));
        }
        self.is_damaged = false;
        Ok(file)
    }

    fn note_damage<T>(&mut self, result: Result<T, FileError>) -> Result<T, FileError> {
        self.is_damaged |= matches!(result, Err(FileError::Damaged(_)));
        result
    }

    fn is_in_place(&self) -> io::Result<bool> {
        let data = self.path.join(DATA);
        self.anchor.as_ref().map_or(Ok(true), |it| it.is_at(&data))
    }

    /// Writes the database again if it was removed or replaced, while the folder is still locked.
    fn put_back(&mut self) -> io::Result<()> {
        let data = self.path.join(DATA);
        if self.is_in_place()? {
            return Ok(());
        }
        if !is_at(&self.lock, &self.path.join(LOCK))? {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "its files were removed",
            ));
        }

        if data.exists() {
            fs::rename(&data, self.unused_name(STALE))?;
        }
        self.file = None;
        if let Some(anchor) = &mut self.anchor {
            anchor.copy_to(&self.path.join(NEW), &data, &self.progress)?;
        }
        tracing::warn!(
            file = %data.display(),
            "the data file was removed or replaced while this node ran, so it was written again"
        );
        Ok(())
    }
}
