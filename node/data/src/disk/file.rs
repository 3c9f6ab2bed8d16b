//! A redb database with the rows of a node or a backup: see docs/design/storage-format.md.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;

use redb::{
    Builder, CompactionMode, Database, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition,
};
use zmesh_core::disk::{FormatError, Rows};

use super::checksums::{Checked, FORMAT_KEY};
use super::guard::Guard;
use super::memory::{Estimate, Limits};
use super::overlay::Overlay;
use super::progress::Progress;
use super::table::{Table, add_checksums, write_rows};

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");

/// The cluster and the name of the node, and its number of commits. A backup has no such row.
const NODE: TableDefinition<(), (&str, &str, u64)> = TableDefinition::new("node");

/// Nothing is read while a node runs, so the cache only needs the pages that change.
const CACHE_BYTES: usize = 16 << 20;

/// Why a database cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// A checksum is wrong, a part is missing, or it is another kind of file.
    #[error("it is damaged, or no file of zmesh ({0})")]
    Damaged(String),
    /// A later version has written it.
    #[error("{0}: use the version that has written it")]
    Newer(FormatError),
    /// Another process has it open.
    #[error("another process uses it")]
    InUse,
    /// Loading it would exceed the limit of memory.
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
    /// redb has refused for a reason that is no sign of damage.
    #[error("{0}")]
    Refused(String),
    /// The operating system has refused.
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

/// The rows of a database, and the bytes of their keys and values.
pub(super) struct Loaded {
    pub(super) rows: Rows,
    pub(super) bytes: u64,
}

/// A database that is open for writing.
///
/// Invariant: `checked` is what its first row says. After an error, it must be opened again.
#[derive(Debug)]
pub struct DataFile {
    database: Database,
    checked: Checked,
    /// A file that is still being created has none.
    guard: Option<Guard>,
}

impl DataFile {
    /// Creates an empty backup that only this user can read. It replaces an existing file.
    pub fn create(path: &Path) -> Result<Self, FileError> {
        // It is written once, so the checksums of its pages suffice.
        Self::create_with(path, Checked::None, &Progress::default())
    }

    pub(super) fn create_with(
        path: &Path,
        checked: Checked,
        progress: &Progress,
    ) -> Result<Self, FileError> {
        create_private(path)?;
        let file = Guard::new(path, progress).map_err(redb::Error::from)?;
        let database = builder().create_with_backend(file);
        let database = database.map_err(redb::Error::from)?;
        Ok(Self {
            database,
            checked,
            guard: None,
        })
    }

    /// Opens one, and verifies the checksums of its pages.
    pub(super) fn open(path: &Path, progress: &Progress) -> Result<Self, FileError> {
        let guard = Guard::open(path, progress).map_err(redb::Error::from)?;
        let database = builder().create_with_backend(guard.clone());
        let database = database.map_err(redb::Error::from)?;
        let checked = checked_in(&table_of(&database)?)?;
        Ok(Self {
            database,
            checked,
            guard: Some(guard),
        })
    }

    /// Fails if another program has overwritten or truncated it.
    pub(super) fn verify(&self) -> Result<(), FileError> {
        let verified = self.guard.iter().try_for_each(Guard::verify);
        Ok(verified.map_err(redb::Error::from)?)
    }

    /// All rows of a backup, or of a node that does not run.
    pub fn load(path: &Path) -> Result<Rows, FileError> {
        Ok(rows_of(&*open_to_read(path)?, Limits::NONE)?.rows)
    }

    /// Whose database it is, if that node does not run.
    pub(super) fn load_stamp(path: &Path) -> Result<Option<Stamp>, FileError> {
        Ok(stamp_of(&open_unchanged(path)?)?)
    }

    /// Like [`Self::load_stamp`], but fails unless a node with this memory could load all rows.
    pub(super) fn inspect(path: &Path, memory: Limits) -> Result<Option<Stamp>, FileError> {
        let database = open_unchanged(path)?;
        rows_of(&database, memory)?;
        Ok(stamp_of(&database)?)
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

    /// The same for this file.
    pub fn row_count(&self) -> Result<u64, FileError> {
        Ok(row_count(&self.database)?)
    }

    pub(super) fn rows(&self, memory: Limits) -> Result<Loaded, FileError> {
        rows_of(&self.database, memory)
    }

    pub(super) fn stamp(&self) -> Result<Option<Stamp>, FileError> {
        Ok(stamp_of(&self.database)?)
    }

    /// Writes and syncs rows of a backup.
    pub fn add(&self, rows: &Rows) -> Result<(), FileError> {
        self.commit(rows, None).map(drop)
    }

    /// Returns by how many bytes the rows have grown.
    pub(super) fn commit(&self, rows: &Rows, stamp: Option<&Stamp>) -> Result<i64, FileError> {
        Ok(self.transact(stamp, |table| {
            table.insert(FORMAT_KEY, &self.checked.to_value()[..])?;
            write_rows(table, rows, &self.checked)
        })?)
    }

    /// From the next commit on, it has the current format. That rewrites no row.
    pub(super) fn upgraded(mut self) -> Self {
        if self.checked == Checked::None {
            self.checked = Checked::Below(vec![1]);
        }
        self
    }

    pub(super) fn is_migrating(&self) -> bool {
        matches!(self.checked, Checked::Below(_))
    }

    /// Gives some more rows their checksums.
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

    /// Returns its free pages to the file system.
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
        // Otherwise, a damaged last commit counts as a torn write, and is rolled back silently.
        transaction.set_two_phase_commit(true);
        let mut table = transaction.open_table(ROWS)?;
        let result = change(&mut table)?;
        let mut node = transaction.open_table(NODE)?;
        if let Some(it) = stamp {
            node.insert((), (&it.cluster[..], &it.name[..], it.commits))?;
        }
        drop((table, node));
        transaction.commit()?;
        Ok(result)
    }

    /// Closes it, and gives it its final name durably.
    pub fn finish(self, from: &Path, to: &Path) -> Result<(), FileError> {
        self.database.close().map_err(redb::Error::from)?;
        std::fs::rename(from, to)?;
        Ok(sync_parent(to)?)
    }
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
        // Only a writer can recover the file of a node that has crashed.
        Err(redb::DatabaseError::RepairAborted) => Box::new(builder().open(path)?),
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

fn checked_in(table: &ReadTable) -> Result<Checked, FileError> {
    Checked::read(
        table
            .get(FORMAT_KEY)?
            .ok_or(FormatError::Malformed)?
            .value(),
    )
}

fn rows_of(database: &dyn ReadableDatabase, memory: Limits) -> Result<Loaded, FileError> {
    let (table, mut memory) = (table_of(database)?, Estimate::new(memory));
    let (checked, expected) = (checked_in(&table)?, table.len()?);
    let (mut rows, mut bytes, mut count) = (Rows::default(), 0, 0);
    for row in table.iter()? {
        let (key, value) = row?;
        let (key, value) = (key.value(), value.value());
        (bytes, count) = (bytes + (key.len() + value.len()) as u64, count + 1);
        memory.add(key, value);
        // Beyond the limit, rows are only counted.
        if key != FORMAT_KEY && memory.check().is_ok() {
            rows.read(key, checked.verify(key, value)?)?;
        }
    }
    if count != expected {
        return Err(FileError::Damaged(format!(
            "it has {count} of {expected} rows"
        )));
    }
    memory.check()?;
    Ok(Loaded { rows, bytes })
}

/// Makes the name of a file survive a power failure. Windows cannot open folders, and needs none.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    match std::path::absolute(path)?.parent() {
        Some(folder) if cfg!(unix) => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
