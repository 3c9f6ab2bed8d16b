//! All output to stderr. A long-running program writes it in a separate thread.
//!
//! A pipe that nobody reads is full after 64 KiB, and then blocks every writer. So lines wait in a
//! queue. When the queue is full, new lines are dropped and counted.

use std::cell::Cell;
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{LazyLock, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::fmt::MakeWriter;

use crate::output;

/// Maximum number of queued lines: enough for hours, in one or two megabytes.
const MAX_QUEUED_LINES: usize = 8192;

/// Time that an ending process waits until its last lines are read.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before another try.
const PAUSE: Duration = Duration::from_millis(5);

static QUEUE: OnceLock<Queue> = OnceLock::new();

static COLOUR: LazyLock<bool> = LazyLock::new(output::stderr_has_colour);

thread_local! {
    /// Whether this is the thread that writes the queued lines.
    static IS_WRITER: Cell<bool> = const { Cell::new(false) };
}

/// The queued lines. The counters count since the start of the process.
struct Queue {
    lines: NonBlocking,
    /// Never dropped, because with a full queue the drop would write to stdout.
    _guard: WorkerGuard,
    /// Lines added to the queue.
    pushed: AtomicUsize,
    written: AtomicUsize,
    /// Lines that could not be written because stderr is closed.
    failed: AtomicUsize,
    /// Dropped lines that the log has reported.
    reported: AtomicUsize,
}

impl Queue {
    fn start() -> Self {
        let builder = NonBlockingBuilder::default().buffered_lines_limit(MAX_QUEUED_LINES);
        let (lines, guard) = builder.thread_name("stderr").finish(Writer::default());
        Self {
            lines,
            _guard: guard,
            pushed: AtomicUsize::new(0),
            written: AtomicUsize::new(0),
            failed: AtomicUsize::new(0),
            reported: AtomicUsize::new(0),
        }
    }

    fn push(&self, line: &[u8]) {
        self.pushed.fetch_add(1, SeqCst);
        // It never fails: if the queue is full, it counts the line as dropped.
        let _ = self.lines.clone().write_all(line);
    }

    fn dropped(&self) -> usize {
        self.lines.error_counter().dropped_lines() + self.failed.load(SeqCst)
    }

    /// Whether every line has been written, or dropped and reported.
    fn is_done(&self) -> bool {
        let pushed = self.pushed.load(SeqCst);
        let dropped = self.dropped();
        self.written.load(SeqCst) + dropped >= pushed && self.reported.load(SeqCst) == dropped
    }

    /// Logs how many lines were dropped since the last report.
    fn report_dropped(&self) {
        let dropped = self.dropped();
        let lines = dropped - self.reported.swap(dropped, SeqCst);
        if lines > 0 {
            tracing::warn!(lines, "log lines were dropped: nobody read stderr in time");
        }
    }
}

/// Starts the thread. From then on, writers in this module do not wait for the reader of stderr.
pub(crate) fn start() {
    QUEUE.get_or_init(Queue::start);
}

/// Writes a message for the user, at any log level. It is dropped if stderr is closed or fails.
pub(crate) fn print(text: &str) {
    #[cfg(windows)]
    crate::windows::log::report(text);
    for line in text.lines() {
        write(line.as_bytes());
    }
}

/// Writes a line, and waits until stderr accepts it, for threads that do nothing else.
pub(crate) fn pass_on(line: &str) {
    // If stderr is closed, the error cannot be reported.
    let _ = write_now(line.as_bytes());
}

/// Waits until every line is written, unless nobody reads them.
pub(crate) fn flush() {
    let deadline = Instant::now() + TIMEOUT;
    while QUEUE.get().is_some_and(|queue| !queue.is_done()) && Instant::now() < deadline {
        thread::sleep(PAUSE);
    }
}

/// Lines dropped since the process started.
pub(crate) fn dropped() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.dropped() as u64)
}

fn write(line: &[u8]) {
    match QUEUE.get() {
        Some(queue) if !IS_WRITER.get() => queue.push(line),
        // An error cannot be reported anywhere else.
        _ => {
            let _ = write_now(line);
        }
    }
}

/// The writer of the log. Each write is one line. It never fails, because tracing would panic.
pub(crate) struct Lines;

impl MakeWriter<'_> for Lines {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self
    }
}

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The writer of the queue's thread.
#[derive(Default)]
struct Writer {
    /// Lines written since the queue was empty.
    lines: usize,
}

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        IS_WRITER.set(true);
        let result = write_now(line);
        if let Some(queue) = QUEUE.get() {
            let count = match result {
                Ok(()) => &queue.written,
                Err(_) => &queue.failed,
            };
            count.fetch_add(1, SeqCst);
            // This also reports drops if the queue is never empty.
            self.lines += 1;
            if self.lines.is_multiple_of(MAX_QUEUED_LINES) {
                queue.report_dropped();
            }
        }
        Ok(line.len())
    }

    /// Called when the queue is empty. Dropped lines were the last ones then, so the report is in
    /// the right order.
    fn flush(&mut self) -> io::Result<()> {
        self.lines = 0;
        if let Some(queue) = QUEUE.get() {
            queue.report_dropped();
        }
        Ok(())
    }
}

/// Writes one line. Control characters are escaped, because names and texts of others may contain
/// them.
fn write_now(line: &[u8]) -> io::Result<()> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = escape_controls(&String::from_utf8_lossy(line), *COLOUR) + "\n";
    #[cfg(windows)]
    if let Some(written) = crate::windows::log::write(line.as_bytes()) {
        return written;
    }

    let mut stderr = io::stderr().lock();
    let mut rest = line.as_bytes();
    while !rest.is_empty() {
        match stderr.write(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => rest = &rest[count..],
            // Another process with the same pipe can make it non-blocking.
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(PAUSE),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }

    Ok(())
}

/// Escapes control characters in a form that is also valid JSON. If stderr is a terminal with
/// colours, the escape character of colours stays.
fn escape_controls(line: &str, has_colour: bool) -> String {
    let mut clean = String::with_capacity(line.len() + 1);
    for c in line.chars() {
        match c {
            '\x1b' if has_colour => clean.push(c),
            '\n' | '\r' | '\t' => clean.extend(c.escape_default()),
            _ if c.is_control() => clean.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => clean.push(c),
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_stays_one_line_and_cannot_move_the_cursor() {
        let line = "größe\x1b[2J\r\n\u{9b}a";
        assert_eq!(escape_controls(line, false), r"größe\u001b[2J\r\n\u009ba");
        assert_eq!(
            escape_controls("\x1b[33mWARN\x1b[0m", true),
            "\x1b[33mWARN\x1b[0m"
        );
    }
}
