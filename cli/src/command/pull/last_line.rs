//! Passes a command's stderr on, and remembers its last line as the reason of a failure.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How much of the end of the output is kept. A node cuts longer reasons anyway.
const KEPT_BYTES: usize = 800;

/// How long the rest of the output may take after the command has ended. A program that the command
/// has started in the background can keep the pipe open for ever.
const FINISH_TIMEOUT: Duration = Duration::from_millis(500);

/// The end of a command's stderr.
pub(super) struct LastLine {
    tail: Arc<Mutex<Vec<u8>>>,
    /// Disconnects when the pipe has closed.
    end: Receiver<()>,
}

impl LastLine {
    /// Also returns the pipe for the command.
    pub(super) fn start() -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let tail = Arc::default();
        let (open, end) = mpsc::channel();
        let shared = Arc::clone(&tail);
        std::thread::Builder::new().spawn(move || {
            forward(reader, &shared);
            drop(open);
        })?;
        Ok((Self { tail, end }, writer))
    }

    /// Waits for the rest of the output, and returns its last line that is not blank.
    pub(super) fn finish(self) -> Option<String> {
        let _ = self.end.recv_timeout(FINISH_TIMEOUT);
        last_line(&self.tail.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn forward(mut reader: PipeReader, tail: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 8192];
    loop {
        let bytes = match reader.read(&mut buffer) {
            Ok(length @ 1..) => &buffer[..length],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            _ => return,
        };
        let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
        tail.extend_from_slice(bytes);
        let excess = tail.len().saturating_sub(KEPT_BYTES);
        tail.drain(..excess);
        drop(tail);

        // If stderr is closed, the error cannot be reported.
        let _ = io::stderr().write_all(bytes);
    }
}

fn last_line(tail: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(tail);
    let mut lines = text.rsplit(['\n', '\r']).map(str::trim);
    lines.find(|it| !it.is_empty()).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_lines_are_skipped() {
        let line = last_line(b"Traceback\r\nKeyError: 'id'\r\n\n");
        assert_eq!(line.as_deref(), Some("KeyError: 'id'"));
        assert_eq!(last_line(b" \n"), None);
    }
}
