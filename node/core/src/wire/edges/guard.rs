//! The condition under which a value of the hub replaces that of an edge.

use super::write_stamp::{GUARDED, stamp_in, stamped_key};

/// The condition under which an edge stores a value from its hub, as in compare-and-swap: the
/// edge's current value must have one of these two hashes. The guard travels to the topic's owner
/// in place of the idempotency key of a record's first message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guard([u32; 2]);

impl Guard {
    /// Creates a compare-and-swap condition that holds if the topic's current value is one of
    /// `values`. `None` stands for a deleted topic.
    pub(crate) fn new(values: [Option<&[u8]>; 2]) -> Self {
        Self(values.map(digest))
    }

    pub(crate) fn of_key(key: u128) -> Option<Self> {
        (stamp_in(key) == GUARDED).then_some(Self([(key >> 96) as u32, key as u32]))
    }

    pub(crate) fn key(self) -> u128 {
        stamped_key(u128::from(self.0[0]) << 96 | u128::from(self.0[1]), GUARDED)
    }

    pub(crate) fn expects(self, value: Option<&[u8]>) -> bool {
        self.0.contains(&digest(value))
    }
}

fn digest(value: Option<&[u8]>) -> u32 {
    let hash = value.map(blake3::hash);
    let first = hash.and_then(|it| it.as_bytes().first_chunk().copied());
    first.map_or(0, u32::from_le_bytes)
}
