//! The disk thread. It writes one batch at a time, and repeats it until it succeeds.
//!
//! While a batch does not fit on the disk, its erasures are written with the space of the reserve,
//! and later changes are merged into the batch. So finished tasks stay finished, and make room for
//! the batch.

use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use tokio::sync::{oneshot, watch};
use zmesh_core::core::Batch;
use zmesh_core::disk::Rows;

use super::file::FileError;
use super::folder::Folder;
use super::members::MembersFile;
use super::upkeep::Upkeep;
use crate::gossip::view::View;
use crate::metrics::{DISK_SYNC, Metrics};
use crate::report;

/// How often a failed batch is repeated, and how often the failure is logged.
const RETRY_EVERY: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(60);

/// How often a batch that does not fit fetches the later changes, to write their erasures.
const ERASE_EVERY: Duration = Duration::from_millis(200);

/// How often the free space is read.
const INSPECT_EVERY: Duration = Duration::from_secs(1);

/// How many of the latest syncs decide whether a disk is slow, and how long a sync counts.
const COMPARED_SYNCS: usize = 5;
const COMPARED_FOR: Duration = Duration::from_secs(60);

/// The sync time of a larger batch is scaled down to this many bytes, so that a busy disk does not
/// count as slow.
const COMPARED_BYTES: f64 = (1 << 20) as f64;

/// How long a stopping node waits for the database to close. A database that stays open is
/// recovered at the next start. If a batch is still unwritten after the shorter timeout, the node
/// stops waiting, because the disk has probably failed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
const FAILED_CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A batch for the disk thread, and the channel for the result of writing it.
struct Job {
    batch: Batch,
    done: oneshot::Sender<Written>,
}

enum Command {
    Write(Box<Job>),
    Verify(oneshot::Sender<()>),
}

/// The result of writing a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    /// Whether the disk is too full for the batch. The thread then keeps the batch, and expects the
    /// later changes.
    pub(crate) is_full: bool,
    /// The total space that the node can use.
    pub(crate) room_bytes: u64,
    /// The free part of `room_bytes`, if the system reports it.
    pub(crate) free_bytes: Option<u64>,
}

#[derive(Debug, Default)]
struct Status {
    report: report::Disk,
    /// When the current batch was passed to the thread.
    writing_since: Option<Instant>,
    /// The last syncs, the latest first.
    syncs: VecDeque<SyncTime>,
}

#[derive(Debug)]
struct SyncTime {
    ended_at: Instant,
    duration: Duration,
}

impl Status {
    /// The median time of the recent syncs. If there are too few, the missing ones count as fast.
    fn usual_sync(&self) -> Option<Duration> {
        let mut times: Vec<_> = self
            .syncs
            .iter()
            .filter(|sync| sync.ended_at.elapsed() < COMPARED_FOR)
            .map(|sync| sync.duration)
            .collect();
        times.sort_unstable();
        times.into_iter().nth_back(COMPARED_SYNCS / 2)
    }
}

/// A handle to the disk thread. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct Writer {
    jobs: Option<mpsc::Sender<Command>>,
    /// Disconnected when the thread has ended.
    ended: mpsc::Receiver<()>,
    is_lost: watch::Receiver<bool>,
    parts: watch::Receiver<Option<Instant>>,
    status: Arc<Mutex<Status>>,
}

impl Writer {
    /// Inspects the folder, and starts the disk thread, which owns the folder from then on.
    pub(crate) fn start(
        folder: Folder,
        views: watch::Receiver<Arc<View>>,
        metrics: Metrics,
    ) -> io::Result<Self> {
        let (jobs, received) = mpsc::channel();
        let (end, ended) = mpsc::channel();
        let mut thread = DiskThread {
            members: MembersFile::new(folder.path(), views),
            folder,
            jobs: received,
            is_lost: watch::Sender::new(false),
            status: Arc::default(),
            metrics,
            inspected_at: Instant::now(),
            logged_at: None,
            upkeep: Upkeep::new(),
            erasures: VecDeque::new(),
            refused_at: None,
            has_erased: false,
            room_bytes: 0,
        };
        thread.inspect_folder();

        let is_lost = thread.is_lost.subscribe();
        let parts = thread.folder.progress().parts();
        let jobs = Some(jobs);
        let status = Arc::clone(&thread.status);
        thread::Builder::new().name("disk".into()).spawn(move || {
            thread.run();
            drop(end);
        })?;
        Ok(Self {
            jobs,
            ended,
            is_lost,
            parts,
            status,
        })
    }

    /// Completes when a batch is synced or does not fit. Returns `None` if the thread has ended.
    pub(crate) async fn write(&self, batch: Batch) -> Option<Written> {
        let (done, written) = oneshot::channel();
        lock(&self.status)
            .writing_since
            .get_or_insert_with(Instant::now);
        let command = Command::Write(Box::new(Job { batch, done }));
        self.jobs.as_ref()?.send(command).ok()?;
        written.await.ok()
    }

    /// Watches whether the disk has lost synced data.
    pub(crate) fn loss(&self) -> watch::Receiver<bool> {
        self.is_lost.clone()
    }

    /// Changes whenever the disk has done a part of some long work.
    pub(crate) fn progress(&self) -> watch::Receiver<Option<Instant>> {
        self.parts.clone()
    }

    /// Asks the thread to verify its files. The answer comes when [`Writer::loss`] is up to date.
    pub(crate) fn verify(&self) -> Option<oneshot::Receiver<()>> {
        let (done, verified) = oneshot::channel();
        self.jobs.as_ref()?.send(Command::Verify(done)).ok()?;
        Some(verified)
    }

    /// The disk's status, including how long the current write has made no progress.
    pub(crate) fn report(&self) -> report::Disk {
        let status = lock(&self.status);
        // The wait starts again with each part that the disk completes.
        let waited = match (status.writing_since, *self.parts.borrow()) {
            (Some(since), Some(part_at)) => since.max(part_at).elapsed(),
            (Some(since), None) => since.elapsed(),
            (None, _) => Duration::ZERO,
        };
        report::Disk {
            syncing_for_seconds: waited.as_secs_f64(),
            usual_sync_seconds: status.usual_sync().map(|it| it.as_secs_f64()),
            ..status.report.clone()
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.jobs = None;
        let ends_within = |time| self.ended.recv_timeout(time) != Err(RecvTimeoutError::Timeout);
        if !wait_for_close(ends_within, || lock(&self.status).writing_since.is_some()) {
            tracing::warn!(
                "the disk is too slow to close the data file: the next start recovers it, and \
                 needs this version or a later one"
            );
        }
    }
}

/// Waits for the disk thread to end. Returns whether it has ended in time.
fn wait_for_close(ends_within: impl Fn(Duration) -> bool, is_writing: impl Fn() -> bool) -> bool {
    if ends_within(FAILED_CLOSE_TIMEOUT) {
        return true;
    }
    !is_writing() && ends_within(CLOSE_TIMEOUT - FAILED_CLOSE_TIMEOUT)
}

/// The lock is never held while the disk is used.
fn lock(status: &Mutex<Status>) -> MutexGuard<'_, Status> {
    status.lock().unwrap_or_else(PoisonError::into_inner)
}

struct DiskThread {
    folder: Folder,
    members: MembersFile,
    jobs: mpsc::Receiver<Command>,
    is_lost: watch::Sender<bool>,
    status: Arc<Mutex<Status>>,
    metrics: Metrics,
    inspected_at: Instant,
    logged_at: Option<Instant>,
    upkeep: Upkeep,
    /// The erasures of the current batch, which must be written before the rest of the batch.
    erasures: VecDeque<Rows>,
    /// When the current batch last found the disk full, and whether rows were erased since then.
    refused_at: Option<Instant>,
    has_erased: bool,
    room_bytes: u64,
}

impl DiskThread {
    fn run(mut self) {
        loop {
            self.members.update();
            let pause = if self.upkeep.step(&mut self.folder) {
                Duration::ZERO
            } else {
                INSPECT_EVERY
            };
            match self.next_job(pause).map(|job| self.write_until_synced(job)) {
                Ok(None) | Err(RecvTimeoutError::Disconnected) => break,
                _ => self.inspect_if_due(),
            }
        }

        self.members.update();
        self.verify_folder();
        if let Err(error) = self.folder.close_wal() {
            tracing::warn!(%error, "cannot fold the write-ahead log: the next start does that");
        }
    }

    fn next_job(&mut self, timeout: Duration) -> Result<Job, RecvTimeoutError> {
        loop {
            match self.jobs.recv_timeout(timeout)? {
                Command::Write(job) => return Ok(*job),
                Command::Verify(done) => {
                    self.verify_folder();
                    let _ = done.send(());
                }
            }
        }
    }

    /// Checks for removed or overwritten files, which even an idle node must notice.
    fn verify_folder(&mut self) {
        if let Err(error) = self.folder.verify() {
            self.note_failure(&error);
        }
        let is_lost = self.folder.is_lost();
        self.is_lost
            .send_if_modified(|it| std::mem::replace(it, is_lost) != is_lost);
    }

    /// Repeats a batch until it is synced. Returns `None` if the node has stopped.
    fn write_until_synced(&mut self, job: Job) -> Option<()> {
        let Job {
            mut batch,
            mut done,
        } = job;
        loop {
            let start = Instant::now();
            self.folder.progress().take_written();
            match self.write(&mut batch) {
                Ok(true) => {
                    self.note_success(start);
                    return done.send(self.write_result(false)).ok();
                }
                Ok(false) => {
                    self.sleep(ERASE_EVERY)?;
                    done.send(self.write_result(true)).ok()?;
                    let later = self.next_job(Duration::MAX).ok()?;
                    batch.absorb(later.batch);
                    done = later.done;
                }
                Err(error) => {
                    self.note_failure(&error);
                    self.sleep(RETRY_EVERY)?;
                }
            }

            self.inspect_if_due();
        }
    }

    fn sleep(&mut self, time: Duration) -> Option<()> {
        let ended = self.next_job(time);
        matches!(ended, Err(RecvTimeoutError::Timeout)).then_some(())
    }

    fn write_result(&self, is_full: bool) -> Written {
        Written {
            is_full,
            room_bytes: self.room_bytes,
            // Read the free space again, because a hand-off can fill a disk between two regular
            // checks.
            free_bytes: self.folder.free_bytes(),
        }
    }

    /// Returns whether the whole batch is synced, and not only its erasures.
    fn write(&mut self, batch: &mut Batch) -> Result<bool, FileError> {
        if let Some(stale) = &batch.stale {
            self.folder.set_aside(stale)?;
            batch.erase_stale();
        }

        if self.refused_at.is_none() && self.try_whole(batch)? {
            return Ok(true);
        }
        self.erasures.extend(batch.take_erasures());
        self.folder.with_reserve(|folder| {
            while let Some(rows) = self.erasures.front() {
                folder.commit(rows)?;
                self.erasures.pop_front();
                self.has_erased = true;
            }
            Ok(())
        })?;
        if !batch.needs_room() {
            self.folder.with_reserve(|it| it.commit(&batch.rows))?;
            return self.folder.note_replicas(batch).map(|()| true);
        }
        if self.refused_at.is_some_and(|at| at.elapsed() < RETRY_EVERY) {
            return Ok(false);
        }

        if std::mem::take(&mut self.has_erased) {
            // Ignore errors: the batch may fit anyway, and otherwise its write reports the error.
            let _ = self.folder.reclaim_space();
        }
        self.try_whole(batch)
    }

    /// Tries to write the whole batch. Returns `false` if the disk is too full for it.
    fn try_whole(&mut self, batch: &Batch) -> Result<bool, FileError> {
        match self.folder.write(batch) {
            Err(error) if error.is_full() => {
                if batch.needs_room() {
                    self.note_failure(&error);
                }
                // The first refusal counts as an erasure, because earlier batches have erased rows,
                // too.
                if self.refused_at.is_none() {
                    self.has_erased = true;
                }
                self.refused_at = Some(Instant::now());
                self.inspect_folder();
                Ok(false)
            }
            written => written.map(|()| true),
        }
    }

    fn note_success(&mut self, start: Instant) {
        self.refused_at = None;
        self.upkeep.note_batch();
        self.metrics.observe(&DISK_SYNC, start.elapsed());
        self.folder.progress().set_failed(false);
        let size = self.folder.progress().take_written() as f64 / COMPARED_BYTES;
        let time = start.elapsed().div_f64(size.max(1.0));
        let mut status = lock(&self.status);
        status.syncs.push_front(SyncTime {
            ended_at: Instant::now(),
            duration: time,
        });
        status.syncs.truncate(COMPARED_SYNCS);
        status.writing_since = None;
        status.report.file_bytes = self.folder.file_bytes();
        if status.report.error.take().is_some() {
            tracing::info!("the disk works again");
        }
    }

    fn note_failure(&mut self, error: &FileError) {
        self.folder.progress().set_failed(true);
        let remedy = match error {
            _ if error.is_full() => "free some space, or finish or purge tasks",
            FileError::Io(error) if error.kind() != io::ErrorKind::NotFound => {
                "free some space, or repair the disk"
            }
            _ => "save the data with `zmesh backup`, restart the node, and run `zmesh restore`",
        };

        let mut status = lock(&self.status);
        status.report.failures_total += 1;
        status.report.error = Some(format!("{error}; {remedy}"));
        if self.logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            self.logged_at = Some(Instant::now());
            let folder = self.folder.path().display();
            tracing::error!(%folder, %error, "cannot write to the disk, so acks wait: {remedy}");
        }
    }

    fn inspect_if_due(&mut self) {
        if self.inspected_at.elapsed() >= INSPECT_EVERY {
            self.inspect_folder();
        }
    }

    fn inspect_folder(&mut self) {
        self.inspected_at = Instant::now();
        self.verify_folder();
        self.folder.write_auxiliary_files();
        self.room_bytes = self.folder.room_bytes();
        let free = self.folder.free_bytes();
        let files = self.folder.set_aside_files() as u64;
        let report = &mut lock(&self.status).report;
        report.free_bytes = free;
        report.set_aside_files = files;
        report.file_bytes = self.folder.file_bytes();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_last_fold_gets_its_time_unless_a_batch_is_stuck() {
        let is_closed = |written_after: u64, ended_after: u64| {
            let waited = Cell::new(Duration::ZERO);
            let ends_within = |time| {
                waited.set(waited.get() + time);
                waited.get().as_secs() >= ended_after
            };
            wait_for_close(ends_within, || waited.get().as_secs() < written_after)
        };
        assert!(is_closed(0, 10) && is_closed(1, 10));
        assert!(!is_closed(0, 11) && !is_closed(2, 3));
    }
}
