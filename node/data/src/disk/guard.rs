//! Notices that another program has overwritten or truncated the open database.
//!
//! The header of a database identifies its last commit, so any other copy has a different header.
//! The next commit would hide the difference by writing its own header, so the check sits between
//! redb and the file.

use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::{BackendError, StorageBackend};

use super::device::Device;
use super::paced::Paced;
use super::progress::Progress;

/// The header of redb fits into one sector.
const HEADER_BYTES: usize = 512;

type Result<T> = std::result::Result<T, BackendError>;

/// The file of a database, checked for changes by other programs. The check ignores timestamps and
/// permissions, because harmless programs change them.
///
/// Invariant: the guard writes nothing after it has noticed such a change.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    device: Arc<Device>,
    written: Arc<Mutex<Written>>,
    paced: Arc<Mutex<Paced>>,
}

/// The state in which this process has left the file.
#[derive(Debug, Default)]
struct Written {
    header: Vec<u8>,
    length: u64,
    is_overwritten: bool,
}

impl Guard {
    /// Opens a file without checking its content.
    pub(super) fn new(path: &Path, progress: &Progress) -> Result<Self> {
        Ok(Self {
            device: Arc::new(Device::open(path)?),
            written: Arc::default(),
            paced: Arc::new(Mutex::new(Paced::new(progress))),
        })
    }

    /// Opens a file that must already contain a database.
    pub(super) fn open(path: &Path, progress: &Progress) -> Result<Self> {
        let guard = Self::new(path, progress)?;
        // redb would take an empty file for a new database.
        guard.written().length = guard.len()?.max(1);
        guard.verify()?;
        Ok(guard)
    }

    /// Fails unless the file still has its header and its length.
    pub(super) fn verify(&self) -> Result<()> {
        let mut written = self.written();
        let mut buffer = [0; HEADER_BYTES];
        written.is_overwritten |= self.len()? < written.length;
        if !written.is_overwritten {
            let header = &mut buffer[..written.header.len()];
            self.device.read(0, header)?;
            written.is_overwritten = *header != *written.header;
        }
        if written.is_overwritten {
            let why = "it was overwritten or truncated";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why).into());
        }
        Ok(())
    }

    fn paced(&self) -> MutexGuard<'_, Paced> {
        self.paced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for Guard {
    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        if offset == 0 || self.written().is_overwritten {
            self.verify()?;
        }
        self.paced().write(&*self.device, offset, data)?;
        if offset == 0 {
            data[..data.len().min(HEADER_BYTES)].clone_into(&mut self.written().header);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<()> {
        self.verify()?;
        self.device.set_len(length)?;
        self.written().length = length;
        Ok(())
    }

    fn len(&self) -> Result<u64> {
        self.device.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.device.read(offset, out)?;
        self.paced().note_read(out.len());
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        self.paced().sync(&*self.device)
    }

    fn close(&self) -> Result<()> {
        self.device.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool> {
        self.device.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool> {
        self.device.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<()> {
        self.device.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<()> {
        self.device.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<()> {
        self.device.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool> {
        self.device.file.query_lock_range(start, end)
    }
}
