//! The stamp of a value that was written at an edge. It crosses the uplink as a `u64`, and then
//! travels inside the message's idempotency key to the topic's owner at the hub.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wire::Stamp;

/// The bit that holds [`WriteStamp::is_urgent`] when the stamp is encoded as a `u64`.
const URGENT: u64 = 1 << 63;

/// If an idempotency key has this value in its bits for the stamp, the key is no edge's write, but
/// encodes a compare-and-swap condition: a [`Guard`](super::guard::Guard).
pub(super) const GUARDED: u64 = u64::MAX;

/// The time at which a value was written at an edge, and whether the hub may postpone storing that
/// value.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(crate) struct WriteStamp {
    /// The time of the write by the hub's clock, or [`WriteStamp::IF_LOST`].
    pub(crate) time: Stamp,
    /// Whether the hub must not tell the edge to resend this write later. It is set if the edge is
    /// draining or has no disk, and so could lose the write.
    pub(crate) is_urgent: bool,
}

impl WriteStamp {
    /// A special value of `time`: the hub stores the edge's write only if it has lost every trace
    /// of the topic.
    pub(crate) const IF_LOST: Stamp = Stamp::ZERO;

    /// The stamp for a write that is to count as made just now, and that the hub must not postpone.
    /// The topic's owner lowers this maximum time to the current time.
    pub(crate) const LATEST: Self = Self {
        time: Stamp::MAX,
        is_urgent: true,
    };

    /// Reads the stamp that is embedded in the idempotency key of an edge's write. If the key
    /// encodes a compare-and-swap condition (`Guard`) instead, the result has `is_urgent` set.
    pub(crate) fn of_key(key: u128) -> Self {
        stamp_in(key).into()
    }

    /// Returns the idempotency `key` with this stamp embedded in it. The stamp is capped below
    /// [`GUARDED`], which is reserved for keys that encode a compare-and-swap condition.
    pub(crate) fn put_into(self, key: u128) -> u128 {
        stamped_key(key, u64::from(self).min(GUARDED - 1))
    }

    /// Whether the hub is to store this write of an edge only if it has lost every trace of the
    /// topic.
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

/// Returns the idempotency `key` with its bits 32 to 95 replaced by `stamp`.
pub(super) fn stamped_key(key: u128, stamp: u64) -> u128 {
    key & !(u128::from(u64::MAX) << 32) | u128::from(stamp) << 32
}

pub(super) fn stamp_in(key: u128) -> u64 {
    (key >> 32) as u64
}
