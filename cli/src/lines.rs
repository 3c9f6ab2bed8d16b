//! Reads messages from stdin, one a line. A line may contain any bytes.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::{Context, Result, ensure};

/// Maximum length of a line.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// Reads stdin line by line.
pub(crate) struct Lines {
    input: io::BufReader<io::StdinLock<'static>>,
    line: Vec<u8>,
}

impl Lines {
    /// Opens stdin. If it is a terminal, a message on stderr explains the input.
    pub(crate) fn stdin() -> Self {
        if io::stdin().is_terminal() {
            eprintln!("one message a line; Ctrl-D ends");
        }
        Self {
            input: io::BufReader::with_capacity(64 * 1024, io::stdin().lock()),
            line: Vec::new(),
        }
    }

    /// Whether the next line is already in the buffer.
    pub(crate) fn has_buffered_line(&self) -> bool {
        self.input.buffer().contains(&b'\n')
    }

    /// The next line without its line end; `None` at the end of stdin.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>> {
        self.line.clear();
        let mut input = (&mut self.input).take(MAX_LINE_BYTES);
        let read = input.read_until(b'\n', &mut self.line);
        if read.context("cannot read stdin")? == 0 {
            return Ok(None);
        }
        let whole = self.line.ends_with(b"\n") || (self.line.len() as u64) < MAX_LINE_BYTES;
        ensure!(
            whole,
            "a line is longer than 64 MiB: a message must be shorter"
        );
        Ok(Some(without_end(&self.line)))
    }
}

fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_line_ending_is_removed() {
        for (line, payload) in [
            ("a\n", "a"),
            ("a\r\n", "a"),
            ("a", "a"),
            ("\n", ""),
            ("a\n\n", "a\n"),
            (" a \n", " a "),
        ] {
            assert_eq!(without_end(line.as_bytes()), payload.as_bytes());
        }
    }
}
