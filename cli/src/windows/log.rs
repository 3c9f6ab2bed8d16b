//! The log of a service, which has no stderr: files, and the event log for warnings.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

use ::log::{Level, Log, Record};
use eventlog::EventLog;
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_appender::rolling::{RollingFileAppender, Rotation};
use tracing_subscriber::Layer;
use tracing_subscriber::registry::LookupSpan;

/// Maximum number of log files, each with the lines of one day.
const DAYS: usize = 14;

static FILE: OnceLock<Mutex<RollingFileAppender>> = OnceLock::new();

/// The queue of the event log, so that the node never waits for it.
static EVENTS: OnceLock<NonBlocking> = OnceLock::new();

/// The folder for the log files of a service.
pub(super) fn folder(service: &str) -> PathBuf {
    let data = std::env::var_os("ProgramData");
    let data = data.unwrap_or_else(|| OsString::from(r"C:\ProgramData"));
    PathBuf::from(data).join("zmesh").join(service)
}

/// Makes this process log as a service, which still runs if that fails. Dropping the guard writes
/// the last events.
pub(super) fn start(service: &str) -> Option<WorkerGuard> {
    let events = EventLog::new(service, Level::Warn).ok().map(|log| {
        let (events, guard) = NonBlockingBuilder::default().finish(Events(log));
        let _ = EVENTS.set(events);
        guard
    });
    let folder = folder(service);
    let file = RollingFileAppender::builder()
        .rotation(Rotation::DAILY)
        .filename_prefix("zmesh")
        .filename_suffix("log")
        .max_log_files(DAYS)
        .build(&folder);
    match file {
        Ok(file) => {
            let _ = FILE.set(Mutex::new(file));
        }
        Err(error) => report(&format!(
            "there is no log file, because {} cannot be written: {error}",
            folder.display()
        )),
    }
    events
}

/// Writes a line to the log file; `None` if this process is no service.
pub(crate) fn write(line: &[u8]) -> Option<io::Result<()>> {
    let file = FILE.get()?;
    let mut file = file.lock().unwrap_or_else(PoisonError::into_inner);
    Some(file.write_all(line))
}

/// Writes a message for the user to the event log, if this process is a service.
pub(crate) fn report(text: &str) {
    if let Some(events) = EVENTS.get() {
        // It never fails: if the queue is full, it drops the message.
        let _ = events.clone().write_all(text.as_bytes());
    }
}

/// The layer that writes warnings to the event log, if this process is a service.
pub(crate) fn warnings<S>() -> Option<impl Layer<S>>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let events = EVENTS.get()?.clone();
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(events)
        .with_ansi(false)
        .with_target(false)
        .without_time();
    Some(lines.with_filter(LevelFilter::WARN))
}

/// Writes each message as one event. Log lines begin with their level.
struct Events(EventLog);

impl Write for Events {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let text = text.trim();
        let is_error = ["ERROR ", "error: "].iter().any(|it| text.starts_with(it));
        let level = if is_error { Level::Error } else { Level::Warn };
        let mut record = Record::builder();
        self.0
            .log(&record.level(level).args(format_args!("{text}")).build());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
