//! The stamp of an edge's write, in a frame and in the key that carries it to the hub's owner.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wire::Stamp;

/// The bit of an encoded stamp for [`WriteStamp::is_urgent`].
const URGENT: u64 = 1 << 63;

/// Takes the place of the encoded stamp in a key that is a [`Guard`](super::guard::Guard).
pub(super) const GUARDED: u64 = u64::MAX;

/// When an edge has written a value, and whether the write can wait.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(crate) struct WriteStamp {
    /// The time of the write by the hub's clock, or [`WriteStamp::IF_LOST`].
    pub(crate) time: Stamp,
    /// The hub must not defer the write, because the edge drains or has no disk.
    pub(crate) is_urgent: bool,
}

impl WriteStamp {
    /// The time of a write that counts only if the hub has lost every trace of its topic.
    pub(crate) const IF_LOST: Stamp = Stamp::ZERO;

    /// An urgent write whose time the owner lowers to the present.
    pub(crate) const LATEST: Self = Self {
        time: Stamp::MAX,
        is_urgent: true,
    };

    /// Reads the stamp from a deduplication key. The key of a guard reads as an urgent write.
    pub(crate) fn of_key(key: u128) -> Self {
        stamp_in(key).into()
    }

    /// Puts the stamp into a deduplication key. The result never reads as a guard.
    pub(crate) fn put_into(self, key: u128) -> u128 {
        stamped_key(key, u64::from(self).min(GUARDED - 1))
    }

    /// Whether the write counts only if the hub has lost its topic.
    pub(crate) fn is_if_lost(self) -> bool {
        self.time == Self::IF_LOST
    }
}

impl From<u64> for WriteStamp {
    fn from(bits: u64) -> Self {
        Self {
            time: Stamp::new(bits & !URGENT),
            is_urgent: bits & URGENT != 0,
        }
    }
}

impl From<WriteStamp> for u64 {
    fn from(stamp: WriteStamp) -> Self {
        stamp.time.get().min(URGENT - 1) | if stamp.is_urgent { URGENT } else { 0 }
    }
}

impl fmt::Debug for WriteStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        u64::from(*self).fmt(f)
    }
}

/// Puts an encoded stamp into bits 32 to 95 of a key.
pub(super) fn stamped_key(key: u128, stamp: u64) -> u128 {
    key & !(u128::from(u64::MAX) << 32) | u128::from(stamp) << 32
}

pub(super) fn stamp_in(key: u128) -> u64 {
    (key >> 32) as u64
}
