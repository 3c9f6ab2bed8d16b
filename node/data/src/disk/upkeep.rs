//! What the disk thread does between batches: it migrates the database, and shrinks it.

use std::time::{Duration, Instant};

use super::file::DataFile;
use super::folder::Folder;

/// A step of the migration needs less free space than this, unless it meets a larger row.
const MIGRATION_BYTES: u64 = 4 << 20;

/// A file shrinks when it has been this much larger than its rows for this long.
const SLACK_FACTOR: u64 = 8;
const SLACK_BYTES: u64 = 4 << 20;
const SHRINK_AFTER: Duration = Duration::from_secs(10);

/// Acks wait while a file shrinks, and that may move all rows. A small cloud disk moves the first
/// amount in half a second. The second applies if the file is larger than the free space.
const MAX_MOVED_BYTES: u64 = 12 << 20;
const MAX_MOVED_FOR_SPACE_BYTES: u64 = 128 << 20;

/// The pause after an error, and after the file has shrunk.
const PAUSE: Duration = Duration::from_secs(60);

/// Invariant: no batch depends on its work, so its errors only make it pause.
pub(super) struct Upkeep {
    /// When the file was last seen with a fitting size.
    fitted_at: Instant,
    paused_until: Instant,
}

impl Upkeep {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            fitted_at: now,
            paused_until: now,
        }
    }

    /// Takes the next step, if one is due. Returns whether it has.
    pub(super) fn step(&mut self, folder: &mut Folder) -> bool {
        let now = Instant::now();
        if !should_shrink(folder.row_bytes(), folder.file_bytes(), || {
            folder.free_bytes()
        }) {
            self.fitted_at = now;
        }
        let has_room = || folder.free_bytes().is_none_or(|it| it >= MIGRATION_BYTES);
        let done = if now < self.paused_until {
            return false;
        } else if folder.is_migrating() && has_room() {
            let migrated = folder.with_file(DataFile::migrate_some);
            if migrated.is_ok() && !folder.is_migrating() {
                tracing::info!("the data file is migrated: all rows have checksums");
            }
            migrated
        } else if now >= self.fitted_at + SHRINK_AFTER {
            self.paused_until = now + PAUSE;
            folder.with_file(DataFile::compact)
        } else {
            return false;
        };
        if let Err(error) = done {
            self.paused_until = now + PAUSE;
            tracing::warn!(%error, "cannot migrate or shrink the data file: trying again later");
        }
        true
    }
}

fn should_shrink(rows: u64, file: u64, free: impl FnOnce() -> Option<u64>) -> bool {
    let lacks_space = || rows <= MAX_MOVED_FOR_SPACE_BYTES && free().is_some_and(|it| it < file);
    file > rows * SLACK_FACTOR + SLACK_BYTES && (rows <= MAX_MOVED_BYTES || lacks_space())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_rows_are_moved_only_for_lack_of_space() {
        let shrinks =
            |rows: u64, free: u64| should_shrink(rows << 20, 4 << 30, || Some(free << 30));
        assert!(shrinks(10, 100) && shrinks(100, 1));
        assert!(!shrinks(100, 100) && !shrinks(200, 1));
    }
}
