//! The data folder: its lock, whose it is, and the files that are set aside in it.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use zmesh_core::core::Batch;
use zmesh_core::disk::Rows;

use super::file::{DataFile, FileError, Stamp, sync_parent};

const DATA: &str = "zmesh.redb";

/// It also has the number of commits, which reveals a database that has gone back in time.
const LOCK: &str = "lock";

/// Exists while other disks may have replicas of everything, and lists the members. A damaged
/// database can tell neither.
const REPLICATED: &str = "replicated";

/// The beginnings of the names of files that are set aside.
const DAMAGED: &str = "damaged-";
const STALE: &str = "stale-";

/// The error of a read that the device could not complete: `ERROR_CRC` or `EIO`.
const BAD_SECTOR: i32 = if cfg!(windows) { 23 } else { 5 };

/// Why a node cannot use its data folder. The text names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FolderError(String);

/// A locked data folder.
#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    /// It is opened again after an error.
    file: Option<DataFile>,
    lock: File,
    stamp: Stamp,
    is_replicated: bool,
    /// The names in [`REPLICATED`].
    members: Vec<String>,
}

impl Folder {
    /// Locks or creates the folder of a node, and reads its rows.
    pub(crate) fn open(
        path: &Path,
        cluster: &str,
        name: &str,
    ) -> Result<(Self, Rows), FolderError> {
        let members = fs::read_to_string(path.join(REPLICATED)).unwrap_or_default();
        let mut folder = Self {
            path: path.into(),
            file: None,
            lock: lock(path)?,
            stamp: Stamp {
                cluster: cluster.into(),
                name: name.into(),
                commits: 0,
            },
            is_replicated: path.join(REPLICATED).exists(),
            members: members.lines().map(String::from).collect(),
        };
        let data = path.join(DATA);
        let rows = match read(&data) {
            Ok((file, stamp, rows)) => {
                folder.adopt(stamp)?;
                folder.file = Some(file);
                return Ok((folder, rows));
            }
            Err(FileError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                if witnessed(&folder.lock) > 0 {
                    tracing::error!(
                        file = %data.display(),
                        "the data file is gone, so this node starts empty. Unless other nodes have \
                         replicas, add your last backup with `zmesh restore`"
                    );
                }
                folder.create()
            }
            Err(FileError::Damaged(why)) if folder.is_replicated => folder.replace_damaged(&why),
            Err(error @ FileError::Damaged(_)) => {
                return Err(FolderError(format!(
                    "cannot read {}: {error}, and no other node has replicas. Move the file away, \
                     start the node, and add your last backup with `zmesh restore`",
                    data.display()
                )));
            }
            Err(error) => Err(error),
        };
        rows.map_err(|error| unusable(&data, &error))?;
        let rows = Rows::of_members(folder.members.clone());
        Ok((folder, rows))
    }

    /// Checks that a database is this node's, and that it has all commits.
    fn adopt(&mut self, found: Option<Stamp>) -> Result<(), FolderError> {
        let (folder, own) = (self.path.display(), &self.stamp);
        let Some(found) = found else {
            return Err(FolderError(format!(
                "{DATA} in {folder} is a backup: move it away, start the node, and add it with \
                 `zmesh restore`"
            )));
        };
        if (&found.cluster, &found.name) != (&own.cluster, &own.name) {
            return Err(FolderError(format!(
                "the folder {folder} belongs to the node {0} of the cluster {1}: start it with \
                 --name {0} --cluster {1}, or give this node another --data-dir",
                found.name, found.cluster
            )));
        }
        let missing = witnessed(&self.lock).saturating_sub(found.commits);
        if missing > 0 && !self.is_replicated {
            return Err(FolderError(format!(
                "{DATA} in {folder} lacks its last {missing} commits: it is damaged, or an older \
                 copy, and no other node has replicas. To start without these commits, remove {}",
                self.path.join(LOCK).display()
            )));
        }
        if missing > 0 {
            tracing::error!(
                %folder,
                missing,
                "the data file lacks its last commits: replicas take their place. Check the disk"
            );
        }
        self.stamp = found;
        Ok(())
    }

    /// Begins an empty database. It gets its name when it is complete, so an empty file is damage.
    fn create(&mut self) -> Result<(), FileError> {
        let (new, data) = (self.path.join("zmesh.new"), self.path.join(DATA));
        let file = DataFile::create(&new)?;
        file.commit(&Rows::default(), Some(&self.stamp))?;
        self.witness()?;
        self.lock.sync_all()?;
        file.finish(&new, &data)?;
        self.file = Some(DataFile::open(&data)?);
        Ok(())
    }

    fn replace_damaged(&mut self, why: &str) -> Result<(), FileError> {
        let file = self.set_aside(DAMAGED)?;
        tracing::error!(
            file = %file.display(),
            why,
            "the data file is damaged, and was set aside: replicas take its place. Check the disk, \
             and remove the file when the other nodes are back"
        );
        self.create()
    }

    /// Replaces a database that has missed the ends of tasks which the mesh no longer remembers.
    pub(super) fn replace_stale(&mut self) -> Result<(), FileError> {
        // An earlier attempt may have moved it.
        if self.path.join(DATA).exists() {
            let file = self.set_aside(STALE)?;
            tracing::warn!(
                "this node was away for so long that its data could bring back finished tasks and \
                 deleted values, so it was set aside. Remove it, or import it with: \
                 zmesh restore {}",
                file.display()
            );
        }
        self.create()
    }

    fn set_aside(&mut self, kind: &str) -> io::Result<PathBuf> {
        self.file = None;
        let mut names = (1..).map(|number: u64| self.path.join(format!("{kind}{number}.redb")));
        let free = names
            .find(|it| !it.exists())
            .expect("there is no last name");
        fs::rename(self.path.join(DATA), &free)?;
        Ok(free)
    }

    /// Writes and syncs a batch, and returns the size of the file. After an error, repeat it.
    pub(super) fn write(&mut self, batch: &Batch) -> Result<u64, FileError> {
        let data = self.path.join(DATA);
        let file = match self.file.take() {
            Some(file) => file,
            None => DataFile::open(&data)?,
        };
        if file
            .stamp()?
            .is_none_or(|it| it.commits < self.stamp.commits)
        {
            return Err(FileError::Damaged("it lacks its last commits".into()));
        }
        let stamp = Stamp {
            commits: self.stamp.commits + 1,
            ..self.stamp.clone()
        };
        file.commit(&batch.rows, Some(&stamp))?;
        // This also notices a file that was removed, to which writes still succeed.
        let bytes = fs::metadata(&data)?.len();
        (self.file, self.stamp) = (Some(file), stamp);
        self.witness()?;
        let is_replicated = batch.is_replicated.unwrap_or(self.is_replicated);
        self.mark_replicated(is_replicated, batch.rows.members())?;
        Ok(bytes)
    }

    /// Notes the number of commits. It needs no sync, because a lower one does no harm.
    fn witness(&mut self) -> io::Result<()> {
        let commits = self.stamp.commits;
        self.lock.rewind()?;
        self.lock
            .write_all([commits, !commits].map(u64::to_be_bytes).as_flattened())
    }

    fn mark_replicated(&mut self, is_replicated: bool, members: Vec<String>) -> io::Result<()> {
        let path = self.path.join(REPLICATED);
        if is_replicated != self.is_replicated || is_replicated && members != self.members {
            if is_replicated {
                let mut file = File::create(&path)?;
                file.write_all(members.join("\n").as_bytes())?;
                file.sync_all()?;
            } else if path.exists() {
                fs::remove_file(&path)?;
            }
            sync_parent(&path)?;
            (self.is_replicated, self.members) = (is_replicated, members);
        }
        Ok(())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The number of files that are set aside.
    pub(super) fn set_aside_files(&self) -> usize {
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let names = files.filter_map(|it| it.file_name().into_string().ok());
        names
            .filter(|it| it.starts_with(DAMAGED) || it.starts_with(STALE))
            .count()
    }
}

fn read(path: &Path) -> Result<(DataFile, Option<Stamp>, Rows), FileError> {
    let read = || {
        let file = DataFile::open(path)?;
        // The version is in the first row. Other tables may differ in later formats.
        let rows = file.rows()?;
        let stamp = file.stamp()?;
        Ok((file, stamp, rows))
    };
    read().map_err(|error| match error {
        FileError::Io(error) if error.raw_os_error() == Some(BAD_SECTOR) => {
            FileError::Damaged(error.to_string())
        }
        error => error,
    })
}

fn lock(folder: &Path) -> Result<File, FolderError> {
    let open = || {
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        if !folder.is_dir() {
            builder.recursive(true).create(folder)?;
            sync_parent(folder)?;
        }
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        options.open(folder.join(LOCK))
    };
    let file = open().map_err(|error| unusable(folder, &error.into()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(unusable(folder, &FileError::InUse)),
        Err(TryLockError::Error(error)) => Err(unusable(folder, &error.into())),
    }
}

/// The number of commits in the lock file, or 0 if it has none or is damaged itself.
fn witnessed(mut lock: &File) -> u64 {
    let mut bytes = [[0; 8]; 2];
    let is_read = lock.read_exact(bytes.as_flattened_mut()).is_ok();
    match bytes.map(u64::from_be_bytes) {
        [commits, check] if is_read && check == !commits => commits,
        _ => 0,
    }
}

fn unusable(path: &Path, error: &FileError) -> FolderError {
    let remedy = match error {
        FileError::InUse => "; give each node its own --data-dir",
        FileError::Io(_) => {
            "; --data-dir must be a folder with free space that this user may write"
        }
        _ => "",
    };
    FolderError(format!("cannot use {}: {error}{remedy}", path.display()))
}
