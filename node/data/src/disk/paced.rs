//! Syncs the pages of a large transaction in parts, and reports each part as progress.
//!
//! Only the commit refers to the new pages, so the transaction stays atomic.

use std::io::{self, ErrorKind};

use redb::{BackendError, StorageBackend};

use super::progress::{PART_BYTES, Progress};

/// Invariant: a sync has at most one part to write, and no sync succeeds after one has failed.
#[derive(Debug, Default)]
pub(super) struct Paced {
    progress: Progress,
    /// The bytes written and read since the last sync.
    written: usize,
    read: usize,
    /// The error of the first failed sync. It is remembered because the system reports lost pages
    /// only once, and redb may repeat a write that has failed.
    failure: Option<(ErrorKind, String)>,
}

impl Paced {
    pub(super) fn new(progress: &Progress) -> Self {
        Self {
            progress: progress.clone(),
            ..Self::default()
        }
    }

    pub(super) fn write(
        &mut self,
        file: &impl StorageBackend,
        offset: u64,
        data: &[u8],
    ) -> Result<(), BackendError> {
        for (offset, part) in (offset..).step_by(PART_BYTES).zip(data.chunks(PART_BYTES)) {
            if self.written + part.len() > PART_BYTES {
                self.sync(file)?;
                self.progress.note_part();
            }
            file.write(offset, part)?;
            self.written += part.len();
            self.progress.note_written(part.len());
        }
        Ok(())
    }

    /// Counts reads as progress, too, because a large erasure reads many pages and writes few.
    pub(super) fn note_read(&mut self, bytes: usize) {
        self.read += bytes;
        if self.read >= PART_BYTES {
            self.read = 0;
            self.progress.note_part();
        }
    }

    pub(super) fn sync(&mut self, file: &impl StorageBackend) -> Result<(), BackendError> {
        if let Some((kind, text)) = &self.failure {
            return Err(io::Error::new(*kind, text.clone()).into());
        }
        self.written = 0;
        self.read = 0;
        file.sync_data().inspect_err(|error| {
            self.failure = Some(match error {
                BackendError::Io(error) => (error.kind(), error.to_string()),
                other => (ErrorKind::Other, other.to_string()),
            });
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Records where the written bytes end, now and at each sync. The third sync fails.
    #[derive(Debug, Default)]
    struct Recorder(Mutex<(usize, Vec<usize>)>);

    impl StorageBackend for Recorder {
        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.0.lock().unwrap().0 = offset as usize + data.len();
            Ok(())
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            let (end, syncs) = &mut *self.0.lock().unwrap();
            syncs.push(*end);
            match syncs.len() {
                3 => Err(io::Error::from(ErrorKind::StorageFull).into()),
                _ => Ok(()),
            }
        }

        fn len(&self) -> Result<u64, BackendError> {
            unreachable!()
        }

        fn read(&self, _: u64, _: &mut [u8]) -> Result<(), BackendError> {
            unreachable!()
        }

        fn set_len(&self, _: u64) -> Result<(), BackendError> {
            unreachable!()
        }
    }

    #[test]
    fn a_large_write_is_synced_in_parts_and_a_failed_part_fails_the_commit() {
        let (file, mut paced) = (Recorder::default(), Paced::default());
        assert!(paced.write(&file, 0, &vec![0; 5 * PART_BYTES]).is_err());
        assert!(paced.sync(&file).is_err());
        assert_eq!(
            file.0.lock().unwrap().1,
            [1, 2, 3].map(|it| it * PART_BYTES)
        );
    }

    #[test]
    fn neither_a_small_batch_nor_a_repeated_one_is_progress() {
        for (parts, has_failed, counts) in [(1, false, false), (2, true, false), (2, false, true)] {
            let (file, mut paced) = (Recorder::default(), Paced::default());
            paced.progress.set_failed(has_failed);
            paced.write(&file, 0, &vec![0; parts * PART_BYTES]).unwrap();
            paced.sync(&file).unwrap();
            assert_eq!(paced.progress.parts().borrow().is_some(), counts);
        }
    }
}
