//! A file that holds space back, because a database needs free space even to erase.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The reserve takes an eighth of the free space, within these bounds, but never more than half.
const MIN_BYTES: u64 = 1 << 20;
const MAX_BYTES: u64 = 8 << 20;

const BLOCK_BYTES: usize = 64 << 10;

/// Invariant: `wanted_bytes` never shrinks while the node runs.
#[derive(Debug)]
pub(super) struct Reserve {
    path: PathBuf,
    bytes: u64,
    wanted_bytes: u64,
}

impl Reserve {
    pub(super) fn new(folder: &Path) -> Self {
        let path = folder.join("reserve");
        let bytes = size(&path);
        Self {
            path,
            bytes,
            wanted_bytes: bytes.min(MAX_BYTES),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adapts the size of the reserve to the free space.
    pub(super) fn fit_to_free_space(&mut self, free_bytes: u64) {
        self.bytes = size(&self.path);
        let free = free_bytes.saturating_add(self.bytes);
        let share = (free / 8).clamp(MIN_BYTES, MAX_BYTES).min(free / 2);
        self.wanted_bytes = self.wanted_bytes.max(share - share % BLOCK_BYTES as u64);
        // If this fails, the next batch reports the error.
        let _ = self.refill();
    }

    /// Grows the file back to its wanted size, or as far as the free space allows.
    pub(super) fn refill(&mut self) -> io::Result<()> {
        if self.bytes >= self.wanted_bytes {
            return Ok(());
        }
        let mut file = File::options().create(true).append(true).open(&self.path)?;
        // Write random bytes, because some file systems use no space for zeros or repeated blocks.
        let seed = rand::random::<[u8; 32]>();
        let mut noise = blake3::Hasher::new_keyed(&seed).finalize_xof();
        let mut block = vec![0; BLOCK_BYTES];
        while let missing @ 1.. = self.wanted_bytes.saturating_sub(self.bytes) {
            noise.fill(&mut block);
            let written = file.write_all(&block[..BLOCK_BYTES.min(missing as usize)]);
            self.bytes = file.metadata()?.len();
            written?;
        }
        Ok(())
    }

    /// Shrinks the file to `share` of its full size.
    pub(super) fn release_down_to(&mut self, share: f64) -> io::Result<()> {
        let bytes = (self.wanted_bytes as f64 * share) as u64;
        if bytes < self.bytes {
            let file = File::options().write(true).open(&self.path)?;
            file.set_len(bytes)?;
            self.bytes = bytes;
            // A journaling file system reuses the space only after a sync.
            file.sync_all()?;
        }
        Ok(())
    }
}

fn size(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |it| it.len())
}
