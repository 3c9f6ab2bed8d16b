//! Why a node refuses a data folder, and the remedies.

use std::io;
use std::path::Path;

use super::{DATA, FolderError, LOCK};
use crate::disk::file::{FileError, Loaded, Stamp, is_bad_sector};
use crate::disk::wal;

/// Fails unless the database belongs to this node.
pub(super) fn check_stamp(
    path: &Path,
    own: &Stamp,
    found: Option<&Stamp>,
) -> Result<(), FolderError> {
    let folder = path.display();
    let Some(found) = found else {
        return Err(FolderError(format!(
            "{DATA} in {folder} is a backup: move it away, start the node, and add it with \
             `zmesh restore`"
        )));
    };
    if found.cluster != own.cluster || found.name != own.name {
        return Err(FolderError(format!(
            "the folder {folder} belongs to the node {0} of the cluster {1}: start it with \
             --name {0} --cluster {1}, or give this node another --data-dir. To start \
             without the data of {0}, move all files out of the folder",
            found.name, found.cluster
        )));
    }

    Ok(())
}

/// Returns how many commits a node must be assumed to have made. Fails if its log is gone, or if
/// some commits are neither in its files nor in replicas.
///
/// `witnessed` is the number of commits in the lock file. An operator accepts a loss by removing
/// that file.
pub(super) fn check_commits(
    path: &Path,
    loaded: &Loaded,
    witnessed: Option<u64>,
    is_replicated: bool,
) -> Result<u64, FolderError> {
    let lock = path.join(LOCK);
    // The folder was probably moved without its log. The nodes with the replicas may have lost
    // their logs, too.
    if loaded.tail.is_absent {
        let data = path.join(DATA);
        let error = FileError::LacksWal(wal::path_beside(&data));
        let further = if is_replicated {
            "Replicas take their place only if all other nodes have kept their logs"
        } else {
            "No other node has replicas"
        };
        return Err(FolderError(format!(
            "cannot read {}: {error}. {further}",
            data.display()
        )));
    }

    let mut known = loaded.tail.highest.max(witnessed.unwrap_or(0));
    // Without the lock file, nothing shows that the log has its last records.
    let is_log_unverified = loaded.names_wal && witnessed.is_none();
    if loaded.tail.is_given_up || is_log_unverified {
        known = known.max(loaded.commits() + 1);
    }
    let missing = known.saturating_sub(loaded.commits());
    if missing > 0 && !is_replicated && witnessed.is_some() {
        return Err(FolderError(format!(
            "{DATA} in {} lacks its last {missing} commits: it or its write-ahead log is damaged, \
             or an older copy, and no other node has replicas. To start without these commits, \
             remove {}",
            path.display(),
            lock.display()
        )));
    }
    Ok(known)
}

pub(super) fn with_bad_sectors(error: FileError) -> FileError {
    match error {
        FileError::Io(error) if is_bad_sector(&error) => FileError::Damaged(error.to_string()),
        error => error,
    }
}

/// The error about a damaged database without replicas.
pub(super) fn damaged(data: &Path, error: &FileError) -> FolderError {
    FolderError(format!(
        "cannot read {}: {error}, and no other node has replicas. Move the file away, start the \
         node, and add your last backup with `zmesh restore`",
        data.display()
    ))
}

/// The error for a path that cannot be used, with a remedy if one is known.
pub(super) fn unusable_error(path: &Path, error: &FileError) -> FolderError {
    let remedy = match error {
        FileError::InUse => "; give each node its own --data-dir",
        FileError::Io(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
            "; --data-dir must be writable, so check the disk and its mount. Under systemd, create \
             the folder, and add it to ReadWritePaths= with `systemctl edit zmesh`"
        }
        FileError::Io(_) => {
            "; --data-dir must be a folder with free space that this user may write, with all \
             its files"
        }
        FileError::Refused(_) => "; use the version that has written it, or move the file away",
        _ => "",
    };
    FolderError(format!("cannot use {}: {error}{remedy}", path.display()))
}
