//! Lets redb open a database without locking or changing its file.
//!
//! After a crash, redb has to write to the file in order to recover it. These writes stay in
//! memory.

use std::fs::File;
use std::io;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

type Result<T> = std::result::Result<T, BackendError>;

/// A read-only file, and the changes that redb has made to it in memory.
#[derive(Debug)]
pub(super) struct Overlay {
    file: FileBackend,
    changes: Mutex<Changes>,
}

/// Invariant: `intact` is at most `length`, and no write reaches beyond `length`.
#[derive(Debug)]
struct Changes {
    length: u64,
    /// How many bytes at the start of the file were never truncated.
    intact: u64,
    /// The writes with their offsets, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

/// Whether a process may have this database open. The check takes no lock.
pub(super) fn may_be_in_use(path: &Path) -> bool {
    let query = |file| FileBackend::new(file).query_lock_range(Unbounded, Unbounded);
    File::open(path).is_ok_and(|file| query(file).unwrap_or(true))
}

impl Overlay {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let file = FileBackend::new(File::open(path)?);
        // redb would take an empty file for a new database.
        let length @ 1.. = file.len()? else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it is empty").into());
        };
        let changes = Mutex::new(Changes {
            length,
            intact: length,
            writes: Vec::new(),
        });
        Ok(Self { file, changes })
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for Overlay {
    fn len(&self) -> Result<u64> {
        Ok(self.changes().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        let changes = self.changes();
        let end = offset.saturating_add(out.len() as u64);
        if end > changes.length {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }

        let (stored, added) = out.split_at_mut((changes.intact.clamp(offset, end) - offset) as _);
        self.file.read(offset, stored)?;
        added.fill(0);
        for (at, data) in &changes.writes {
            let from = offset.max(*at);
            let to = end.min(at + data.len() as u64);
            if from < to {
                let range = |start: u64| (from - start) as usize..(to - start) as usize;
                out[range(offset)].copy_from_slice(&data[range(*at)]);
            }
        }

        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<()> {
        let mut changes = self.changes();
        changes.length = length;
        changes.intact = changes.intact.min(length);
        for (at, data) in &mut changes.writes {
            data.truncate(length.saturating_sub(*at).try_into().unwrap_or(usize::MAX));
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        let mut changes = self.changes();
        changes.length = changes.length.max(offset + data.len() as u64);
        changes.writes.push((offset, data.into()));
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        Ok(())
    }
}
