//! Estimates the memory needed to load and merge a disk's rows, so that a node can refuse them
//! instead of crashing.

use std::fs;
use std::path::Path;

use super::file::FileError;

/// The file of a data folder with the [`Limits`] of the node's last run.
const LIMITS: &str = "limits";

/// The memory that a node needs without any data. Under a low limit, half of the limit is enough.
const BASE_BYTES: u64 = 64 << 20;

/// The first key byte of a partition's row and of an entry's row, and the length of an entry's
/// rank.
const PARTITION: u8 = 5;
const ENTRY: u8 = 6;
const RANK_BYTES: usize = 24;

/// The measured memory overhead of a row, a topic and a partition, on top of the stored bytes.
const ROW_BYTES: u64 = 384;
const TOPIC_BYTES: u64 = 768;
const PARTITION_BYTES: u64 = 4096;

/// The memory limits of a node in bytes. `u64::MAX` stands for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    /// The limit from which the memory budgets are derived. It may be exceeded for a moment.
    soft: u64,
    /// The limit at which the process aborts.
    hard: u64,
}

impl Limits {
    pub(super) const NONE: Self = Self {
        soft: u64::MAX,
        hard: u64::MAX,
    };

    pub(super) fn of_process(memory_limit: Option<usize>) -> Self {
        #[cfg(unix)]
        let hard = rustix::process::getrlimit(rustix::process::Resource::Data)
            .current
            .unwrap_or(u64::MAX);
        #[cfg(not(unix))]
        let hard = u64::MAX;
        memory_limit.map_or(Self::NONE, |soft| Self {
            soft: soft as u64,
            hard,
        })
    }

    /// The limits to check a folder's data against. If the node has last run with the same or lower
    /// limits, the data is known to fit, and an estimate must not prevent the start.
    pub(super) fn to_check_in(self, folder: &Path) -> Self {
        match Self::noted_in(folder) {
            Some(last) if self.soft >= last.soft && self.hard >= last.hard => Self::NONE,
            _ => self,
        }
    }

    /// Records in the folder that the node runs with these limits. If that fails, the next start
    /// relies on the estimate.
    pub(super) fn note_in(self, folder: &Path) {
        if Self::noted_in(folder) != Some(self) {
            let text = format!("{} {}\n", self.soft, self.hard);
            let _ = fs::write(folder.join(LIMITS), text);
        }
    }

    fn noted_in(folder: &Path) -> Option<Self> {
        let text = fs::read_to_string(folder.join(LIMITS)).ok()?;
        let (soft, hard) = text.strip_suffix('\n')?.split_once(' ')?;
        Some(Self {
            soft: soft.parse().ok()?,
            hard: hard.parse().ok()?,
        })
    }
}

/// Invariant: the peak is never below the memory that stays in use.
#[derive(Debug)]
pub(super) struct Estimate {
    limits: Limits,
    lasting: u64,
    peak: u64,
    last_topic: Vec<u8>,
}

impl Estimate {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            lasting: 0,
            peak: 0,
            last_topic: Vec::new(),
        }
    }

    /// Adds the memory that one stored row needs, both lasting and at the peak.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        let bytes = (key.len() + value.len()) as u64;
        let topic = &key[..key.len().saturating_sub(RANK_BYTES)];
        let more = match key.first() {
            Some(&PARTITION) => PARTITION_BYTES,
            Some(&ENTRY) if topic == self.last_topic => bytes,
            Some(&ENTRY) => {
                topic.clone_into(&mut self.last_topic);
                bytes + TOPIC_BYTES
            }
            _ => bytes / 4,
        };
        self.lasting += bytes + ROW_BYTES / 2;
        self.peak += bytes + ROW_BYTES + more;
    }

    pub(super) fn check(&self) -> Result<(), FileError> {
        let Limits { soft, hard } = self.limits;
        for (bytes, limit) in [(self.lasting, soft), (self.peak, hard)] {
            if bytes > limit - BASE_BYTES.min(limit / 2) {
                return Err(FileError::TooLarge {
                    // The error asks for some extra memory, so that the next start succeeds.
                    needed_mib: (2 * BASE_BYTES + self.peak + self.peak / 4) >> 20,
                    limit_mib: limit >> 20,
                });
            }
        }
        Ok(())
    }
}
