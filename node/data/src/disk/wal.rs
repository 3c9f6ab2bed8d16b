//! The file of the write-ahead log. A small commit costs one page and one sync in the log, but
//! about eight pages and two syncs in the database.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use redb::StorageBackend;

use super::anchor::Anchor;
use super::device::Device;
use super::file::{FileError, create_private, is_bad_sector, sync_parent};
use super::records::{PAGE_BYTES, Record, Tail, WalKey, first_page, key_in};

/// The size of the part of the file that holds the first page and the records. It is small in
/// tests, because the tests of power failures fill it several times, and stop at each write.
const RECORDS_BYTES: usize = PAGE_BYTES * if cfg!(test) { 8 } else { 512 };

/// The most changed rows between two folds. This bounds the space that a fold needs. It also bounds
/// the fold's duration, unless the fold erases long histories.
const MAX_CHANGES: usize = 6144;

/// The spare space behind the records, which is released for a fold on a full disk. Each change may
/// rewrite a page of the database, and new pages may stay mostly empty.
const ROOM_BYTES: usize = MAX_CHANGES * PAGE_BYTES + 4 * RECORDS_BYTES;

/// This many bytes are enough to distinguish a page from that of any other log or commit.
const MARK_BYTES: usize = 64;

/// A log that is open for appending.
///
/// Invariant: all pages of the file are allocated on the disk, so syncing a record changes no
/// metadata. After an error, the `Wal` must be dropped.
#[derive(Debug)]
pub(super) struct Wal {
    path: PathBuf,
    device: Device,
    anchor: Anchor,
    key: WalKey,
    /// The offset of the next record, and the number of rows changed since the last fold.
    end: usize,
    changes: usize,
    last: Mark,
}

/// The first bytes of the last write. If they change, another program has written to the file.
#[derive(Debug)]
struct Mark {
    offset: usize,
    bytes: [u8; MARK_BYTES],
}

impl Mark {
    fn of(offset: usize, pages: &[u8]) -> Self {
        let bytes = *pages.first_chunk().expect("a page is longer");
        Self { offset, bytes }
    }
}

impl Wal {
    /// Creates an empty log with a new key, durably.
    pub(super) fn create(path: &Path) -> Result<Self, FileError> {
        let file = create_private(path)?;
        let device = Device::open(path)?;
        let key = rand::random();
        let first = first_page(&key);
        device.write(0, &first)?;
        // Write single pages. After a longer write, the page cache would use larger units, each of
        // which gets dirty as a whole.
        for offset in (PAGE_BYTES..RECORDS_BYTES).step_by(PAGE_BYTES) {
            device.write(offset as u64, &[0; PAGE_BYTES])?;
        }
        match fs4::FileExt::allocate(&file, (RECORDS_BYTES + ROOM_BYTES) as u64) {
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            allocated => allocated?,
        }
        device.sync_data()?;
        sync_parent(path)?;

        Ok(Self {
            path: path.into(),
            device,
            anchor: Anchor::open(path)?,
            key,
            end: PAGE_BYTES,
            changes: 0,
            last: Mark::of(0, &first),
        })
    }

    pub(super) fn key(&self) -> WalKey {
        self.key
    }

    pub(super) fn has_room_for(&self, record: &Record) -> bool {
        self.end + record.size() <= RECORDS_BYTES && record.work() <= MAX_CHANGES - self.changes
    }

    /// Writes and syncs a record. The log must have room for it.
    pub(super) fn append(&mut self, record: &Record) -> Result<(), FileError> {
        let pages = record.to_pages(&self.key);
        self.device.write(self.end as u64, &pages)?;
        self.device.sync_data()?;
        self.verify()?;

        self.last = Mark::of(self.end, &pages);
        self.end += pages.len();
        self.changes += record.work();
        Ok(())
    }

    /// Starts again at the beginning of the log, once the database has synced all records.
    pub(super) fn rewind(&mut self) {
        self.end = PAGE_BYTES;
        self.changes = 0;
        self.last = Mark::of(0, &first_page(&self.key));
    }

    /// Fails if another program has removed, overwritten or truncated the file.
    pub(super) fn verify(&self) -> Result<(), FileError> {
        let mut found = [0; MARK_BYTES];
        self.device.read(self.last.offset as u64, &mut found)?;
        if found != self.last.bytes || !self.anchor.is_at(&self.path)? {
            return Err(io::Error::other("it was removed or overwritten").into());
        }
        Ok(())
    }
}

/// Whether a fold into a database of this size stays below `ulimit -f`, given that the database
/// grows by doubling. The log's spare space does not help against that limit.
pub(super) fn can_fold_into(file_bytes: u64) -> bool {
    #[cfg(unix)]
    let limit = rustix::process::getrlimit(rustix::process::Resource::Fsize).current;
    #[cfg(not(unix))]
    let limit: Option<u64> = None;
    limit.is_none_or(|it| 2 * (file_bytes + ROOM_BYTES as u64) <= it)
}

/// The log that belongs to a database, such as `zmesh.wal` for `zmesh.redb`.
pub(super) fn path_beside(database: &Path) -> PathBuf {
    database.with_extension("wal")
}

/// Reads the log of a database that has this key and this many commits.
pub(super) fn read(path: &Path, key: &WalKey, commits: u64) -> io::Result<Tail> {
    match Content::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Tail {
            is_absent: true,
            ..Tail::default()
        }),
        Err(error) => Err(io::Error::new(
            error.kind(),
            format!("{}: {error}", path.display()),
        )),
        Ok(content) => Ok(content.tail(key, commits)),
    }
}

/// Whether a log may have more than this many commits, whichever database it belongs to.
pub(super) fn may_exceed(path: &Path, commits: u64) -> io::Result<bool> {
    let log = Content::read(path)?.bytes;
    Ok(match key_in(&log) {
        Some(key) => Tail::parse(&log, &key, 0).highest > commits,
        // The first page has no key, but the log's database still has it, so any data may be a
        // record.
        None => log.iter().skip(PAGE_BYTES).any(|it| *it != 0),
    })
}

/// Returns the space behind the records to the file system.
pub(super) fn release_room(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    if file.metadata()?.len() > RECORDS_BYTES as u64 {
        file.set_len(RECORDS_BYTES as u64)?;
        // A journaling file system reuses the space only after a sync.
        file.sync_all()?;
    }
    Ok(())
}

/// The first page and the records of a log.
struct Content {
    bytes: Vec<u8>,
    /// The offsets of the pages that are cut off, or that have a bad sector and read as zeros.
    missing: Vec<usize>,
}

impl Content {
    fn read(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len().min(RECORDS_BYTES as u64);
        Self::read_from(&mut file, length as usize)
    }

    fn read_from(file: &mut (impl Read + Seek), length: usize) -> io::Result<Self> {
        let mut bytes = vec![0; length];
        let cut_off = length - length % PAGE_BYTES..RECORDS_BYTES;
        let mut missing = Vec::from_iter(cut_off.step_by(PAGE_BYTES));

        for (offset, page) in (0..).step_by(PAGE_BYTES).zip(bytes.chunks_mut(PAGE_BYTES)) {
            file.seek(SeekFrom::Start(offset as u64))?;
            match file.read_exact(page) {
                Err(error) if is_bad_sector(&error) => {
                    page.fill(0);
                    missing.push(offset);
                }
                read => read?,
            }
        }
        Ok(Self { bytes, missing })
    }

    /// Parses the log. A missing page counts as a lost record only if the next record would be on
    /// it. Other missing pages hold no record that matters.
    fn tail(&self, key: &WalKey, commits: u64) -> Tail {
        let mut tail = Tail::parse(&self.bytes, key, commits);
        if !tail.is_given_up && self.missing.iter().any(|it| tail.next.contains(it)) {
            tail.highest = tail.highest.max(commits + tail.records.len() as u64 + 1);
        }
        tail
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    /// A file whose page with this number cannot be read.
    struct BadPage(io::Cursor<Vec<u8>>, usize);

    impl Read for BadPage {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            if self.0.position() as usize / PAGE_BYTES == self.1 {
                return Err(rustix::io::Errno::IO.into());
            }
            self.0.read(out)
        }
    }

    impl Seek for BadPage {
        fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
            self.0.seek(to)
        }
    }

    #[test]
    fn a_bad_sector_counts_where_a_record_may_be() {
        let key = [7; 32];
        let mut log = first_page(&key);
        for (number, length) in [(1, 10u32), (2, 5000)] {
            let erasure = [
                &[2][..],
                &length.to_be_bytes(),
                &vec![1; length as usize],
                &[0; 4],
            ];
            log.extend(
                Record::decode(number, &erasure.concat())
                    .unwrap()
                    .to_pages(&key),
            );
        }
        log.resize(RECORDS_BYTES, 0);

        let found = [0, 1, 2, 3, 4, 5].map(|page| {
            let mut file = BadPage(io::Cursor::new(log.clone()), page);
            let tail = Content::read_from(&mut file, log.len())
                .unwrap()
                .tail(&key, 0);
            (tail.records.len(), tail.highest)
        });
        assert_eq!(found, [(2, 2), (0, 2), (1, 2), (1, 2), (2, 3), (2, 2)]);
    }
}
