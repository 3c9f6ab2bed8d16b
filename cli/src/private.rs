//! Private files: only this user can read them, and this user has created them.

#[cfg(unix)]
mod unix {
    use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
    use std::io;
    use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
    use std::path::Path;

    use rustix::process::geteuid;

    fn check(metadata: &Metadata) -> io::Result<()> {
        let is_private = metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o077 == 0;
        if is_private {
            Ok(())
        } else {
            Err(io::ErrorKind::PermissionDenied.into())
        }
    }

    /// The id of this user.
    pub(crate) fn user() -> Option<u32> {
        Some(geteuid().as_raw())
    }

    /// Fails unless this is a private folder and not a symbolic link.
    pub(crate) fn check_folder(path: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_dir() {
            check(&metadata)
        } else {
            Err(io::ErrorKind::NotADirectory.into())
        }
    }

    /// Creates a folder unless it exists.
    pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => check_folder(path),
            created => created,
        }
    }

    /// Creates a new file.
    pub(crate) fn create(path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(0o600).open(path)
    }

    /// Opens a private file. Fails if it is a symbolic link.
    pub(crate) fn open(path: &Path) -> io::Result<File> {
        let named = fs::symlink_metadata(path)?;
        if !named.is_file() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let file = File::open(path)?;
        let opened = file.metadata()?;
        // A link may have replaced the file after the check.
        if (opened.dev(), opened.ino()) == (named.dev(), named.ino()) {
            check(&opened).map(|()| file)
        } else {
            Err(io::ErrorKind::PermissionDenied.into())
        }
    }
}

/// Elsewhere it is not known who can read a file, so none is private.
#[cfg(not(unix))]
mod other {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    pub(crate) fn user() -> Option<u32> {
        None
    }

    pub(crate) fn check_folder(_: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn create_folder(_: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn create(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn open(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(not(unix))]
pub(crate) use other::*;
#[cfg(unix)]
pub(crate) use unix::*;
