//! Reads messages from stdin, one a line. A line may contain any bytes, unless a byte order mark
//! says that the input is text.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::{Context, Result, ensure};

use crate::stderr;

/// Maximum length of a line.
const MAX_LINE_BYTES: usize = 64 << 20;

/// The byte order mark in UTF-8.
const BOM: &[u8] = "\u{feff}".as_bytes();

const REMEDY: &str = "save a list as UTF-8 with LF or CRLF, and send binary data with --file";

/// What the first bytes say about the input.
#[derive(Clone, Copy)]
enum Encoding {
    Bytes,
    Utf8,
    /// With the function that reads a code unit.
    Utf16(fn([u8; 2]) -> u16),
}

/// Reads stdin line by line. Invariant: between calls, the input is at the start of a line.
pub(crate) struct Lines<R = io::StdinLock<'static>> {
    input: io::BufReader<R>,
    line: Vec<u8>,
    number: u64,
    encoding: Encoding,
    has_warned: bool,
}

impl Lines {
    /// Opens stdin. If it is a terminal, a message on stderr explains the input.
    pub(crate) fn stdin() -> Self {
        if io::stdin().is_terminal() {
            stderr::print("one message a line; Ctrl-D ends");
        }
        Self::new(io::stdin().lock())
    }
}

impl<R: Read> Lines<R> {
    fn new(input: R) -> Self {
        Self {
            input: io::BufReader::with_capacity(64 * 1024, input),
            line: Vec::new(),
            number: 0,
            encoding: Encoding::Bytes,
            has_warned: false,
        }
    }

    /// Whether the next line is already in the buffer.
    pub(crate) fn has_buffered_line(&self) -> bool {
        let buffer = self.input.buffer();
        match self.encoding {
            Encoding::Utf16(unit) => buffer.as_chunks().0.iter().any(|it| is_newline(unit(*it))),
            _ => buffer.contains(&b'\n'),
        }
    }

    /// The next line without its line end; `None` at the end of stdin.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>> {
        self.line.clear();
        self.number += 1;
        self.read(MAX_LINE_BYTES)?;

        if self.number == 1 {
            self.encoding = match self.line[..] {
                [0xff, 0xfe, ..] => Encoding::Utf16(u16::from_le_bytes),
                [0xfe, 0xff, ..] => Encoding::Utf16(u16::from_be_bytes),
                [0xef, 0xbb, 0xbf, ..] => Encoding::Utf8,
                _ => Encoding::Bytes,
            };
        }

        if let Encoding::Utf16(unit) = self.encoding {
            self.decode_utf16(unit)?;
        }
        let line = match self.encoding {
            Encoding::Bytes => &self.line,
            // Each of several joined files has a mark.
            _ => self.line.strip_prefix(BOM).unwrap_or(&self.line),
        };
        if line.is_empty() {
            return Ok(None);
        }

        let line = trim_line_end(line);
        if !self.has_warned
            && let Some(anomaly) = anomaly(line)
        {
            self.has_warned = true;
            stderr::print(&format!(
                "warning: line {} {anomaly}, and is sent as it is: {REMEDY}",
                self.number
            ));
        }

        Ok(Some(line))
    }

    /// Adds up to `limit` bytes to the line, up to a byte `\n`. Returns false at the end of stdin.
    fn read(&mut self, limit: usize) -> Result<bool> {
        let room = MAX_LINE_BYTES + 1 - self.line.len();
        let mut input = (&mut self.input).take(room.min(limit) as u64);
        let read = input.read_until(b'\n', &mut self.line);
        ensure!(
            self.line.len() < MAX_LINE_BYTES + usize::from(self.line.ends_with(b"\n")),
            "a line is longer than 64 MiB: a message must be shorter"
        );
        Ok(read.context("cannot read stdin")? > 0)
    }

    /// Completes a line, in which a byte `\n` is only half of a code unit, and makes it UTF-8.
    fn decode_utf16(&mut self, unit: fn([u8; 2]) -> u16) -> Result<()> {
        loop {
            let limit = match self.line.as_chunks() {
                ([.., last], []) if is_newline(unit(*last)) => break,
                (_, []) => MAX_LINE_BYTES,
                _ => 1,
            };
            if !self.read(limit)? {
                break;
            }
        }

        let (pairs, rest) = self.line.as_chunks();
        let text: Result<String, _> =
            char::decode_utf16(pairs.iter().map(|it| unit(*it))).collect();
        // UTF-32 passes for UTF-16 with NUL characters.
        let text = text.ok().filter(|it| rest.is_empty() && !it.contains('\0'));
        let wrong = || {
            format!(
                "stdin begins like UTF-16, but line {} is not: {REMEDY}",
                self.number
            )
        };
        self.line = text.with_context(wrong)?.into_bytes();
        Ok(())
    }
}

fn is_newline(unit: u16) -> bool {
    unit == u16::from(b'\n')
}

fn trim_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Why a line may not be what its author sees in an editor.
fn anomaly(line: &[u8]) -> Option<&'static str> {
    if line.contains(&0) || str::from_utf8(line).is_err() {
        Some("is not UTF-8 text")
    } else if line.contains(&b'\r') {
        Some("contains a carriage return")
    } else {
        line.starts_with(BOM)
            .then_some("begins with a byte order mark")
    }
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
            assert_eq!(trim_line_end(line.as_bytes()), payload.as_bytes());
        }
    }

    #[test]
    fn marked_text_gives_the_same_lines_wherever_a_read_ends() {
        // These characters have a byte `\n` in UTF-16.
        let text = "\u{feff}cat\r\n上\u{a05}\u{100}\u{a0a}\n\n\u{feff}🦀";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let all: [Vec<u8>; 3] = [
            text.into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for bytes in all {
            for cut in 0..bytes.len() {
                let mut lines = Lines::new(bytes[..cut].chain(&bytes[cut..]));
                for line in ["cat", "上\u{a05}\u{100}\u{a0a}", "", "🦀"] {
                    assert_eq!(lines.next().unwrap(), Some(line.as_bytes()));
                }
                assert!(lines.next().unwrap().is_none() && !lines.has_warned);
            }
        }
    }

    #[test]
    fn half_a_line_end_is_no_buffered_line() {
        let mut lines = Lines::new(&b"\xff\xfea\0\n\0b\0\n"[..]);
        assert!(lines.next().is_ok() && !lines.has_buffered_line());
        assert!(lines.next().unwrap_err().to_string().contains("line 2"));
    }

    #[test]
    fn other_bytes_are_sent_unchanged_with_a_warning() {
        for bytes in [&b"gr\xf6\xdfe"[..], b"a\0b\0", b"a\rb"] {
            let mut lines = Lines::new(bytes);
            assert_eq!(lines.next().unwrap(), Some(bytes));
            assert!(lines.has_warned);
        }
    }
}
