//! What the disk thread does between batches: it migrates the database, shrinks it, and
//! opens, folds and closes its write-ahead log.

use std::time::{Duration, Instant};

use super::file::{DataFile, FileError};
use super::folder::Folder;
use super::wal::can_fold_into;

/// A step of the migration needs less free space than this, unless it meets a larger row.
const MIGRATION_BYTES: u64 = 4 << 20;

/// The file is compacted once it has been larger than `rows * SLACK_FACTOR + SLACK_BYTES` for
/// `SHRINK_AFTER`.
const SLACK_FACTOR: u64 = 8;
const SLACK_BYTES: u64 = 4 << 20;
const SHRINK_AFTER: Duration = Duration::from_secs(10);

/// A file is compacted only if its rows fit into these limits, because acks wait meanwhile, and all
/// rows may have to move. A small cloud disk moves `MAX_MOVED_BYTES` in half a second. The higher
/// limit applies if the file is larger than the free space.
const MAX_MOVED_BYTES: u64 = 12 << 20;
const MAX_MOVED_FOR_SPACE_BYTES: u64 = 128 << 20;

/// The write-ahead log occupies 34 MiB, and delays the erasures that make room. So it is opened
/// only with `WAL_FROM_BYTES` of free space, and closed below `WAL_UNTIL_BYTES`.
const WAL_FROM_BYTES: u64 = 256 << 20;
const WAL_UNTIL_BYTES: u64 = 64 << 20;

/// A log that does not fill is folded after `FOLD_AFTER`, because its erasures may let the database
/// shrink. If the database is large enough to shrink, the log is also folded after
/// `FOLD_AFTER_PAUSE` without a write.
const FOLD_AFTER: Duration = Duration::from_secs(60);
const FOLD_AFTER_PAUSE: Duration = Duration::from_secs(10);

/// How often the state of the log is reconsidered.
const TEND_EVERY: Duration = Duration::from_secs(1);

/// The pause after an error, and after the file has shrunk.
const PAUSE: Duration = Duration::from_secs(60);

/// Invariant: no batch depends on the upkeep, so an error only pauses the upkeep.
pub(super) struct Upkeep {
    /// When the file was last found to need no compaction.
    fitted_at: Instant,
    paused_until: Instant,
    /// When to reconsider the log next. `None` until the first batch: before that, the node leaves
    /// the log alone.
    wal_at: Option<Instant>,
}

impl Upkeep {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            fitted_at: now,
            paused_until: now,
            wal_at: None,
        }
    }

    pub(super) fn note_batch(&mut self) {
        self.wal_at.get_or_insert_with(Instant::now);
    }

    /// Takes the next step, if one is due. Returns whether it has tried to migrate or compact.
    pub(super) fn step(&mut self, folder: &mut Folder) -> bool {
        let now = Instant::now();
        if self.wal_at.is_some_and(|it| it <= now) {
            self.wal_at = Some(now + TEND_EVERY);
            let free = folder.free_bytes().unwrap_or(u64::MAX);
            if let Err(error) = tend_wal(folder, free, now) {
                self.wal_at = Some(now + PAUSE);
                tracing::warn!(%error, "cannot update the write-ahead log: trying again later");
            }
        }

        let free_bytes = || folder.free_bytes();
        if !should_shrink(folder.row_bytes(), folder.file_bytes(), free_bytes) {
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

/// Opens, closes or folds the log if that is due, given the free space and the time.
pub(super) fn tend_wal(folder: &mut Folder, free: u64, now: Instant) -> Result<(), FileError> {
    if !folder.has_wal() {
        if free >= WAL_FROM_BYTES && folder.is_migrated() && can_fold_into(folder.file_bytes()) {
            folder.open_wal()?;
        }
    } else if free < WAL_UNTIL_BYTES || !folder.appends_to_wal() {
        folder.close_wal()?;
        if free < WAL_UNTIL_BYTES {
            tracing::info!("little disk space is left, so writes bypass the write-ahead log");
        }
    } else if let Some((first, last)) = folder.unfolded_times() {
        let may_shrink = folder.file_bytes() > SLACK_BYTES;
        let is_idle = now >= last + FOLD_AFTER_PAUSE;
        if now >= first + FOLD_AFTER || (may_shrink && is_idle) {
            folder.fold()?;
        }
    }
    Ok(())
}

fn should_shrink(rows: u64, file: u64, free: impl FnOnce() -> Option<u64>) -> bool {
    let is_short_of_space =
        || rows <= MAX_MOVED_FOR_SPACE_BYTES && free().is_some_and(|it| it < file);
    file > rows * SLACK_FACTOR + SLACK_BYTES && (rows <= MAX_MOVED_BYTES || is_short_of_space())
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
