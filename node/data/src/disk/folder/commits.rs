//! Commits batches, to the write-ahead log if they are small, and folds that log into the database.
//!
//! The database refers to its log before the first record is written, and drops the reference only
//! in a commit that includes all records. So a database without the reference is complete, and has
//! format 2.

use std::path::PathBuf;
use std::time::Instant;
use std::{fs, io};

use zmesh_core::disk::Rows;

use super::{DATA, Folder, STALE};
use crate::disk::file::{FileError, Stamp};
use crate::disk::records::Record;
use crate::disk::wal::{self, Wal};

/// The commits that only the write-ahead log has, and the state of that file.
///
/// Invariant: `wal` is set only while the database is known to refer to that log durably. Any error
/// makes this uncertain, so the next commit goes to the database and ends the log.
#[derive(Debug, Default)]
pub(super) struct Unfolded {
    records: Vec<Record>,
    /// When this process wrote the first and the last of `records`.
    times: Option<(Instant, Instant)>,
    wal: Option<Wal>,
    /// Whether the log file may exist, or the database may refer to it.
    is_in_use: bool,
    /// Whether the log file may have lost the records.
    is_lost: bool,
    /// Whether the log file has records that cannot be applied. Such a file is set aside instead of
    /// removed.
    is_kept: bool,
}

impl Unfolded {
    /// Takes over the log of an earlier process. No further records are appended to this log.
    pub(super) fn left_over(records: Vec<Record>, is_kept: bool) -> Self {
        Self {
            records,
            is_kept,
            is_in_use: true,
            ..Self::default()
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(super) fn stop_appending(&mut self) {
        self.wal = None;
    }
}

impl Folder {
    /// Writes and syncs rows atomically. After an error, the caller must repeat the commit.
    pub(in crate::disk) fn commit(&mut self, rows: &Rows) -> Result<(), FileError> {
        let number = self.stamp.commits + 1;
        if !self.try_append_to_wal(number, rows)? {
            self.fold_with(Some(rows), number)?;
        }
        self.stamp.commits = number;
        Ok(self.witness(number)?)
    }

    /// Tries to append a commit to the log. Returns whether that has succeeded.
    fn try_append_to_wal(&mut self, number: u64, rows: &Rows) -> Result<bool, FileError> {
        if !wal::can_fold_into(self.file_bytes) {
            self.unfolded.stop_appending();
        }
        let Some(wal) = &mut self.unfolded.wal else {
            return Ok(false);
        };
        let Some(record) = Record::of(number, rows).filter(|it| wal.has_room_for(it)) else {
            return Ok(false);
        };
        if let Err(error) = wal.append(&record) {
            // A failed write or sync leaves the earlier records as they are.
            self.unfolded.is_lost = wal.verify().is_err();
            self.give_up_wal(&error);
            return Ok(false);
        }

        self.progress.note_written(record.size());
        // A record is useless without its database, so check that the database is still intact.
        self.with_file(|_| Ok(()))?;
        self.unfolded.records.push(record);

        let now = Instant::now();
        let (_, last) = self.unfolded.times.get_or_insert((now, now));
        *last = now;
        Ok(true)
    }

    /// Moves the records of the log into the database.
    pub(in crate::disk) fn fold(&mut self) -> Result<(), FileError> {
        self.fold_with(None, self.stamp.commits)
    }

    fn fold_with(&mut self, rows: Option<&Rows>, commits: u64) -> Result<(), FileError> {
        let stamp = Stamp {
            commits,
            ..self.stamp.clone()
        };
        let key = self.unfolded.wal.as_ref().map(Wal::key);
        let records = std::mem::take(&mut self.unfolded.records);
        let folded = self.with_file(|file| file.fold(&records, rows, &stamp, key));
        let growth = folded.inspect_err(|_| self.unfolded.records = records)?;

        self.row_bytes = self.row_bytes.saturating_add_signed(growth);
        self.folded_commits = commits;
        self.unfolded.times = None;
        self.unfolded.is_lost = false;
        if let Some(wal) = &mut self.unfolded.wal {
            wal.rewind();
        } else if std::mem::take(&mut self.unfolded.is_in_use) {
            // A leftover file does no harm, because the database no longer refers to it.
            let _ = if std::mem::take(&mut self.unfolded.is_kept) {
                self.set_wal_aside()
            } else {
                fs::remove_file(self.wal_path())
            };
        }
        Ok(())
    }

    /// Creates a log, which takes the small commits from now on. The folder must have no log yet.
    pub(in crate::disk) fn open_wal(&mut self) -> Result<(), FileError> {
        let path = self.wal_path();
        let wal = Wal::create(&path).inspect_err(|_| _ = fs::remove_file(&path))?;
        self.unfolded.wal = Some(wal);
        self.unfolded.is_in_use = true;
        self.fold()
    }

    /// Folds and removes the log, also on a full disk.
    pub(in crate::disk) fn close_wal(&mut self) -> Result<(), FileError> {
        if !self.has_wal() {
            return Ok(());
        }
        self.unfolded.stop_appending();
        self.with_all_room(Self::fold)
    }

    /// Runs a write. If the disk is full, releases the log's spare space and the reserve, and tries
    /// again.
    pub(super) fn with_all_room<T>(
        &mut self,
        mut write: impl FnMut(&mut Self) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        match write(self) {
            Err(error) if error.is_full() => {
                // Ignore errors: there may be no log, and the write reports any other problem.
                let _ = wal::release_room(&self.wal_path());
                self.borrow(0.0, write)
            }
            written => written,
        }
    }

    pub(in crate::disk) fn has_wal(&self) -> bool {
        self.unfolded.is_in_use
    }

    pub(in crate::disk) fn appends_to_wal(&self) -> bool {
        self.unfolded.wal.is_some()
    }

    /// When the first and the last record since the last fold were written.
    pub(in crate::disk) fn unfolded_times(&self) -> Option<(Instant, Instant)> {
        self.unfolded.times
    }

    /// Saves the records in the database if another program has changed the log.
    pub(super) fn verify_wal(&mut self) -> Result<(), FileError> {
        if let Some(Err(error)) = self.unfolded.wal.as_ref().map(Wal::verify) {
            self.unfolded.is_lost = true;
            self.give_up_wal(&error);
        }
        // A log that accepts no more records may still hold some that wait for a fold.
        if !self.unfolded.records.is_empty() && matches!(fs::exists(self.wal_path()), Ok(false)) {
            self.unfolded.is_lost = true;
        }
        if self.unfolded.is_lost {
            self.close_wal()
        } else {
            Ok(())
        }
    }

    fn give_up_wal(&mut self, error: &FileError) {
        self.unfolded.stop_appending();
        tracing::warn!(
            file = %self.wal_path().display(),
            %error,
            "cannot use the write-ahead log: its commits go from memory to the data file"
        );
    }

    /// Removes a log that the database does not refer to. If the log has later commits, it is set
    /// aside instead: its own database was moved away, and needs the log for a restore. Returns
    /// whether the log was set aside.
    pub(super) fn set_foreign_wal_aside(&mut self) -> io::Result<bool> {
        let path = self.wal_path();
        match wal::may_exceed(&path, self.stamp.commits) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Ok(false) => fs::remove_file(&path).map(|()| false),
            _ => self.set_wal_aside().map(|()| true),
        }
    }

    fn set_wal_aside(&self) -> io::Result<()> {
        let file = wal::path_beside(&self.unused_name(STALE));
        fs::rename(self.wal_path(), &file)?;
        tracing::warn!(
            file = %file.display(),
            "a write-ahead log that is damaged, or belongs to another data file, was set aside. \
             If you have that other data file, put it beside the log as a .redb of the same name, \
             and pass it to `zmesh restore`. A damaged log cannot be read: remove it"
        );
        wal::release_room(&file)
    }

    pub(super) fn wal_path(&self) -> PathBuf {
        wal::path_beside(&self.path.join(DATA))
    }
}
