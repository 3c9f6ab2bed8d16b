//! Finds what would keep a node from opening its data folder, without locking or changing it.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::refusals::{check_commits, check_stamp, damaged, unusable_error, with_bad_sectors};
use super::{
    CLUSTER, DATA, Folder, FolderError, LOCK, NAME, REPLICATED, name_in, read_commit_count,
};
use crate::disk::file::{DataFile, FileError, Stamp};
use crate::disk::memory::Limits;
use crate::disk::overlay::may_be_in_use;

impl Folder {
    /// Returns the error that [`Self::open`] would return once the folder is free. While a node
    /// uses the folder, the database is not checked, because it changes and cannot be read.
    pub fn check(
        path: &Path,
        cluster: &str,
        name: &str,
        memory: Option<usize>,
    ) -> Result<(), FolderError> {
        let own = Stamp {
            cluster: cluster.into(),
            name: name.into(),
            commits: 0,
        };
        let data = path.join(DATA);
        let is_replicated = path.join(REPLICATED).exists();
        let lock = check_writable(path)
            .and_then(|()| open_existing(&path.join(LOCK)))
            .map_err(|error| unusable_error(path, &error.into()))?;
        let file = open_existing(&data).map_err(|error| unusable_error(&data, &error.into()))?;
        if file.is_none() {
            return Ok(());
        }

        let commits = lock.as_ref().and_then(read_commit_count);
        let read = || DataFile::inspect(&data, Limits::of_process(memory).to_check_in(path));
        let found = (!may_be_in_use(&data)).then(|| read().map_err(with_bad_sectors));
        // A node may have started meanwhile.
        match found.filter(|_| !may_be_in_use(&data)) {
            None => check_stamp(path, &own, Some(&noted(path, &own))),
            Some(Ok(loaded)) => {
                check_stamp(path, &own, loaded.stamp.as_ref())?;
                check_commits(path, &loaded, commits, is_replicated).map(drop)
            }
            Some(Err(FileError::Damaged(_))) if is_replicated => Ok(()),
            Some(Err(error @ FileError::Damaged(_))) => Err(damaged(&data, &error)),
            Some(Err(error)) => Err(unusable_error(&data, &error)),
        }
    }
}

/// The node that owns the folder, according to the files `cluster` and `name`.
fn noted(path: &Path, own: &Stamp) -> Stamp {
    Stamp {
        cluster: name_in(&path.join(CLUSTER)).unwrap_or_else(|| own.cluster.clone()),
        name: name_in(&path.join(NAME)).unwrap_or_else(|| own.name.clone()),
        commits: 0,
    }
}

/// Fails unless this user can write to the folder, or create it.
fn check_writable(folder: &Path) -> io::Result<()> {
    let folder = std::path::absolute(folder)?;
    for path in folder.ancestors() {
        match path.metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {}
            Err(error) => return Err(error),
            Ok(found) if !found.is_dir() => return Err(ErrorKind::NotADirectory.into()),
            #[cfg(unix)]
            Ok(_) => return crate::listen::check_writable(path),
            #[cfg(not(unix))]
            Ok(_) => return Ok(()),
        }
    }
    Err(ErrorKind::NotFound.into())
}

/// Opens a file with the rights that a node needs.
fn open_existing(path: &Path) -> io::Result<Option<File>> {
    match File::options().read(true).write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}
