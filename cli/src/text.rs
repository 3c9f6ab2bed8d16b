//! Text files as editors and shells save them: UTF-8, or UTF-16 with a byte order mark, which is
//! what `>` writes in Windows PowerShell.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::stderr;

/// The text of a file.
pub(crate) fn read(path: &Path) -> Result<String> {
    let name = path.display();
    let bytes = fs::read(path).with_context(|| format!("cannot read {name}"))?;
    decode(&name.to_string(), &bytes)
}

/// The text in the bytes of a file of this name.
pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        _ => utf8(bytes),
    };
    text.map_err(|line| {
        anyhow::anyhow!("{name}:{line}: this is not UTF-8 text: save the file with encoding UTF-8")
    })
}

/// The text, or the number of the first wrong line.
fn utf8(bytes: &[u8]) -> Result<String, usize> {
    let valid = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) => return Err(line_after(&bytes[..error.valid_up_to()])),
    };
    without_nul(valid.to_string())
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, usize> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(pairs.len());
    for c in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(c.map_err(|_| line_after(text.as_bytes()))?);
    }
    match rest {
        [] => without_nul(text),
        _ => Err(line_after(text.as_bytes())),
    }
}

/// Text in UTF-16 without a mark, or in UTF-32, passes for other text, but with NUL characters.
fn without_nul(text: String) -> Result<String, usize> {
    match text.find('\0') {
        None => Ok(text),
        Some(at) => Err(line_after(&text.as_bytes()[..at])),
    }
}

fn line_after(text: &[u8]) -> usize {
    1 + text.iter().filter(|byte| **byte == b'\n').count()
}

/// Prints a hint if a prefix looks like a pattern.
pub(crate) fn hint_at_wildcard(prefix: &str) {
    if let Some(hint) = zmesh_core::text::wildcard_hint(prefix.as_bytes()) {
        stderr::print(&hint);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"größe\"\r\nzone = \"🦀\"\r\n";

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_read_in_each_encoding_that_windows_writes() {
        let marked = format!("\u{feff}{TEXT}");
        let files = [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
        ];
        for bytes in files {
            let text = decode("zmesh.toml", &bytes).expect("a known encoding");
            assert_eq!(text, TEXT, "{bytes:x?}");
        }
        assert_eq!(decode("empty", b"").expect("no text"), "");
    }

    #[test]
    fn another_encoding_is_refused_with_the_line_and_the_remedy() {
        let windows_1252 = b"port = 7000\r\nname = \"gr\xf6\xdfe\"\r\n".to_vec();
        let utf32 = "\u{feff}a".chars().flat_map(|c| u32::from(c).to_le_bytes());
        let mut cut = utf16_of("\u{feff}a\nb", u16::to_le_bytes);
        cut.pop();
        let lone_surrogate = vec![0xff, 0xfe, b'\n', 0, 0, 0xd8];
        let files = [
            (windows_1252, 2),
            (utf16_of("name", u16::to_le_bytes), 1),
            (utf16_of("name", u16::to_be_bytes), 1),
            (utf32.collect(), 1),
            (cut, 2),
            (lone_surrogate, 2),
        ];
        for (bytes, line) in files {
            let error = decode("zmesh.toml", &bytes).expect_err("an unknown encoding");
            let expected = format!(
                "zmesh.toml:{line}: this is not UTF-8 text: save the file with encoding UTF-8"
            );
            assert_eq!(error.to_string(), expected, "{bytes:x?}");
        }
    }
}
