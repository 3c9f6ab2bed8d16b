//! The encoding of the write-ahead log: see docs/design/storage-format.md.

use std::ops::Range;

use bytes::{Buf, BufMut};
use zmesh_core::disk::{Rows, Write};

/// Each record starts on a new page, so a torn write cannot damage an earlier record.
pub const PAGE_BYTES: usize = 4096;

/// The largest batch that goes to the log. A larger one would gain little, and be written twice.
const MAX_BATCH_BYTES: usize = 256 << 10;

const MAGIC: &[u8] = b"zmesh write-ahead log\n";
const HASH_BYTES: usize = 16;

/// The size of a record's header: its hash, its number and its length.
const HEAD_BYTES: usize = HASH_BYTES + 8 + 4;

const PUT: u8 = 1;
const ERASE: u8 = 2;
const ERASE_RANGE: u8 = 3;

/// The random key of one log's hashes, which is also stored in the log's database. Because of the
/// key, neither another log's records nor the bytes of a message can pass for a record.
pub type WalKey = [u8; 32];

/// One change to the table of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// A key and its value, without a checksum.
    Put(&'a [u8], &'a [u8]),
    /// A key.
    Erase(&'a [u8]),
    /// The first key of the range, and its exclusive end.
    EraseRange(&'a [u8], &'a [u8]),
}

impl Change<'_> {
    /// The cost of folding this change, where a single row counts as 1. The keys of a run of
    /// finished tasks differ only in their last number, and erasing such a range takes a quarter of
    /// the time of erasing its rows one by one.
    fn fold_cost(self) -> usize {
        if let Self::EraseRange(from, to) = self
            && let Some((queue, first)) = from.split_last_chunk()
            && let Some((same, end)) = to.split_last_chunk()
            && queue == same
        {
            let rows = u64::from_be_bytes(*end).saturating_sub(u64::from_be_bytes(*first));
            return usize::try_from(rows / 4 + 1).unwrap_or(usize::MAX);
        }
        1
    }
}

/// The changes of one commit.
///
/// Invariant: `bytes` consists of whole changes, and `work` is the sum of their costs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    number: u64,
    bytes: Vec<u8>,
    work: usize,
}

/// The records of a log that are not yet folded into its database.
#[derive(Debug, Default)]
pub struct Tail {
    /// The commits that follow the database's last commit, without a gap.
    pub records: Vec<Record>,
    /// The highest number of any record that is intact, or may be on a missing page. If `records`
    /// does not reach this number, records are lost, because a record is written only after the
    /// previous one is synced.
    pub highest: u64,
    /// Where the record after `records` would be.
    pub(super) next: Range<usize>,
    /// Whether the database refers to a log, but the file is gone or is a different log.
    pub is_absent: bool,
    /// Whether the file is empty. An operator gives up a lost log by putting an empty file there.
    pub is_given_up: bool,
}

impl Record {
    /// Encodes a batch, unless it is too large for the log.
    pub fn of(number: u64, rows: &Rows) -> Option<Self> {
        let mut bytes = Vec::new();
        let written = rows.write(|write| {
            let (kind, key, second): (u8, &[u8], &[u8]) = match write {
                Write::Put(key, value) => (PUT, key, value),
                Write::Erase(key) => (ERASE, key, &[]),
                Write::EraseRange(from, to) => (ERASE_RANGE, from, to),
            };
            if bytes.len() + 9 + key.len() + second.len() > MAX_BATCH_BYTES {
                return Err(());
            }
            bytes.put_u8(kind);
            for part in [key, second] {
                bytes.put_u32(part.len() as u32);
                bytes.put_slice(part);
            }
            Ok(())
        });
        written.ok()?;
        Self::with_bytes(number, bytes)
    }

    /// Creates a record from encoded changes. Returns `None` if they are malformed.
    pub fn decode(number: u64, bytes: &[u8]) -> Option<Self> {
        Self::with_bytes(number, bytes.into())
    }

    fn with_bytes(number: u64, bytes: Vec<u8>) -> Option<Self> {
        let mut rest = &bytes[..];
        let mut work = 0;
        while !rest.is_empty() {
            work = take_change(&mut rest)?.fold_cost().saturating_add(work);
        }
        Some(Self {
            number,
            bytes,
            work,
        })
    }

    /// The number of the record's commit.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The record's changes, in the order in which they apply.
    pub fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || take_change(&mut rest))
    }

    /// The encoded changes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The cost of folding this record, where a single row counts as 1.
    pub(super) fn work(&self) -> usize {
        self.work
    }

    /// The bytes that the record occupies in the log.
    pub(super) fn size(&self) -> usize {
        (HEAD_BYTES + self.bytes.len()).next_multiple_of(PAGE_BYTES)
    }

    /// Encodes the record as whole pages, for the log with this key.
    pub fn to_pages(&self, key: &WalKey) -> Vec<u8> {
        let mut pages = Vec::with_capacity(self.size());
        pages.put_bytes(0, HASH_BYTES);
        pages.put_u64(self.number);
        pages.put_u32(self.bytes.len() as u32);
        pages.put_slice(&self.bytes);

        let hash = hash_of(key, &pages[HASH_BYTES..]);
        pages[..HASH_BYTES].copy_from_slice(&hash);
        pages.resize(self.size(), 0);
        pages
    }
}

impl Tail {
    /// Reads the log of a database that has this key and this many commits.
    pub fn parse(log: &[u8], key: &WalKey, commits: u64) -> Self {
        let mut tail = Self::default();
        let mut next_at = PAGE_BYTES;
        for at in (PAGE_BYTES..log.len()).step_by(PAGE_BYTES) {
            let Some((number, changes)) = intact_record(&log[at..], key) else {
                continue;
            };
            tail.highest = tail.highest.max(number);
            let previous = tail.records.last().map_or(commits, Record::number);
            if at == next_at
                && previous.checked_add(1) == Some(number)
                && let Some(record) = Record::decode(number, changes)
            {
                next_at += record.size();
                tail.records.push(record);
            }
        }

        let previous = tail.records.last().map_or(commits, Record::number);
        let size = stated_size(log.get(next_at..).unwrap_or_default(), previous);
        tail.next = next_at..next_at + size.unwrap_or(PAGE_BYTES);
        tail.is_given_up = log.is_empty();
        tail.is_absent = !log.is_empty() && tail.highest == 0 && key_in(log) != Some(*key);
        tail
    }
}

/// The page with which a log begins.
pub fn first_page(key: &WalKey) -> Vec<u8> {
    let mut page = [MAGIC, key].concat();
    page.resize(PAGE_BYTES, 0);
    page
}

/// The key in a log's first page.
pub(super) fn key_in(log: &[u8]) -> Option<WalKey> {
    log.strip_prefix(MAGIC)?.first_chunk().copied()
}

/// The number and the changes of the record at the start of `bytes`, if its hash is right.
fn intact_record<'a>(bytes: &'a [u8], key: &WalKey) -> Option<(u64, &'a [u8])> {
    let (hash, hashed) = bytes.split_first_chunk()?;
    let mut rest = hashed;
    let number = rest.try_get_u64().ok()?;
    let changes = take_part(&mut rest).filter(|it| it.len() <= MAX_BATCH_BYTES)?;
    let hashed = &hashed[..hashed.len() - rest.len()];
    (hash_of(key, hashed) == *hash).then_some((number, changes))
}

/// The size in the header of the record at the start of `bytes`, if the record's number follows
/// `previous`.
fn stated_size(bytes: &[u8], previous: u64) -> Option<usize> {
    let mut head = bytes.get(HASH_BYTES..)?;
    let is_next = head.try_get_u64().ok() == previous.checked_add(1);
    let length = head.try_get_u32().ok()? as usize;
    is_next.then_some(HEAD_BYTES + length.min(MAX_BATCH_BYTES))
}

fn hash_of(key: &WalKey, bytes: &[u8]) -> [u8; HASH_BYTES] {
    let hash = blake3::keyed_hash(key, bytes);
    *hash.as_bytes().first_chunk().expect("it has 32 bytes")
}

fn take_change<'a>(bytes: &mut &'a [u8]) -> Option<Change<'a>> {
    let kind = bytes.try_get_u8().ok()?;
    let key = take_part(bytes)?;
    let second = take_part(bytes)?;
    match kind {
        PUT => Some(Change::Put(key, second)),
        ERASE if second.is_empty() => Some(Change::Erase(key)),
        ERASE_RANGE => Some(Change::EraseRange(key, second)),
        _ => None,
    }
}

fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u32().ok()?;
    bytes.split_off(..length as usize)
}
