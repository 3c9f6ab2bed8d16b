//! The file in which `zmesh sub` keeps its cursor.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The longest cursor, with its line end and a byte order mark, in UTF-16.
const MAX_BYTES: usize = 2 * 131;

/// Invariant: the file has a whole cursor, also after a crash.
pub(super) struct CursorFile {
    path: PathBuf,
    /// The cursor that this process has written last.
    written: Option<String>,
}

impl CursorFile {
    /// Also returns the saved cursor, which is empty without a file. Refuses a file with other
    /// content, which would be overwritten.
    pub(super) fn open(path: &Path) -> Result<(Self, String)> {
        let name = path.display();
        let mut content = Vec::new();
        let remedy = "name a new file with --cursor-file";
        ensure!(
            path.is_file() || !path.exists(),
            "{name} is not a regular file: {remedy}"
        );

        let read = |it: File| it.take(MAX_BYTES as u64 + 1).read_to_end(&mut content);
        if let Err(error) = File::open(path).and_then(read)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error).context(format!("cannot read {name}"));
        }

        let text = crate::text::decode("", &content).ok();
        let cursor = text.as_deref().map(str::trim_ascii).filter(|text| {
            content.len() <= MAX_BYTES && text.bytes().all(|it| it.is_ascii_hexdigit())
        });
        let cursor =
            cursor.with_context(|| format!("{name} contains no cursor: delete it, or {remedy}"))?;
        // A symbolic link must stay a link.
        let path = path.canonicalize().unwrap_or_else(|_| path.into());
        let written = None;
        Ok((Self { path, written }, cursor.into()))
    }

    pub(super) fn save(&mut self, cursor: &str) -> Result<()> {
        if self.written.as_deref() != Some(cursor) {
            self.replace(cursor).with_context(|| {
                let name = self.path.display();
                format!("cannot save the cursor in {name}: its folder must be writable")
            })?;
            self.written = Some(cursor.into());
        }
        Ok(())
    }

    fn replace(&self, cursor: &str) -> io::Result<()> {
        let mut unfinished = self.path.clone().into_os_string();
        unfinished.push(".unfinished");
        // A crash may have left the file. If it is a link, its target must not be written.
        let _ = fs::remove_file(&unfinished);
        let mut file = File::create_new(&unfinished)?;
        file.write_all(format!("{cursor}\n").as_bytes())?;
        file.sync_data()?;
        drop(file);
        fs::rename(&unfinished, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_windows_saves_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [&b"\xef\xbb\xbf1f\r\n"[..], b"\xff\xfe1\0f\0\r\0\n\0"] {
            fs::write(file.path(), bytes).unwrap();
            assert_eq!(CursorFile::open(file.path()).unwrap().1, "1f");
        }
    }
}
