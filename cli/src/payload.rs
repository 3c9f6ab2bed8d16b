//! The frames of one message, from arguments and a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// No node accepts a larger message.
const MAX_FILE_BYTES: u64 = 1 << 30;

/// A frame for each argument, and then one with the bytes of the file. `-` stands for stdin.
pub(crate) fn frames(arguments: &[String], file: Option<&Path>) -> Result<Vec<Vec<u8>>> {
    let mut frames: Vec<_> = arguments.iter().map(|it| it.as_bytes().to_vec()).collect();
    if let Some(path) = file {
        let bytes = read(path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            bytes.len() as u64 <= MAX_FILE_BYTES,
            "{} is larger than 1 GiB: split it into several messages",
            path.display()
        );
        frames.push(bytes);
    }
    Ok(frames)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
