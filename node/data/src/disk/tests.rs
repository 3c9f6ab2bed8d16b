//! Cuts the power at every write and sync of a short history, and makes each of them fail.
//!
//! Unlike a killed process, a power cut drops or tears the data that was not synced.

#[cfg(test)]
mod damage;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use zmesh_core::disk::Rows;

use super::checksums::Checked;
use super::file::{DataFile, Stamp};
use super::folder::{Folder, FolderError};
use super::progress::Progress;
use super::records::{PAGE_BYTES, Record};
use super::upkeep::tend_wal;
use super::wal::Wal;

const DATA: &str = "zmesh.redb";
const WAL: &str = "zmesh.wal";
const LOCK: &str = "lock";

const SECTOR_BYTES: usize = 512;

/// The number of batches in the history.
const BATCHES: u64 = 26;

/// After a failed step, the power is cut at each of this many further steps, and after some
/// batches.
const RECOVERY_STEPS: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    Write,
    Sync,
    SyncFolder,
}

type Files = BTreeMap<&'static str, Vec<u8>>;

/// A moment at which the power fails.
struct Cut {
    /// The synced content of the files whose names are also synced.
    synced: Files,
    /// The files as the operating system's cache has them.
    cached: Files,
    acked: u64,
}

/// A model of the disk under the folder that this thread writes to.
#[derive(Default)]
struct Disk {
    folder: PathBuf,
    synced: Files,
    /// The names that the last sync of the folder has saved.
    named: Vec<&'static str>,
    acked: u64,
    steps: Vec<Step>,
    /// The step that fails, and how.
    fault: Option<(usize, io::ErrorKind)>,
    /// Whether another program has filled the disk, so that only the log's spare space is left.
    is_full: bool,
    /// Whether every write and sync fails.
    is_broken: bool,
    cuts: Vec<Cut>,
}

thread_local! {
    static DISK: RefCell<Option<Disk>> = const { RefCell::new(None) };
}

/// Called before each write and sync.
pub(super) fn take_step(path: &Path, step: Step) -> io::Result<()> {
    DISK.with_borrow_mut(|disk| disk.as_mut().map_or(Ok(()), |it| it.take_step(path, step)))
}

impl Disk {
    fn take_step(&mut self, path: &Path, step: Step) -> io::Result<()> {
        let number = self.steps.len();
        // A new file of the same name needs a sync of the folder again.
        if path.ends_with(WAL) && fs::metadata(path).is_ok_and(|it| it.len() == 0) {
            self.named.retain(|it| *it != WAL);
            self.synced.remove(WAL);
        }
        if self.is_full && path.ends_with(DATA) && holds_room(&self.folder) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if self.is_broken {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        self.steps.push(step);
        match self.fault {
            Some((at, kind)) if at == number => return Err(kind.into()),
            Some((at, _)) if !(at..at + RECOVERY_STEPS).contains(&number) => {}
            _ => self.cut(),
        }
        let name = [DATA, WAL].into_iter().find(|it| path.ends_with(it));
        match (step, name) {
            (Step::Sync, Some(name)) => self.synced.extend(read(&self.folder, name)),
            (Step::SyncFolder, _) => {
                self.named = Vec::from_iter(files_in(&self.folder).into_keys());
            }
            _ => {}
        }
        Ok(())
    }

    fn cut(&mut self) {
        let mut synced = self.synced.clone();
        synced.retain(|name, _| self.named.contains(name));
        self.cuts.push(Cut {
            synced,
            cached: files_in(&self.folder),
            acked: self.acked,
        });
    }
}

fn holds_room(folder: &Path) -> bool {
    fs::metadata(folder.join(WAL)).is_ok_and(|it| it.len() > 1 << 20)
}

fn with_disk(change: impl FnOnce(&mut Disk)) {
    DISK.with_borrow_mut(|disk| disk.iter_mut().next().map(change));
}

/// Reads a file. For a log, this omits the spare space behind the records.
fn read(folder: &Path, name: &'static str) -> Option<(&'static str, Vec<u8>)> {
    use std::io::Read;
    let most = if name == WAL { 1 << 16 } else { u64::MAX };
    let mut bytes = Vec::new();
    let file = fs::File::open(folder.join(name)).ok()?;
    file.take(most).read_to_end(&mut bytes).unwrap();
    Some((name, bytes))
}

fn files_in(folder: &Path) -> Files {
    let names = [DATA, WAL, LOCK].into_iter();
    names.filter_map(|it| read(folder, it)).collect()
}

fn folder_with(files: &Files) -> TempDir {
    // The model decides what is synced, and real syncs would only take time.
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    for (name, bytes) in files {
        fs::write(folder.path().join(name), bytes).unwrap();
    }
    folder
}

fn open(folder: &TempDir) -> Result<(Folder, Rows), FolderError> {
    Folder::open(folder.path(), "cluster", "node", None)
}

fn put_task(rows: &mut Rows, id: u64, body: &[u8]) {
    let key = [&[4, 0, 0, 0, 1, b'q'][..], &[0; 8], &id.to_be_bytes()].concat();
    let length = body.len();
    let varint = [
        length as u8 | 0x80,
        (length >> 7) as u8 | 0x80,
        (length >> 14) as u8,
    ];
    let value = [&[0; 4][..], &varint, body, &[0]].concat();
    rows.read(&key, &value).unwrap();
}

/// The rows that these batches write. Each batch adds a task and overwrites task 0, so their order
/// matters. Some batches take several pages of the log, and one is too large for the log.
fn rows_of(numbers: RangeInclusive<u64>) -> Rows {
    let mut rows = Rows::default();
    put_task(&mut rows, 0, &[*numbers.end() as u8]);
    for number in numbers {
        let length = match number {
            12 => 300_000,
            _ if number % 5 == 0 => 6000,
            _ => 200,
        };
        put_task(&mut rows, number, &vec![number as u8; length]);
    }
    rows
}

fn batch(number: u64) -> Rows {
    rows_of(number..=number)
}

/// The rows after this many batches.
fn state(batches: u64) -> Rows {
    let mut rows = rows_of(1..=batches);
    rows.put_in_order();
    rows
}

/// Commits batches as the disk thread does: repeats a batch until it succeeds, and ignores errors
/// of the upkeep.
fn commit(folder: &mut Folder, numbers: RangeInclusive<u64>) {
    for number in numbers {
        if folder.commit(&batch(number)).is_err() {
            folder.commit(&batch(number)).unwrap();
        }
        with_disk(|disk| {
            disk.acked = number;
            if disk.fault.is_none_or(|it| it.0 < disk.steps.len()) {
                disk.cut();
            }
        });
        if !folder.has_wal() {
            let _ = folder.open_wal();
        }
    }
}

/// The files of a node that was killed with the batches 2 to 4 in its log.
fn crashed() -> Files {
    let place = folder_with(&Files::new());
    let (mut folder, _) = open(&place).unwrap();
    commit(&mut folder, 1..=4);
    files_in(place.path())
}

/// Runs the history: a start after a crash, a fold for each possible reason, and a clean stop.
fn run_history(fault: Option<(usize, io::ErrorKind)>) -> Disk {
    let files = crashed();
    let place = folder_with(&files);
    DISK.set(Some(Disk {
        folder: place.path().into(),
        named: Vec::from_iter(files.keys().copied()),
        synced: files,
        acked: 4,
        fault,
        ..Disk::default()
    }));

    let (mut folder, _) = open(&place).or_else(|_| open(&place)).unwrap();
    commit(&mut folder, 5..=8);
    let _ = folder.fold();
    commit(&mut folder, 9..=BATCHES);
    let _ = folder.close_wal();
    drop(folder);
    with_disk(Disk::cut);
    DISK.take().unwrap()
}

impl Cut {
    /// The files after the power cut, if each unsynced sector and file name reaches the disk with
    /// the probability `chance`.
    fn outcome(&self, chance: f64, random: &mut StdRng) -> Files {
        let mut files = Files::new();
        for name in [DATA, WAL, LOCK] {
            let (synced, cached) = (self.synced.get(name), self.cached.get(name));
            let (Some(old), Some(new)) = (synced, cached) else {
                let survivor = if random.random_bool(chance) {
                    cached
                } else {
                    synced
                };
                files.extend(survivor.map(|it| (name, it.clone())));
                continue;
            };
            let mut bytes = old.clone();
            if random.random_bool(chance) {
                bytes.resize(new.len(), 0);
            }
            for (old, new) in bytes.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)) {
                if old != new && random.random_bool(chance) {
                    let length = old.len().min(new.len());
                    old[..length].copy_from_slice(&new[..length]);
                }
            }
            files.insert(name, bytes);
        }
        files
    }

    /// Checks that a node starts with all acked batches, and with all or nothing of the next.
    fn check(&self, chances: &[f64], seed: u64, context: &str) {
        let mut random = StdRng::seed_from_u64(seed);
        for chance in chances {
            let context = format!("{context}, cut {seed}, chance {chance}");
            let place = folder_with(&self.outcome(*chance, &mut random));
            let (_, rows) = open(&place).unwrap_or_else(|error| panic!("{context}: {error}"));
            let found = rows.tasks() as u64 - 1;
            assert!(
                (self.acked..=self.acked + 1).contains(&found),
                "{context}: {found}"
            );
            assert!(rows == state(found), "{context}");
        }
    }
}

#[test]
fn a_power_cut_at_any_write_or_sync_loses_nothing_acked() {
    let disk = run_history(None);
    assert!(disk.cuts.len() > disk.steps.len() && disk.steps.len() > 100);
    for (seed, cut) in (0..).zip(&disk.cuts) {
        cut.check(&[0.0, 0.5, 0.9, 1.0], seed, "no fault");
    }
}

#[test]
fn a_power_cut_after_any_failed_write_or_sync_loses_nothing_acked() {
    let steps = run_history(None).steps;
    for (at, step) in steps.iter().enumerate() {
        let kind = [io::ErrorKind::Other, io::ErrorKind::StorageFull][at % 2];
        let disk = run_history(Some((at, kind)));
        let context = format!("{step:?} {at} fails");
        let cuts = disk
            .cuts
            .iter()
            .take(RECOVERY_STEPS + 3)
            .chain(disk.cuts.last());
        for (seed, cut) in (0..).zip(cuts) {
            cut.check(&[[0.0, 0.5][(at + seed as usize) % 2]], seed, &context);
        }
    }
}

#[test]
fn a_small_commit_is_one_write_and_one_sync() {
    let place = folder_with(&Files::new());
    let (mut folder, _) = open(&place).unwrap();
    commit(&mut folder, 1..=1);
    folder.progress().take_written();

    DISK.set(Some(Disk::default()));
    commit(&mut folder, 2..=2);
    assert_eq!(DISK.take().unwrap().steps, [Step::Write, Step::Sync]);
    assert_eq!(folder.progress().take_written(), PAGE_BYTES as u64);
}

#[test]
fn a_long_run_of_finished_tasks_bypasses_the_log() {
    let erasure = |tasks: u64| {
        let [from, to] = [0, tasks].map(|it| [&b"queue"[..], &it.to_be_bytes()].concat());
        let length = (from.len() as u32).to_be_bytes();
        Record::decode(1, &[&[3][..], &length, &from, &length, &to].concat()).unwrap()
    };
    let place = folder_with(&Files::new());
    let mut wal = Wal::create(&place.path().join(WAL)).unwrap();
    assert!(!wal.has_room_for(&erasure(100_000)) && !wal.has_room_for(&erasure(u64::MAX)));

    // Shorter runs add up.
    assert!(wal.has_room_for(&erasure(20_000)));
    wal.append(&erasure(20_000)).unwrap();
    assert!(!wal.has_room_for(&erasure(20_000)));
}

#[test]
fn a_disk_that_fills_suddenly_gets_the_room_of_the_log() {
    let place = folder_with(&Files::new());
    let (mut folder, _) = open(&place).unwrap();
    commit(&mut folder, 1..=4);
    assert!(holds_room(place.path()));
    DISK.set(Some(Disk {
        folder: place.path().into(),
        is_full: true,
        ..Disk::default()
    }));

    for number in 5..=BATCHES {
        folder.commit_beside_reserve(&batch(number)).unwrap();
    }
    DISK.take();
    assert!(!folder.has_wal());
    drop(folder);
    assert!(open(&place).unwrap().1 == state(BATCHES));
}

#[test]
fn a_start_on_a_full_disk_gets_the_room_of_the_log() {
    let place = folder_with(&crashed());
    let log = fs::File::options().write(true).open(place.path().join(WAL));
    log.unwrap().set_len(2 << 20).unwrap();
    DISK.set(Some(Disk {
        folder: place.path().into(),
        is_full: true,
        ..Disk::default()
    }));

    assert!(open(&place).unwrap().1 == state(4));
    assert!(!holds_room(place.path()));
}

#[test]
fn the_log_begins_only_after_the_migration() {
    let place = folder_with(&Files::new());
    let stamp = Stamp {
        cluster: "cluster".into(),
        name: "node".into(),
        commits: 1,
    };
    let path = place.path().join(DATA);
    let format_1 = DataFile::create_with(&path, Checked::None, &Progress::default()).unwrap();
    format_1.commit(&batch(1), Some(&stamp)).unwrap();
    drop(format_1);

    let (mut folder, _) = open(&place).unwrap();
    let begins_log = |folder: &mut Folder| {
        tend_wal(folder, u64::MAX, Instant::now()).unwrap();
        folder.has_wal()
    };
    assert!(!begins_log(&mut folder));
    folder.commit(&batch(2)).unwrap();
    assert!(!begins_log(&mut folder));
    folder.with_file(DataFile::migrate_some).unwrap();
    assert!(begins_log(&mut folder));
}

#[test]
fn the_log_begins_with_ample_space_and_ends_when_little_is_left() {
    let place = folder_with(&Files::new());
    let (mut folder, _) = open(&place).unwrap();
    for (free_mib, has_wal) in [
        (255, false),
        (256, true),
        (64, true),
        (63, false),
        (255, false),
    ] {
        tend_wal(&mut folder, free_mib << 20, Instant::now()).unwrap();
        assert_eq!(place.path().join(WAL).exists(), has_wal, "{free_mib} MiB");
    }
}

#[test]
fn a_log_that_does_not_fill_is_folded_after_a_minute_or_to_let_a_large_file_shrink() {
    for (megabytes, due) in [(0, 60), (5, 10)] {
        let place = folder_with(&Files::new());
        let (mut folder, _) = open(&place).unwrap();
        let mut large = Rows::default();
        (0..megabytes).for_each(|it| put_task(&mut large, 100 + it, &vec![1; 1_000_000]));
        folder.commit(&large).unwrap();
        commit(&mut folder, 1..=2);
        let (written, _) = folder.unfolded_times().unwrap();

        for (seconds, is_folded) in [(due - 1, false), (due, true)] {
            let now = written + Duration::from_secs(seconds);
            tend_wal(&mut folder, u64::MAX, now).unwrap();
            assert_eq!(folder.unfolded_times().is_none(), is_folded);
        }
        assert!(folder.appends_to_wal());
    }
}
