//! A redb database with the rows of a node or a backup: see docs/design/storage-format.md.

mod loading;

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use redb::{
    BackendError, Builder, CompactionMode, Database, ReadableDatabase, ReadableTable,
    ReadableTableMetadata, TableDefinition,
};
use zmesh_core::disk::{FormatError, Rows};

pub(super) use self::loading::Loaded;
use self::loading::{load_with_wal, rows_in};
use super::checksums::{Checked, FORMAT_KEY};
use super::folder::witnessed_for;
use super::guard::Guard;
use super::memory::Limits;
use super::overlay::Overlay;
use super::progress::Progress;
use super::records::{Record, WalKey};
use super::table::{Table, add_checksums, write_records, write_rows};
use super::wal;

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");

/// The cluster and the name of the node, and its number of commits. A backup has no such row.
const NODE: TableDefinition<(), (&str, &str, u64)> = TableDefinition::new("node");

/// Nothing is read while a node runs, so the cache only needs the pages that change.
const CACHE_BYTES: usize = 16 << 20;

/// Why a database cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// A checksum is wrong, a part is missing, or the file is not a database of zmesh.
    #[error("it is damaged, or no file of zmesh ({0})")]
    Damaged(String),
    /// A later version has written the file.
    #[error("{0}: use the version that has written it")]
    Newer(FormatError),
    /// Another process has the file open.
    #[error("another process uses it")]
    InUse,
    /// Loading the data would exceed the memory limit.
    #[error(
        "its data needs about {needed_mib} MiB of memory, but the limit is {limit_mib} MiB: raise \
         `ulimit -d` or `-v`, the limit of the container, or `memory-limit`"
    )]
    TooLarge {
        /// The estimate.
        needed_mib: u64,
        /// The limit.
        limit_mib: u64,
    },
    /// The last commits are in a write-ahead log that is gone or damaged.
    #[error(
        "its last commits are in {0}, which is gone, damaged or another one: if you have an intact \
         zmesh.wal of the same folder, put it there. A damaged one cannot be read. To go without \
         its commits, put an empty file there, and remove the file `lock` beside it"
    )]
    LacksWal(PathBuf),
    /// redb has returned an error that does not indicate damage.
    #[error("{0}")]
    Refused(String),
    /// The operating system has returned an error.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl FileError {
    pub(super) fn is_full(&self) -> bool {
        use ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        let kinds = [StorageFull, QuotaExceeded, FileTooLarge];
        matches!(self, Self::Io(it) if kinds.contains(&it.kind()))
    }
}

impl From<redb::StorageError> for FileError {
    fn from(error: redb::StorageError) -> Self {
        redb::Error::from(error).into()
    }
}

impl From<BackendError> for FileError {
    fn from(error: BackendError) -> Self {
        redb::Error::from(error).into()
    }
}

impl From<redb::Error> for FileError {
    fn from(error: redb::Error) -> Self {
        let is_damage = |kind| matches!(kind, ErrorKind::InvalidData | ErrorKind::UnexpectedEof);
        match error {
            redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch => Self::InUse,
            redb::Error::Io(error) if !is_damage(error.kind()) => Self::Io(error),
            redb::Error::Io(_) | redb::Error::Corrupted(_) | redb::Error::TableDoesNotExist(_) => {
                Self::Damaged(error.to_string())
            }
            error => Self::Refused(error.to_string()),
        }
    }
}

impl From<FormatError> for FileError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Newer(_) => Self::Newer(error),
            FormatError::Malformed => Self::Damaged(error.to_string()),
        }
    }
}

/// The node that a database belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) commits: u64,
}

/// A database that is open for writing.
///
/// Invariant: `checked` matches the first row. After an error, the file must be opened again.
#[derive(Debug)]
pub struct DataFile {
    path: PathBuf,
    database: Database,
    checked: Checked,
    /// `None` while the file is still being created.
    guard: Option<Guard>,
}

impl DataFile {
    /// Creates an empty backup that only this user can read. It replaces an existing file.
    pub fn create(path: &Path) -> Result<Self, FileError> {
        // A backup is written only once, so the checksums of its pages suffice.
        Self::create_with(path, Checked::None, &Progress::default())
    }

    pub(super) fn create_with(
        path: &Path,
        checked: Checked,
        progress: &Progress,
    ) -> Result<Self, FileError> {
        create_private(path)?;
        let file = Guard::new(path, progress)?;
        let database = builder()
            .create_with_backend(file)
            .map_err(redb::Error::from)?;
        Ok(Self {
            path: path.into(),
            database,
            checked,
            guard: None,
        })
    }

    /// Opens a database, and verifies the checksums of its pages.
    pub(super) fn open(path: &Path, progress: &Progress) -> Result<Self, FileError> {
        let guard = Guard::open(path, progress)?;
        let database = builder()
            .create_with_backend(guard.clone())
            .map_err(redb::Error::from)?;
        let checked = checked_in(&table_of(&database)?)?;
        Ok(Self {
            path: path.into(),
            database,
            checked,
            guard: Some(guard),
        })
    }

    /// Fails if another program has overwritten or truncated the file.
    pub(super) fn verify(&self) -> Result<(), FileError> {
        let verified = self.guard.iter().try_for_each(Guard::verify);
        Ok(verified?)
    }

    /// Reads all rows of a backup, or of a stopped node's database.
    pub fn load(path: &Path) -> Result<Rows, FileError> {
        let database = open_to_read(path)?;
        let table = table_of(&*database)?;
        if !matches!(checked_in(&table)?, Checked::AllWithWal(_)) {
            let (rows, _) = rows_in(&table, Limits::NONE)?;
            return Ok(rows);
        }
        drop((table, database));

        let loaded = Self::inspect(path, Limits::NONE)?;
        let is_behind_lock = || witnessed_for(path).is_some_and(|count| count > loaded.commits());
        if loaded.has_missing_records() || is_behind_lock() {
            return Err(FileError::LacksWal(wal::path_beside(path)));
        }
        Ok(loaded.rows)
    }

    /// Reads which node a database belongs to. That node must not be running.
    pub(super) fn load_stamp(path: &Path) -> Result<Option<Stamp>, FileError> {
        Ok(stamp_of(&open_unchanged(path)?)?)
    }

    /// Reads the database of a stopped node, as that node would under these memory limits.
    pub(super) fn inspect(path: &Path, memory: Limits) -> Result<Loaded, FileError> {
        load_with_wal(&open_unchanged(path)?, path, memory)
    }

    /// Whether a file is an intact backup.
    pub fn is_backup(path: &Path) -> bool {
        let database = builder().open_read_only(path);
        database.is_ok_and(|it| matches!(stamp_of(&it), Ok(None)))
    }

    /// How many rows a backup has. Each task and each stored message has one.
    pub fn count_rows(path: &Path) -> Result<u64, FileError> {
        let database = builder().open_read_only(path);
        Ok(row_count(&database.map_err(redb::Error::from)?)?)
    }

    /// How many rows this file has.
    pub fn row_count(&self) -> Result<u64, FileError> {
        Ok(row_count(&self.database)?)
    }

    pub(super) fn rows(&self, memory: Limits) -> Result<Loaded, FileError> {
        load_with_wal(&self.database, &self.path, memory)
    }

    pub(super) fn stamp(&self) -> Result<Option<Stamp>, FileError> {
        Ok(stamp_of(&self.database)?)
    }

    /// Writes and syncs rows of a backup.
    pub fn add(&self, rows: &Rows) -> Result<(), FileError> {
        self.commit(rows, None).map(drop)
    }

    /// Writes and syncs rows in one transaction. Returns by how many bytes the rows have grown.
    pub(super) fn commit(&self, rows: &Rows, stamp: Option<&Stamp>) -> Result<i64, FileError> {
        Ok(self.transact(stamp, |table| {
            table.insert(FORMAT_KEY, &self.checked.to_value()[..])?;
            write_rows(table, rows, &self.checked)
        })?)
    }

    /// Commits the write-ahead log's records that the database lacks, and then `rows`. `wal` is the
    /// key of the log that takes the following commits, if any. Returns by how many bytes the rows
    /// have grown.
    pub(super) fn fold(
        &mut self,
        records: &[Record],
        rows: Option<&Rows>,
        stamp: &Stamp,
        wal: Option<WalKey>,
    ) -> Result<i64, FileError> {
        if !self.is_migrating() {
            self.checked = wal.map_or(Checked::All, Checked::AllWithWal);
        }
        // A fold that has reported an error may have succeeded all the same.
        let folded = match records {
            [] => 0,
            _ => self.stamp()?.map_or(0, |it| it.commits),
        };
        let missing = &records[records.partition_point(|it| it.number() <= folded)..];

        Ok(self.transact(Some(stamp), |table| {
            table.insert(FORMAT_KEY, &self.checked.to_value()[..])?;
            let growth = write_records(table, missing)?;
            match rows {
                Some(rows) => Ok(growth + write_rows(table, rows, &self.checked)?),
                None => Ok(growth),
            }
        })?)
    }

    /// Gives the database format 2 or higher from the next commit on. This rewrites no row.
    pub(super) fn upgraded(mut self) -> Self {
        if self.checked == Checked::None {
            self.checked = Checked::Below(vec![1]);
        }
        self
    }

    pub(super) fn is_migrating(&self) -> bool {
        matches!(self.checked, Checked::Below(_))
    }

    pub(super) fn is_migrated(&self) -> bool {
        matches!(self.checked, Checked::All | Checked::AllWithWal(_))
    }

    /// Adds checksums to the next group of rows, if a migration is under way.
    pub(super) fn migrate_some(&mut self) -> Result<(), FileError> {
        if let Checked::Below(key) = &self.checked {
            self.checked = self.transact(None, |table| {
                let checked = add_checksums(table, key)?;
                table.insert(FORMAT_KEY, &checked.to_value()[..])?;
                Ok(checked)
            })?;
        }
        Ok(())
    }

    /// Returns the database's free pages to the file system.
    pub(super) fn compact(&mut self) -> Result<(), FileError> {
        let compacted = self.database.compact(CompactionMode::Balanced);
        Ok(compacted.map(drop).map_err(redb::Error::from)?)
    }

    fn transact<T>(
        &self,
        stamp: Option<&Stamp>,
        change: impl FnOnce(&mut Table<'_>) -> Result<T, redb::Error>,
    ) -> Result<T, redb::Error> {
        let mut transaction = self.database.begin_write()?;
        // Without two phases, redb would take a damaged last commit for a torn write, and silently
        // roll it back.
        transaction.set_two_phase_commit(true);
        let mut table = transaction.open_table(ROWS)?;
        let result = change(&mut table)?;
        let mut node = transaction.open_table(NODE)?;
        if let Some(stamp) = stamp {
            node.insert((), (&stamp.cluster[..], &stamp.name[..], stamp.commits))?;
        }
        drop((table, node));
        transaction.commit()?;
        Ok(result)
    }

    /// Closes the file, and durably renames it to its final name.
    pub fn finish(self, from: &Path, to: &Path) -> Result<(), FileError> {
        self.database.close().map_err(redb::Error::from)?;
        std::fs::rename(from, to)?;
        Ok(sync_parent(to)?)
    }
}

/// Whether the device could not complete a read: `ERROR_CRC` or `EIO`.
pub(super) fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(if cfg!(windows) { 23 } else { 5 })
}

/// Creates or empties a file that only this user can read.
pub(super) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(path)
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .set_cache_size(CACHE_BYTES)
        .set_check_integrity_on_open(true);
    builder
}

fn open_to_read(path: &Path) -> Result<Box<dyn ReadableDatabase>, redb::Error> {
    Ok(match builder().open_read_only(path) {
        // After a crash, redb can recover the file only if it is opened for writing.
        Err(redb::DatabaseError::RepairAborted) => Box::new(open_unchanged(path)?),
        opened => Box::new(opened?),
    })
}

fn row_count(database: &impl ReadableDatabase) -> Result<u64, redb::Error> {
    Ok(database.begin_read()?.open_table(ROWS)?.len()?)
}

fn open_unchanged(path: &Path) -> Result<Database, redb::Error> {
    Ok(builder().create_with_backend(Overlay::open(path)?)?)
}

fn stamp_of(database: &dyn ReadableDatabase) -> Result<Option<Stamp>, redb::Error> {
    let row = database.begin_read()?.open_table(NODE)?.get_owned(())?;
    Ok(row.map(|row| {
        let (cluster, name, commits) = row.value();
        Stamp {
            cluster: cluster.into(),
            name: name.into(),
            commits,
        }
    }))
}

type ReadTable = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

fn table_of(database: &dyn ReadableDatabase) -> Result<ReadTable, redb::Error> {
    Ok(database.begin_read()?.open_table(ROWS)?)
}

fn checked_in(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
) -> Result<Checked, FileError> {
    Checked::read(
        table
            .get(FORMAT_KEY)?
            .ok_or(FormatError::Malformed)?
            .value(),
    )
}

/// Syncs a file's folder, so that the file's name survives a power failure. Windows cannot open
/// folders, and does not need this sync.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    #[cfg(all(test, target_os = "linux"))]
    super::tests::take_step(path, super::tests::Step::SyncFolder)?;
    match std::path::absolute(path)?.parent() {
        Some(folder) if cfg!(unix) => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
