//! Writes rows into a table. New tasks have neighbouring keys, so a cursor inserts them in runs,
//! without a search for each.

use std::ops::Bound::Excluded;
use std::ops::Range;

use redb::{CursorError, Error, ReadableTable};
use zmesh_core::disk::{Rows, Write};

use super::checksums::Checked;
use super::records::{Change, Record};

pub(super) type Table<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

/// Rows are collected up to this many bytes, and then sorted and inserted together. A row of at
/// least this size is inserted alone, which avoids copying it.
const SORTED_BYTES: usize = 1 << 20;

/// Rows to insert, in one buffer.
#[derive(Default)]
struct Puts {
    bytes: Vec<u8>,
    /// Where the key and the value of each row are.
    rows: Vec<[Range<usize>; 2]>,
}

impl Puts {
    fn add(&mut self, key: &[u8], value: &[u8], checked: &Checked) {
        let start = self.bytes.len();
        let middle = self.bytes.len() + key.len();
        self.bytes.extend_from_slice(key);
        checked.seal_into(key, value, &mut self.bytes);
        self.rows.push([start..middle, middle..self.bytes.len()]);
    }

    fn is_full(&self) -> bool {
        self.bytes.len() >= SORTED_BYTES
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> {
        self.rows
            .iter()
            .cloned()
            .map(|[key, value]| (&self.bytes[key], &self.bytes[value]))
    }
}

/// Applies the changes of one batch. Inserts can be deferred, because a batch has each key only
/// once, and erases a range before it writes into that range.
struct Applier<'a, 't> {
    table: &'a mut Table<'t>,
    checked: &'a Checked,
    puts: Puts,
    growth: i64,
}

impl<'a, 't> Applier<'a, 't> {
    fn new(table: &'a mut Table<'t>, checked: &'a Checked) -> Self {
        Self {
            table,
            checked,
            puts: Puts::default(),
            growth: 0,
        }
    }

    fn apply(&mut self, change: Change<'_>) -> Result<(), Error> {
        match change {
            Change::Put(key, value) => self.puts.add(key, value, self.checked),
            Change::Erase(key) => {
                let erased = self.table.remove(key)?;
                self.growth -= erased.map_or(0, |it| size(key, it.value()));
            }
            Change::EraseRange(from, to) => self.table.retain_in(from..to, |key, value| {
                self.growth -= size(key, value);
                false
            })?,
        }
        if self.puts.is_full() {
            self.growth += insert(self.table, &std::mem::take(&mut self.puts))?;
        }
        Ok(())
    }

    fn put_large(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<(), Error> {
        self.checked.seal_in_place(key, value);
        let replaced = self.table.insert(key, &value[..])?;
        self.growth += size(key, value) - replaced.map_or(0, |it| size(key, it.value()));
        Ok(())
    }

    fn finish(self) -> Result<i64, Error> {
        Ok(self.growth + insert(self.table, &self.puts)?)
    }
}

/// Applies a batch to the table. Returns by how many bytes the rows have grown.
pub(super) fn write_rows(
    table: &mut Table<'_>,
    rows: &Rows,
    checked: &Checked,
) -> Result<i64, Error> {
    let mut applier = Applier::new(table, checked);
    rows.write(|write| match write {
        Write::Put(key, value) if value.len() >= SORTED_BYTES => applier.put_large(key, value),
        Write::Put(key, value) => applier.apply(Change::Put(key, value)),
        Write::Erase(key) => applier.apply(Change::Erase(key)),
        Write::EraseRange(from, to) => applier.apply(Change::EraseRange(from, to)),
    })?;
    applier.finish()
}

/// Applies records of the write-ahead log. Returns by how many bytes the rows have grown.
pub(super) fn write_records(table: &mut Table<'_>, records: &[Record]) -> Result<i64, Error> {
    let mut growth = 0;
    for record in records {
        let mut applier = Applier::new(table, &Checked::All);
        record.changes().try_for_each(|it| applier.apply(it))?;
        growth += applier.finish()?;
    }
    Ok(growth)
}

/// Adds checksums to the next group of rows, starting at the key `from`. Returns which rows have a
/// checksum afterwards.
pub(super) fn add_checksums(table: &mut Table<'_>, from: &[u8]) -> Result<Checked, Error> {
    let mut rows = Puts::default();
    let mut checked = Checked::All;
    for row in table.range(from..)? {
        let (key, value) = row?;
        let key = key.value();
        let value = value.value();
        if rows.is_full() {
            checked = Checked::Below(key.into());
            break;
        }
        rows.add(key, value, &Checked::All);
    }

    // Erase the rows first. If they grew in place, each full page would be split in two.
    if let Some((last, _)) = rows.iter().next_back() {
        table.retain_in(from..=last, |_, _| false)?;
    }
    insert(table, &rows)?;
    Ok(checked)
}

fn size(key: &[u8], value: &[u8]) -> i64 {
    (key.len() + value.len()) as i64
}

/// Inserts the rows in key order, using a cursor for runs of new neighbouring keys. Returns by how
/// many bytes the keys and values in the table have grown.
fn insert(table: &mut Table<'_>, puts: &Puts) -> Result<i64, Error> {
    let mut growth = puts.bytes.len() as i64;
    let mut rows: Vec<_> = puts.iter().collect();
    rows.sort_by_key(|&(key, _)| key);

    let mut rest = &rows[..];
    while let Some(&(key, value)) = rest.split_off_first() {
        let replaced = table.insert(key, value)?.map(|it| size(key, it.value()));
        growth -= replaced.unwrap_or(0);
        let is_neighbour = |next: &[u8]| next.starts_with(&key[..key.len().saturating_sub(2)]);
        let starts_run =
            replaced.is_none() && rest.first().is_some_and(|(next, _)| is_neighbour(next));
        if !starts_run {
            continue;
        }
        let mut cursor = table.lower_bound_mut(Excluded(key))?;
        while let Some(&(key, value)) = rest.first() {
            match cursor.insert_before(key, value) {
                Err(CursorError::UnorderedKey) => break,
                inserted => inserted?,
            }
            rest = &rest[1..];
        }
        cursor.close()?;
    }

    Ok(growth)
}
