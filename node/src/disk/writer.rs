//! The disk thread. It writes one batch at a time, and repeats it until it succeeds.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use tokio::sync::oneshot;
use zmesh_core::core::Batch;

use super::file::FileError;
use super::folder::Folder;
use crate::metrics::{DISK_SYNC, Metrics};
use crate::report::current as report;

/// How often a failed batch is repeated, and how often the log says so.
const RETRY_EVERY: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(60);

/// How often the free space is read.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long a stopping node waits until the database is closed. An open one is recovered later.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

type Job = (Batch, oneshot::Sender<()>);

#[derive(Debug, Default)]
struct Status {
    report: report::Disk,
    /// When the current batch was passed to the thread.
    writing_since: Option<Instant>,
}

/// A handle to the disk thread, which ends with it.
#[derive(Debug)]
pub(crate) struct Writer {
    jobs: Option<mpsc::Sender<Job>>,
    /// Disconnected when the thread has ended.
    ended: mpsc::Receiver<()>,
    status: Arc<Mutex<Status>>,
}

impl Writer {
    pub(crate) fn start(folder: Folder, metrics: Metrics) -> io::Result<Self> {
        let ((jobs, received), (end, ended)) = (mpsc::channel(), mpsc::channel());
        let mut thread = DiskThread {
            folder,
            jobs: received,
            status: Arc::default(),
            metrics,
            looked_at: Instant::now(),
            logged_at: None,
        };
        thread.look();
        let (jobs, status) = (Some(jobs), Arc::clone(&thread.status));
        thread::Builder::new().name("disk".into()).spawn(move || {
            thread.run();
            drop(end);
        })?;
        Ok(Self {
            jobs,
            ended,
            status,
        })
    }

    /// Completes when a batch is synced. Returns `false` if the thread has ended.
    pub(crate) async fn write(&self, batch: Batch) -> bool {
        let (done, synced) = oneshot::channel();
        lock(&self.status).writing_since = Some(Instant::now());
        let jobs = self.jobs.as_ref();
        jobs.is_some_and(|it| it.send((batch, done)).is_ok()) && synced.await.is_ok()
    }

    pub(crate) fn report(&self) -> report::Disk {
        let status = lock(&self.status);
        let waited = status.writing_since.map(|it| it.elapsed());
        report::Disk {
            syncing_for_seconds: waited.unwrap_or_default().as_secs_f64(),
            ..status.report.clone()
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.jobs = None;
        let _ = self.ended.recv_timeout(CLOSE_TIMEOUT);
    }
}

/// The lock is never held while the disk is used.
fn lock(status: &Mutex<Status>) -> MutexGuard<'_, Status> {
    status.lock().unwrap_or_else(PoisonError::into_inner)
}

struct DiskThread {
    folder: Folder,
    jobs: mpsc::Receiver<Job>,
    status: Arc<Mutex<Status>>,
    metrics: Metrics,
    looked_at: Instant,
    logged_at: Option<Instant>,
}

impl DiskThread {
    fn run(mut self) {
        let mut job = None;
        loop {
            let pause = if job.is_some() {
                RETRY_EVERY
            } else {
                LOOK_EVERY
            };
            match self.jobs.recv_timeout(pause) {
                Ok(next) => job = Some(next),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if let Some((_, done)) = job.take_if(|(batch, _)| self.write(batch)) {
                // Nobody waits for it if the node has stopped.
                let _ = done.send(());
            }
            if self.looked_at.elapsed() >= LOOK_EVERY {
                self.look();
            }
        }
    }

    /// Returns whether the batch is synced.
    fn write(&mut self, batch: &mut Batch) -> bool {
        let start = Instant::now();
        let written = match batch.sets_aside {
            true => self.folder.replace_stale(),
            false => Ok(()),
        };
        batch.sets_aside &= written.is_err();
        match written.and_then(|()| self.folder.write(batch)) {
            Ok(bytes) => {
                self.metrics.observe(&DISK_SYNC, start.elapsed());
                let mut status = lock(&self.status);
                (status.writing_since, status.report.file_bytes) = (None, bytes);
                if status.report.error.take().is_some() {
                    tracing::info!("the disk works again");
                }
                true
            }
            Err(error) => {
                self.note_failure(&error);
                false
            }
        }
    }

    fn note_failure(&mut self, error: &FileError) {
        let remedy = match error {
            FileError::Io(error) if error.kind() != io::ErrorKind::NotFound => {
                "free some space, or repair the disk"
            }
            _ => "restart the node",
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

    fn look(&mut self) {
        self.looked_at = Instant::now();
        let free = fs4::available_space(self.folder.path()).ok();
        let files = self.folder.set_aside_files() as u64;
        let report = &mut lock(&self.status).report;
        (report.free_bytes, report.set_aside_files) = (free, files);
    }
}
