//! The memory of what last values remember about the past: idempotency keys, tombstones, and the
//! old messages of feeds.

use super::LastValues;
use crate::memory::KEY_BYTES;

/// The tombstones of deleted, evicted and expired topics at a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tombstones {
    /// Their memory.
    pub bytes: usize,
    /// The memory that they may take in addition to the free part of `kept-size`.
    pub budget: usize,
    /// How many were dropped early since the node's start, because they did not fit.
    pub dropped: u64,
    /// Whether some were dropped early in the last minutes.
    pub are_dropping: bool,
}

/// The messages that feeds have lost at a node since its start, because memory was short.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trimmed {
    /// Their number.
    pub messages: u64,
    /// The feed that was trimmed last.
    pub topic: Vec<u8>,
}

impl LastValues {
    /// The messages that feeds have lost at this node.
    pub fn trimmed(&self) -> &Trimmed {
        self.copies.values().trimmed()
    }

    /// The tombstones at this node.
    pub fn tombstones(&self) -> Tombstones {
        self.copies.values().tombstones(self.context.now)
    }

    /// The memory of the state of this node's partitions, without their topics.
    pub(crate) fn partition_bytes(&self) -> usize {
        self.copies.state_bytes()
    }

    pub(crate) fn key_bytes(&self) -> usize {
        self.copies.values().key_count() * KEY_BYTES
    }

    /// Lets expired idempotency keys stay only while all keys of values fit into this memory.
    pub(crate) fn limit_held_keys(&mut self, bytes: usize) {
        self.copies.values_mut().limit_held_keys(bytes / KEY_BYTES);
    }

    /// Up to how many idempotency keys the expired ones stay, for a merge after nodes were apart.
    pub(crate) fn most_held_keys(&self) -> usize {
        self.copies.values().most_held_keys()
    }
}
