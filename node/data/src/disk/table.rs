//! Writes rows into a table. New tasks have neighbouring keys, so a cursor inserts them in runs,
//! without a search for each.

use std::ops::Bound::Excluded;
use std::ops::Range;

use redb::{CursorError, Error, ReadableTable};
use zmesh_core::disk::{Rows, Write};

use super::checksums::Checked;

pub(super) type Table<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

/// The rows of this many bytes are sorted and inserted together. A row of this size is inserted
/// alone, which saves a copy of it.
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
        let (start, middle) = (self.bytes.len(), self.bytes.len() + key.len());
        self.bytes.extend_from_slice(key);
        checked.seal_into(key, value, &mut self.bytes);
        self.rows.push([start..middle, middle..self.bytes.len()]);
    }

    fn is_full(&self) -> bool {
        self.bytes.len() >= SORTED_BYTES
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> {
        let rows = self.rows.iter().cloned();
        rows.map(|[key, value]| (&self.bytes[key], &self.bytes[value]))
    }
}

/// Returns by how many bytes the rows have grown.
pub(super) fn write_rows(
    table: &mut Table<'_>,
    rows: &Rows,
    checked: &Checked,
) -> Result<i64, Error> {
    let mut growth = 0;
    // A batch has each key once, and erases a range before it writes into it.
    let mut puts = Puts::default();
    rows.write(|write| {
        match write {
            Write::Put(key, value) if value.len() >= SORTED_BYTES => {
                checked.seal_in_place(key, value);
                let replaced = table.insert(key, &value[..])?;
                growth += size(key, value) - replaced.map_or(0, |it| size(key, it.value()));
            }
            Write::Put(key, value) => puts.add(key, value, checked),
            Write::Erase(key) => growth -= table.remove(key)?.map_or(0, |it| size(key, it.value())),
            Write::EraseRange(from, to) => table.retain_in(from..to, |key, value| {
                growth -= size(key, value);
                false
            })?,
        }
        if puts.is_full() {
            growth += insert(table, &std::mem::take(&mut puts))?;
        }
        Ok::<(), Error>(())
    })?;
    Ok(growth + insert(table, &puts)?)
}

/// Gives the next rows from a key on their checksums. Returns which rows have one then.
pub(super) fn add_checksums(table: &mut Table<'_>, from: &[u8]) -> Result<Checked, Error> {
    let (mut rows, mut checked) = (Puts::default(), Checked::All);
    for row in table.range(from..)? {
        let (key, value) = row?;
        let (key, value) = (key.value(), value.value());
        if rows.is_full() {
            checked = Checked::Below(key.into());
            break;
        }
        rows.add(key, value, &Checked::All);
    }
    // Rows that grow in place would split each full page into two.
    if let Some((last, _)) = rows.iter().next_back() {
        table.retain_in(from..=last, |_, _| false)?;
    }
    insert(table, &rows)?;
    Ok(checked)
}

fn size(key: &[u8], value: &[u8]) -> i64 {
    (key.len() + value.len()) as i64
}

fn insert(table: &mut Table<'_>, puts: &Puts) -> Result<i64, Error> {
    let mut growth = puts.bytes.len() as i64;
    let mut rows = Vec::from_iter(puts.iter());
    rows.sort_by_key(|it| it.0);
    let mut rest = &rows[..];
    while let Some(&(key, value)) = rest.split_off_first() {
        let replaced = table.insert(key, value)?.map(|it| size(key, it.value()));
        growth -= replaced.unwrap_or(0);
        let is_neighbour = |next: &[u8]| next.starts_with(&key[..key.len().saturating_sub(2)]);
        if replaced.is_some() || !rest.first().is_some_and(|next| is_neighbour(next.0)) {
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
