//! Holds a file open, so that its content survives if the file is removed or replaced.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::Path;

use super::file::{create_private, sync_parent};
use super::progress::{PART_BYTES, Progress};

/// Invariant: the handle refers to the file that was opened last or to its latest copy, even if the
/// path now names another file.
#[derive(Debug)]
pub(super) struct Anchor(File);

impl Anchor {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    pub(super) fn is_at(&self, path: &Path) -> io::Result<bool> {
        is_at(&self.0, path)
    }

    /// Copies the file durably to `path`, by way of `temporary`, and then holds the copy open. The
    /// file must not be written meanwhile.
    pub(super) fn copy_to(
        &mut self,
        temporary: &Path,
        path: &Path,
        progress: &Progress,
    ) -> io::Result<()> {
        let mut copy = create_private(temporary)?;
        self.0.rewind()?;
        let copied = copy_in_parts(&self.0, &mut copy, progress);
        copied.inspect_err(|_| _ = fs::remove_file(temporary))?;
        let next = Self::open(temporary)?;
        fs::rename(temporary, path)?;
        sync_parent(path)?;
        *self = next;
        Ok(())
    }
}

fn copy_in_parts(from: &File, to: &mut File, progress: &Progress) -> io::Result<()> {
    while io::copy(&mut from.take(PART_BYTES as u64), to)? == PART_BYTES as u64 {
        to.sync_data()?;
        progress.note_part();
    }
    to.sync_all()
}

/// Whether `path` still names this open file. Only on Unix does this detect that another file has
/// taken the name.
pub(super) fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    #[cfg(unix)]
    let identity = |metadata: fs::Metadata| {
        use std::os::unix::fs::MetadataExt;
        (metadata.dev(), metadata.ino())
    };
    #[cfg(not(unix))]
    let identity = |it: fs::Metadata| it.file_type();
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        named => Ok(identity(named?) == identity(file.metadata()?)),
    }
}
