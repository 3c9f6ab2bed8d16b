//! Reads all rows of a database, with the commits of its write-ahead log.

use std::path::Path;

use redb::{Database, ReadableTable};
use zmesh_core::disk::Rows;

use super::{FileError, ROWS, Stamp, checked_in, stamp_of, table_of};
use crate::disk::checksums::{Checked, FORMAT_KEY};
use crate::disk::memory::{Estimate, Limits};
use crate::disk::records::Tail;
use crate::disk::table::write_records;
use crate::disk::wal;

/// The content of a database and its write-ahead log.
pub(in crate::disk) struct Loaded {
    pub(in crate::disk) rows: Rows,
    /// The bytes of the keys and values in the database alone.
    pub(in crate::disk) bytes: u64,
    /// The stamp of the database alone, without the log's commits. A backup has no stamp.
    pub(in crate::disk) stamp: Option<Stamp>,
    pub(in crate::disk) names_wal: bool,
    pub(in crate::disk) tail: Tail,
}

impl Loaded {
    /// The number of commits that `rows` includes.
    pub(in crate::disk) fn commits(&self) -> u64 {
        let folded = self.stamp.as_ref().map_or(0, |it| it.commits);
        folded + self.tail.records.len() as u64
    }

    /// Whether the log itself shows that some of its records are missing from `rows`.
    pub(in crate::disk) fn has_missing_records(&self) -> bool {
        self.tail.is_absent || self.tail.highest > self.commits()
    }
}

/// Reads all rows. The log is applied in a transaction that is never committed, so that this also
/// works on a full disk.
pub(super) fn load_with_wal(
    database: &Database,
    path: &Path,
    memory: Limits,
) -> Result<Loaded, FileError> {
    // The version is in the first row. Other tables may differ in later formats.
    let checked = checked_in(&table_of(database)?)?;
    let stamp = stamp_of(database)?;
    let names_wal = matches!(checked, Checked::AllWithWal(_));
    let tail = match (checked, &stamp) {
        (Checked::AllWithWal(key), Some(stamp)) => {
            wal::read(&wal::path_beside(path), &key, stamp.commits)?
        }
        _ => Tail::default(),
    };

    let (rows, bytes) = if tail.records.is_empty() {
        rows_in(&table_of(database)?, memory)?
    } else {
        let transaction = database.begin_write().map_err(redb::Error::from)?;
        let mut table = transaction.open_table(ROWS).map_err(redb::Error::from)?;
        let growth = write_records(&mut table, &tail.records)?;
        let (rows, bytes) = rows_in(&table, memory)?;
        (rows, bytes.saturating_add_signed(-growth))
    };
    Ok(Loaded {
        rows,
        bytes,
        stamp,
        names_wal,
        tail,
    })
}

/// The rows of a table, and the bytes of their keys and values.
pub(super) fn rows_in(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    memory: Limits,
) -> Result<(Rows, u64), FileError> {
    let mut memory = Estimate::new(memory);
    let checked = checked_in(table)?;
    let expected = table.len()?;
    let mut rows = Rows::default();
    let mut bytes = 0;
    let mut count = 0;
    for row in table.iter()? {
        let (key, value) = row?;
        let key = key.value();
        let value = value.value();
        bytes += (key.len() + value.len()) as u64;
        count += 1;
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
    Ok((rows, bytes))
}
