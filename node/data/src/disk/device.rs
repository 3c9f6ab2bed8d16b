//! Wraps a file whose writes and syncs decide what survives a power failure. Tests can observe
//! these operations, and make them fail.

use std::fs::File;
use std::io;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

#[cfg(all(test, target_os = "linux"))]
use super::tests::{Step, take_step};

/// An existing file, open for reading and writing.
#[derive(Debug)]
pub(super) struct Device {
    pub(super) file: FileBackend,
    #[cfg(all(test, target_os = "linux"))]
    path: std::path::PathBuf,
}

impl Device {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self {
            file: FileBackend::new(file),
            #[cfg(all(test, target_os = "linux"))]
            path: path.into(),
        })
    }
}

impl StorageBackend for Device {
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        #[cfg(all(test, target_os = "linux"))]
        take_step(&self.path, Step::Write)?;
        self.file.write(offset, data)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        #[cfg(all(test, target_os = "linux"))]
        take_step(&self.path, Step::Sync)?;
        self.file.sync_data()
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.file.set_len(length)
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }
}
