//! Encodes [`Rows`] as the keys and values of the database, and decodes them. Keys are big-endian,
//! so that their bytes sort like the numbers in them. Values are in the Postcard format.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{
    BACKUP_FORMAT, EntryRow, FORMAT, PartitionRows, QueueRows, Rank, RecentIds, Rows, Scope,
    SeenRow,
};
use crate::wire::{MessageSeq, PartitionId, Stamp};

/// The first byte of the header row's database key. Each kind of row has such a byte, and 0 is
/// reserved for the driver.
const HEADER: u8 = 1;
const GROUPS: u8 = 2;
const FINISHED: u8 = 3;
const TASK: u8 = 4;
const SEEN: u8 = 5;
const ENTRY: u8 = 6;
const RECENT: u8 = 7;
const HORIZON: u8 = 8;

/// Stands in a row for `EntryRow::shown` if no row is hidden. Version 0.2.1 reads it as a number of
/// rows that no topic reaches.
const ALL_SHOWN: usize = (1 << 21) - 1;

/// The buffer for the values of rows has spare capacity only up to this size.
const REUSED_BYTES: usize = 1 << 20;

/// One change to the key-value table in which a disk or a backup stores its rows.
#[derive(Debug, PartialEq, Eq)]
pub enum Write<'a> {
    /// Inserts or replaces a row: its key and its value. The receiver may change the value, so
    /// that it need not copy a large one.
    Put(&'a [u8], &'a mut Vec<u8>),
    /// Erases the row with this key, if it exists.
    Erase(&'a [u8]),
    /// Erases the rows from the first key (inclusive) to the second key (exclusive).
    EraseRange(&'a [u8], &'a [u8]),
}

/// Why the rows of a disk or a backup cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// A later release of zmesh has written the rows, in this version of the storage format.
    #[error("it has format {0}, but this version of zmesh only reads up to format {FORMAT}")]
    Newer(u32),
    /// The rows are damaged.
    #[error("a row is malformed")]
    Malformed,
}

impl From<bytes::TryGetError> for FormatError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Malformed
    }
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, FormatError> {
    postcard::from_bytes(value).map_err(|_| FormatError::Malformed)
}

/// Decodes a `T` from the start of `value`, and returns it with the remaining bytes.
fn decode_start<T: DeserializeOwned>(value: &[u8]) -> Result<(T, &[u8]), FormatError> {
    postcard::take_from_bytes(value).map_err(|_| FormatError::Malformed)
}

/// Decodes a row's value that may lack up to `fields` trailing fields, as earlier releases wrote
/// it. Missing fields read as 0, `None` or empty.
fn decode_padded<T: DeserializeOwned>(value: &[u8], fields: usize) -> Result<T, FormatError> {
    decode(value).or_else(|_| decode(&[value, &vec![0; fields]].concat()))
}

fn encode(value: &impl Serialize, mut buffer: Vec<u8>) -> Vec<u8> {
    postcard::to_extend(value, &mut buffer).expect("rows have only lists of known length");
    buffer
}

/// Encodes the keys and values of database rows in reused buffers, and passes each change to the
/// callback `F`.
struct Writer<F> {
    key: Vec<u8>,
    value: Vec<u8>,
    write: F,
}

impl<E, F: FnMut(Write<'_>) -> Result<(), E>> Writer<F> {
    fn build_key(&mut self, kind: u8, name: Option<&[u8]>, numbers: &[u64]) -> &mut Self {
        self.key.clear();
        self.key.push(kind);
        if let Some(name) = name {
            self.key.extend((name.len() as u32).to_be_bytes());
            self.key.extend(name);
        }
        self.key
            .extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
        self
    }

    /// Writes `value` to the row whose key was last built with `Self::build_key`. `None` erases
    /// that row.
    fn write_row(&mut self, value: Option<&impl Serialize>) -> Result<(), E> {
        let Some(value) = value else {
            return (self.write)(Write::Erase(&self.key));
        };
        self.value.clear();
        self.value = encode(value, std::mem::take(&mut self.value));
        // The buffer has grown by doubling, and the database needs further copies of a large row.
        self.value.shrink_to(REUSED_BYTES);
        (self.write)(Write::Put(&self.key, &mut self.value))
    }

    /// Erases the rows whose keys begin with the key last built with `Self::build_key`, and
    /// continue with numbers that sort below `numbers`.
    fn erase_below(&mut self, numbers: &[u64]) -> Result<(), E> {
        let start = self.key.len();
        self.key
            .extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
        (self.write)(Write::EraseRange(&self.key[..start], &self.key))
    }

    /// Writes a queue's finished ids and tasks. Erases removed tasks with consecutive ids as one
    /// range.
    fn write_queue(&mut self, name: &[u8], rows: &QueueRows) -> Result<(), E> {
        if rows.replaces_finished {
            self.build_key(FINISHED, Some(name), &[])
                .erase_below(&[u64::MAX])?;
        }

        for (number, ids) in &rows.finished {
            self.build_key(FINISHED, Some(name), &[*number])
                .write_row(Some(ids))?;
        }
        let runs = rows.tasks.chunk_by(|(id, task), (next_id, next)| {
            let (origin, number) = *id;
            let (next_origin, next_number) = *next_id;
            let is_adjacent = origin == next_origin && number.checked_add(1) == Some(next_number);
            is_adjacent && task.is_none() && next.is_none()
        });
        for run in runs {
            let ((origin, first), _) = &run[0];
            let ((_, last), task) = &run[run.len() - 1];
            if first < last {
                // A range takes a quarter of the time of its single rows.
                let from = self
                    .build_key(TASK, Some(name), &[*origin, *first])
                    .key
                    .clone();
                self.build_key(TASK, Some(name), &[*origin, *last]);
                (self.write)(Write::EraseRange(&from, &self.key))?;
            }
            self.build_key(TASK, Some(name), &[*origin, *last])
                .write_row(task.as_ref())?;
        }

        Ok(())
    }

    fn write_partitions(&mut self, all: &BTreeMap<PartitionId, PartitionRows>) -> Result<(), E> {
        for (partition, rows) in all.iter().filter(|(_, rows)| !rows.keeps_seen) {
            self.build_key(SEEN, None, &[partition.get().into()])
                .write_row(rows.seen.as_ref().map(|it| (it, &it.ancestry)).as_ref())?;
        }

        // Sort the topics like their database keys, so that the writes to one database page follow
        // each other.
        let mut topics: Vec<_> = all.values().flat_map(|it| &it.topics).collect();
        topics.sort_unstable_by_key(|(name, _)| (name.len(), *name));

        for (name, topic) in topics {
            let end = topic.stay_from.map_or(vec![u64::MAX; 4], numbers);
            self.build_key(ENTRY, Some(name), &[]).erase_below(&end)?;
            for (rank, entry) in &topic.entries {
                self.build_key(ENTRY, Some(name), &numbers(*rank));
                let shown = entry.shown.unwrap_or(ALL_SHOWN);
                self.write_row(Some(&(entry, shown, entry.fingerprint)))?;
            }
        }

        Ok(())
    }
}

fn numbers(rank: Rank) -> Vec<u64> {
    vec![rank.stamp.get(), rank.origin, rank.number.get()]
}

fn take_name<'a>(key: &mut &'a [u8]) -> Result<&'a [u8], FormatError> {
    let length = key.try_get_u32()? as usize;
    key.split_off(..length).ok_or(FormatError::Malformed)
}

impl Rows {
    /// Encodes these rows as changes to the database, and calls `write` for each change. The caller
    /// must apply them all atomically.
    pub fn write<E>(&self, write: impl FnMut(Write<'_>) -> Result<(), E>) -> Result<(), E> {
        let key = Vec::new();
        let value = Vec::new();
        let mut writer = Writer { key, value, write };
        writer.build_key(HEADER, None, &[]);
        match &self.header.extension {
            Some(extension) => writer.write_row(Some(&(&self.header, extension)))?,
            None => writer.write_row(Some(&self.header))?,
        }

        for (scope, ms) in &self.horizons {
            writer
                .build_key(HORIZON, None, &[scope.0])
                .write_row(ms.as_ref())?;
        }
        if self.groups.is_some() {
            writer
                .build_key(GROUPS, None, &[])
                .write_row(self.groups.as_ref())?;
        }
        for (name, rows) in &self.queues {
            writer.write_queue(name, rows)?;
        }
        writer.write_partitions(&self.partitions)?;
        if let Some(first) = self.recent_from {
            writer.build_key(RECENT, None, &[]).erase_below(&[first])?;
        }
        for (number, ids) in &self.recent {
            writer
                .build_key(RECENT, None, &[*number])
                .write_row(Some(ids))?;
        }
        Ok(())
    }

    /// Decodes one row of the database, and adds it to `self`. Pass the rows in the order of their
    /// keys.
    pub fn read(&mut self, mut key: &[u8], value: &[u8]) -> Result<(), FormatError> {
        match key.try_get_u8()? {
            HEADER => {
                let (header, rest) = decode_start(value)?;
                self.header = header;
                self.header.extension = if rest.is_empty() {
                    None
                } else {
                    Some(decode_padded(rest, 10)?)
                };
            }
            HORIZON => {
                let scope = Scope(key.try_get_u64()?);
                self.horizons.insert(scope, Some(decode(value)?));
            }
            GROUPS => self.groups = Some(decode(value)?),
            FINISHED => {
                let queue = self.queue(take_name(&mut key)?);
                queue.finished.insert(key.try_get_u64()?, decode(value)?);
            }
            TASK => {
                let queue = self.queue(take_name(&mut key)?);
                let id = (key.try_get_u64()?, key.try_get_u64()?);
                queue.tasks.push((id, Some(decode_padded(value, 2)?)));
            }
            SEEN => {
                let partition = u16::try_from(key.try_get_u64()?)
                    .map(PartitionId::new)
                    .map_err(|_| FormatError::Malformed)?;
                let (row, rest) = decode_start(value)?;
                let ancestry = decode_padded(rest, 2)?;
                self.partitions.entry(partition).or_default().seen =
                    Some(SeenRow { ancestry, ..row });
            }
            ENTRY => {
                let name = take_name(&mut key)?;
                let rank = Rank {
                    stamp: Stamp::new(key.try_get_u64()?),
                    origin: key.try_get_u64()?,
                    number: MessageSeq::new(key.try_get_u64()?),
                };
                let partition = PartitionId::of_topic(name);
                let topics = &mut self.partitions.entry(partition).or_default().topics;
                let topic = topics.entry(Bytes::copy_from_slice(name)).or_default();
                let (row, rest) = decode_start(value)?;
                let (shown, fingerprint) = decode_padded(rest, 2)?;
                let shown = (!rest.is_empty() && shown != ALL_SHOWN).then_some(shown);
                if topic.entries.is_empty() {
                    // Save memory by reserving room for just one value. Most topics have only one,
                    // and `push` would allocate room for four.
                    topic.entries.reserve_exact(1);
                }

                topic.entries.push((
                    rank,
                    EntryRow {
                        shown,
                        fingerprint,
                        ..row
                    },
                ));
            }
            RECENT => self.read_recent(key.try_get_u64()?, decode(value)?),
            _ => return Err(FormatError::Malformed),
        }
        Ok(())
    }

    fn read_recent(&mut self, number: u64, mut row: RecentIds) {
        self.read_keys.remove_repeats(&mut row);
        self.recent.insert(number, row);
    }

    fn queue(&mut self, name: &[u8]) -> &mut QueueRows {
        if !self.queues.contains_key(name) {
            let name = Bytes::copy_from_slice(name);
            self.queues.insert(name, QueueRows::default());
        }
        self.queues.get_mut(name).expect("it was just added")
    }

    /// Encodes these rows as one byte string, in which the HTTP API transfers a part of a backup.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(&(BACKUP_FORMAT, self), Vec::new())
    }

    /// Reads what [`Rows::to_bytes`] has written.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FormatError> {
        match decode(bytes)? {
            BACKUP_FORMAT => {
                let (_, rows) = decode::<(u32, Self)>(bytes)?;
                Ok(rows)
            }
            ..=FORMAT => Err(FormatError::Malformed),
            newer => Err(FormatError::Newer(newer)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_newer_format_is_refused() {
        let version = encode(&(FORMAT + 1), Vec::new());
        let newer = Err(FormatError::Newer(FORMAT + 1));
        assert_eq!(Rows::from_bytes(&version).map(drop), newer);
    }

    #[test]
    fn a_header_of_an_earlier_release_has_no_evidence() {
        let (mut rows, header) = (Rows::default(), super::super::Header::default());
        let extension = (
            5_u64,
            vec![7_u64],
            None::<u64>,
            vec![1_u8],
            3_u64,
            vec!["n2"],
        );
        let value = encode(&(header, extension), Vec::new());
        assert_eq!(rows.read(&[HEADER], &value), Ok(()));
        assert_eq!(rows.member_disks(), ["n2".into()].into());
        assert_eq!(rows.evidence(), Default::default());
    }

    proptest! {
        #[test]
        fn any_row_is_refused_or_survives(kind in 0..10_u8, key: Vec<u8>, value: Vec<u8>) {
            let mut rows = Rows::default();
            let key = [&[kind, 0, 0, 0, 1][..], &key].concat();
            if rows.read(&key, &value).is_ok() {
                // Remove what only disks store, because the round trip below uses the backup
                // format, which would lose it.
                let topics = rows.partitions.values_mut().flat_map(|it| it.topics.values_mut());
                topics.for_each(super::super::TopicRows::remove_hidden);
                let seen = rows.partitions.values_mut().flat_map(|it| &mut it.seen);
                seen.for_each(|it| it.ancestry = Default::default());
                rows.header.extension = Default::default();
                rows.horizons = Default::default();
                prop_assert_eq!(Rows::from_bytes(&rows.to_bytes()), Ok(rows));
            }
        }
    }
}
