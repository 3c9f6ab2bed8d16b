//! The data folder: its lock, the node that owns it, and the files that are set aside in it.

mod commits;
mod database;
mod loss;
mod preflight;
mod refusals;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use zmesh_core::core::Batch;
use zmesh_core::disk::Rows;
use zmesh_core::mesh::OwnLoss;

use self::commits::Unfolded;
use self::refusals::{check_commits, check_stamp, damaged, unusable_error, with_bad_sectors};
use super::anchor::Anchor;
use super::checksums::Checked;
use super::file::{DataFile, FileError, Loaded, Stamp, sync_parent};
use super::memory::Limits;
use super::progress::Progress;
use super::reserve::Reserve;
use super::wal;

const DATA: &str = "zmesh.redb";

/// The name of a database while it is being created. The file gets its final name only when it is
/// complete, so an empty database counts as damaged.
const NEW: &str = "zmesh.new";

/// The files with the names of the node and its cluster. The database also has these names, but
/// other processes cannot read it while the node runs.
const NAME: &str = "name";
const CLUSTER: &str = "cluster";

/// The lock file. It also stores the number of commits, which reveals a database that has been set
/// back to an older state.
const LOCK: &str = "lock";

/// This file exists while other disks may have replicas of all data, and lists the members. A
/// damaged database could provide neither fact.
const REPLICATED: &str = "replicated";

/// The name prefixes of files that are set aside.
const DAMAGED: &str = "damaged-";
const STALE: &str = "stale-";

/// Why a node cannot use its data folder. The text names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FolderError(String);

/// A locked data folder.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    /// The open database. An error closes it, and the next use opens it again.
    file: Option<DataFile>,
    anchor: Option<Anchor>,
    /// Whether the database has shown damage, and has not been opened intact since then.
    is_damaged: bool,
    /// The size of the database, and of the keys and values in it.
    file_bytes: u64,
    row_bytes: u64,
    limits: Limits,
    reserve: Reserve,
    progress: Progress,
    lock: File,
    stamp: Stamp,
    /// How many of the commits in `stamp` the database has.
    folded_commits: u64,
    unfolded: Unfolded,
    is_replicated: bool,
    /// The state of the data loss that the folder remembers.
    loss: OwnLoss,
    /// Whether this start has found a loss of data that other disks may have replicas of.
    has_loss_with_replicas: bool,
    /// The names in [`REPLICATED`].
    members: Vec<String>,
}

impl Folder {
    /// Creates a node's folder if necessary, locks it, and reads its rows if they fit into
    /// `memory`.
    pub fn open(
        path: &Path,
        cluster: &str,
        name: &str,
        memory: Option<usize>,
    ) -> Result<(Self, Rows), FolderError> {
        let members = fs::read_to_string(path.join(REPLICATED)).unwrap_or_default();
        let mut folder = Self {
            path: path.into(),
            file: None,
            anchor: None,
            is_damaged: false,
            lock: lock_folder(path)?,
            file_bytes: 0,
            row_bytes: 0,
            limits: Limits::of_process(memory),
            reserve: Reserve::new(path),
            progress: Progress::default(),
            stamp: Stamp {
                cluster: cluster.into(),
                name: name.into(),
                commits: 0,
            },
            folded_commits: 0,
            unfolded: Unfolded::default(),
            is_replicated: path.join(REPLICATED).exists(),
            loss: OwnLoss::Settled,
            has_loss_with_replicas: false,
            members: members.lines().map(String::from).collect(),
        };

        let data = path.join(DATA);
        let memory = folder.limits.to_check_in(path);
        let witnessed = read_commit_count(&folder.lock);
        let mut commits = witnessed.unwrap_or(0);
        let mut rows = Rows::of_members(folder.members.clone());
        let opened = match folder.with_all_room(|it| read(&data, memory, &it.progress)) {
            Ok((file, loaded)) => {
                check_stamp(path, &folder.stamp, loaded.stamp.as_ref())?;
                commits = check_commits(path, &loaded, witnessed, folder.is_replicated)?;
                let adopted = folder.adopt_database(file, loaded, commits);
                adopted.map(|it| rows = it)
            }
            Err(FileError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                if commits > 0 {
                    tracing::error!(
                        file = %data.display(),
                        "the data file is gone, so this node starts empty. Unless other nodes have \
                         replicas, add your last backup with `zmesh restore`"
                    );
                }
                folder.with_reserve(Self::create_database)
            }
            Err(FileError::Damaged(why)) if folder.is_replicated => folder.replace_damaged(&why),
            Err(error @ FileError::Damaged(_)) => return Err(damaged(&data, &error)),
            Err(error) => Err(error),
        };

        let anchor = opened.and_then(|()| {
            // The commits of a foreign log were made in this folder, and may have been acked.
            if !folder.has_wal() && folder.set_foreign_wal_aside()? {
                commits = commits.max(folder.stamp.commits + 1);
            }
            Ok(Anchor::open(&data)?)
        });
        folder.anchor = Some(anchor.map_err(|error| unusable_error(&data, &error))?);

        let has_new_loss = folder.stamp.commits < commits;
        let recalled = folder.recall_loss(has_new_loss, &mut rows);
        recalled.map_err(|error| unusable_error(&data, &error))?;
        rows.put_in_order();
        Ok((folder, rows))
    }

    /// Takes over this node's database, which should have `commits` commits. Returns its rows.
    fn adopt_database(
        &mut self,
        file: DataFile,
        loaded: Loaded,
        commits: u64,
    ) -> Result<Rows, FileError> {
        self.stamp.commits = loaded.commits();
        if commits > self.stamp.commits {
            tracing::error!(
                folder = %self.path.display(),
                "the data file lacks its last commits, or the file `lock` that counts them is \
                 gone: replicas take their place, if other nodes have any. Check the disk"
            );
            // The log may be the only evidence of the loss, and can be removed before a batch has
            // stored the loss.
            self.with_reserve(|it| Ok(it.witness(commits)?))?;
            self.lock.sync_all()?;
        }

        self.folded_commits = loaded.stamp.as_ref().map_or(0, |it| it.commits);
        if loaded.names_wal {
            let is_kept = loaded.has_missing_records();
            self.unfolded = Unfolded::left_over(loaded.tail.records, is_kept);
        }

        self.file = Some(file);
        self.row_bytes = loaded.bytes;
        Ok(loaded.rows)
    }

    /// Creates an empty database.
    fn create_database(&mut self) -> Result<(), FileError> {
        let new = self.path.join(NEW);
        let data = self.path.join(DATA);
        let file = DataFile::create_with(&new, Checked::All, &self.progress)?;
        file.commit(&Rows::default(), Some(&self.stamp))?;
        self.witness(self.stamp.commits)?;
        self.lock.sync_all()?;
        file.finish(&new, &data)?;
        self.file = Some(DataFile::open(&data, &self.progress)?);
        Ok(())
    }

    fn replace_damaged(&mut self, why: &str) -> Result<(), FileError> {
        let file = self.unused_name(DAMAGED);
        fs::rename(self.path.join(DATA), &file)?;
        if self.wal_path().exists() {
            wal::release_room(&self.wal_path())?;
            fs::rename(self.wal_path(), wal::path_beside(&file))?;
        }
        tracing::error!(
            file = %file.display(),
            why,
            "the data file is damaged, and was set aside: replicas take its place. Check the disk, \
             and remove the file when the other nodes are back"
        );
        self.with_reserve(Self::create_database)
    }

    /// Saves stale rows as a backup. While the node was away, their tasks may have been finished or
    /// their values deleted, and the mesh no longer remembers which.
    pub(super) fn set_aside(&mut self, stale: &Rows) -> Result<(), FileError> {
        let new = self.path.join(NEW);
        let path = self.unused_name(STALE);
        let saved = DataFile::create_with(&new, Checked::None, &self.progress).and_then(|file| {
            file.add(stale)?;
            file.finish(&new, &path)
        });
        saved.inspect_err(|_| _ = fs::remove_file(&new))?;
        tracing::warn!(
            tasks = stale.tasks(),
            topics = stale.topics(),
            "this node was away for so long that some of its data could bring back finished tasks \
             and deleted values, so that was set aside. Remove it, or import it with: \
             zmesh restore {}",
            path.display()
        );
        Ok(())
    }

    fn unused_name(&self, kind: &str) -> PathBuf {
        let mut names = (1..).map(|number: u64| self.path.join(format!("{kind}{number}.redb")));
        names
            .find(|it| !it.exists() && !wal::path_beside(it).exists())
            .expect("there is no last name")
    }

    /// Writes and syncs a batch, without using the space of the reserve. After an error, the caller
    /// must repeat the batch.
    pub(super) fn write(&mut self, batch: &Batch) -> Result<(), FileError> {
        self.commit_beside_reserve(&batch.rows)?;
        self.note_replicas(batch)
    }

    /// Refills the reserve and then commits, so that the rows cannot use the reserve's space. If
    /// the disk is full, closes the write-ahead log and tries once more.
    pub(super) fn commit_beside_reserve(&mut self, rows: &Rows) -> Result<(), FileError> {
        let commit = |folder: &mut Self| {
            folder.reserve.refill()?;
            folder.commit(rows)
        };
        match commit(self) {
            // Close the log: the rows may need its space, and an erasure that goes to the log frees
            // no space.
            Err(error) if error.is_full() && self.has_wal() => {
                self.close_wal()?;
                commit(self)
            }
            committed => committed,
        }
    }

    pub(super) fn note_replicas(&mut self, batch: &Batch) -> Result<(), FileError> {
        self.note_loss(batch.own_loss)?;
        let is_replicated = batch.is_replicated.unwrap_or(self.is_replicated);
        self.with_reserve(|it| Ok(it.mark_replicated(is_replicated, batch.rows.members())?))
    }

    /// Runs a write. If the disk is full, releases the reserve and tries again.
    pub(super) fn with_reserve<T>(
        &mut self,
        mut write: impl FnMut(&mut Self) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        match write(self) {
            Err(error) if error.is_full() => self.borrow(0.0, write),
            written => written,
        }
    }

    /// Shrinks the reserve to `share` of its size for the duration of a write.
    fn borrow<T>(
        &mut self,
        share: f64,
        write: impl FnOnce(&mut Self) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        self.reserve.release_down_to(share)?;
        let written = write(self);
        // Refill at once, or other programs would take the remaining space.
        let _ = self.reserve.refill();
        written
    }

    /// Shrinks the database on a full disk. The file is sparse, so even reusing its free pages
    /// could otherwise fail, and the reserve could never be refilled.
    pub(super) fn reclaim_space(&mut self) -> Result<(), FileError> {
        let is_mostly_free = self.row_bytes < allocated_bytes(&self.path.join(DATA)) / 4;
        let share = if is_mostly_free {
            0.0
        } else if cfg!(windows) {
            // A compacted file doubles at its next write, and on Windows, that takes real space.
            return Ok(());
        } else {
            // The compaction may fail, and keep the space that it has borrowed.
            0.75
        };
        self.borrow(share, |it| it.with_file(DataFile::compact))
    }

    /// Fills the reserve, and writes the files with the names and the limits, as far as space
    /// allows.
    pub(super) fn write_auxiliary_files(&mut self) {
        for (file, name) in [(NAME, &self.stamp.name), (CLUSTER, &self.stamp.cluster)] {
            let path = self.path.join(file);
            if name_in(&path).as_ref() != Some(name) {
                let _ = fs::write(path, format!("{name}\n"));
            }
        }
        self.limits.note_in(&self.path);
        self.reserve
            .fit_to_free_space(self.free_bytes().unwrap_or(u64::MAX));
    }

    pub(super) fn is_migrating(&self) -> bool {
        self.file.as_ref().is_some_and(DataFile::is_migrating)
    }

    /// Whether the database is open, and all its rows have checksums.
    pub(super) fn is_migrated(&self) -> bool {
        self.file.as_ref().is_some_and(DataFile::is_migrated)
    }

    pub(super) fn row_bytes(&self) -> u64 {
        self.row_bytes
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub(super) fn free_bytes(&self) -> Option<u64> {
        fs4::available_space(&self.path).ok()
    }

    /// The total space that this node can use. The node's own writes do not change this number.
    pub(super) fn room_bytes(&self) -> u64 {
        let files = allocated_bytes(&self.path.join(DATA)) + allocated_bytes(&self.wal_path());
        (files + self.reserve.bytes()).saturating_add(self.free_bytes().unwrap_or(0))
    }

    /// Writes the number of commits to the lock file. This needs no sync, because an outdated,
    /// lower number does no harm.
    fn witness(&mut self, commits: u64) -> io::Result<()> {
        self.lock.rewind()?;
        self.lock
            .write_all([commits, !commits].map(u64::to_be_bytes).as_flattened())
    }

    fn mark_replicated(&mut self, is_replicated: bool, members: Vec<String>) -> io::Result<()> {
        let path = self.path.join(REPLICATED);
        let have_members_changed = is_replicated && members != self.members;
        if is_replicated != self.is_replicated || have_members_changed {
            if is_replicated {
                let mut file = File::create(&path)?;
                file.write_all(members.join("\n").as_bytes())?;
                file.sync_all()?;
            } else if path.exists() {
                fs::remove_file(&path)?;
            }
            sync_parent(&path)?;
            self.is_replicated = is_replicated;
            self.members = members;
        }
        Ok(())
    }

    pub(super) fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The number of files that are set aside. A database and its log count as one.
    pub(super) fn set_aside_files(&self) -> usize {
        fs::read_dir(&self.path)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|it| it.file_name().into_string().ok())
            .filter(|it| it.starts_with(DAMAGED) || it.starts_with(STALE))
            .map(|it| it.replace(".wal", ".redb"))
            .collect::<BTreeSet<_>>()
            .len()
    }
}

/// The name of the node that a data folder belongs to.
pub fn stored_name(folder: &Path) -> Option<String> {
    let stamp = || DataFile::load_stamp(&folder.join(DATA)).ok()?;
    name_in(&folder.join(NAME)).or_else(|| Some(stamp()?.name))
}

fn name_in(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.strip_suffix('\n')?.into())
}

fn allocated_bytes(path: &Path) -> u64 {
    #[cfg(unix)]
    let bytes = |it: fs::Metadata| std::os::unix::fs::MetadataExt::blocks(&it) * 512;
    #[cfg(not(unix))]
    let bytes = |it: fs::Metadata| it.len();
    fs::metadata(path).map_or(0, bytes)
}

fn read(path: &Path, memory: Limits, progress: &Progress) -> Result<(DataFile, Loaded), FileError> {
    let read = || {
        let file = DataFile::open(path, progress)?;
        let loaded = file.rows(memory)?;
        Ok((file, loaded))
    };
    read().map_err(with_bad_sectors)
}

fn lock_folder(folder: &Path) -> Result<File, FolderError> {
    let open = || {
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        let path = std::path::absolute(folder)?;
        let new: Vec<_> = path.ancestors().take_while(|it| !it.is_dir()).collect();
        builder.recursive(true).create(folder)?;
        new.into_iter().try_for_each(sync_parent)?;
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        options.open(folder.join(LOCK))
    };
    let file = open().map_err(|error| unusable_error(folder, &error.into()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(unusable_error(folder, &FileError::InUse)),
        Err(TryLockError::Error(error)) => Err(unusable_error(folder, &error.into())),
    }
}

/// The number of commits in the lock file of a database that is still in its folder.
pub(super) fn witnessed_for(database: &Path) -> Option<u64> {
    let lock = File::open(database.with_file_name(LOCK)).ok()?;
    if database.ends_with(DATA) {
        read_commit_count(&lock)
    } else {
        None
    }
}

/// The number of commits in the lock file, or `None` if the number is missing or damaged.
fn read_commit_count(mut lock: &File) -> Option<u64> {
    let mut bytes = [[0; 8]; 2];
    let is_read = lock.read_exact(bytes.as_flattened_mut()).is_ok();
    match bytes.map(u64::from_be_bytes) {
        [commits, check] if is_read && check == !commits => Some(commits),
        _ => None,
    }
}
