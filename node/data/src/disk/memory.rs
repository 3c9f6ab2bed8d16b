//! Estimates the memory that merging a disk takes, so that a node can refuse instead of crashing.

use super::file::FileError;

/// What a node needs for itself. One with a low limit gets by with half of that limit.
const BASE_BYTES: u64 = 64 << 20;

/// The kinds of the rows of a partition and of an entry, and the length of an entry's rank.
const PARTITION: u8 = 5;
const ENTRY: u8 = 6;
const RANK_BYTES: usize = 24;

/// The measured memory beside the stored bytes.
const ROW_BYTES: u64 = 384;
const TOPIC_BYTES: u64 = 768;
const PARTITION_BYTES: u64 = 4096;

/// Invariant: the peak is never below the memory that stays in use.
#[derive(Debug, Default)]
pub(super) struct Estimate {
    limit: Option<u64>,
    lasting: u64,
    peak: u64,
    /// `memory-limit` may be exceeded for a moment, but this limit aborts the process.
    hard_limit: Option<u64>,
    last_topic: Vec<u8>,
}

impl Estimate {
    pub(super) fn new(limit: Option<u64>) -> Self {
        Self {
            limit,
            #[cfg(unix)]
            hard_limit: limit
                .and(rustix::process::getrlimit(rustix::process::Resource::Data).current),
            ..Self::default()
        }
    }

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
        for (bytes, limit) in [(self.lasting, self.limit), (self.peak, self.hard_limit)] {
            if let Some(limit) = limit.filter(|it| bytes > it - BASE_BYTES.min(it / 2)) {
                return Err(FileError::TooLarge {
                    // The advice has a margin, so that the next start succeeds.
                    needed_mib: (2 * BASE_BYTES + self.peak + self.peak / 4) >> 20,
                    limit_mib: limit >> 20,
                });
            }
        }
        Ok(())
    }
}
