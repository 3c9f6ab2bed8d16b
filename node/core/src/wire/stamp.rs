//! The stamps that order last values.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// A reading of the clock that the nodes of a mesh share, in nanoseconds. Of two values of a topic,
/// the value with the higher stamp wins. All arithmetic saturates, because peers send stamps.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize,
)]
pub struct Stamp(u64);

impl Stamp {
    /// Stands for a missing stamp, and precedes the stamps of all values.
    pub const ZERO: Self = Self(0);
    /// The lowest stamp that a value can have.
    pub(crate) const OLDEST: Self = Self(1);
    pub(crate) const MAX: Self = Self(u64::MAX);

    /// The stamp for a reading in nanoseconds.
    pub const fn new(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The reading in nanoseconds.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The reading as the time since the clock's zero.
    pub(crate) fn as_time(self) -> Time {
        Time::from_nanos(self.0)
    }

    /// Whether this stamp is lower than `other`, and does not stand for a missing stamp.
    pub(crate) fn is_known_before(self, other: Self) -> bool {
        (Self::OLDEST..other).contains(&self)
    }

    pub(crate) fn next(self) -> Self {
        self.saturating_add(1)
    }

    /// The stamp this many messages later. The messages of a record have successive stamps.
    pub(crate) fn saturating_add(self, messages: u64) -> Self {
        Self(self.0.saturating_add(messages))
    }

    /// The stamp this many messages earlier.
    pub(crate) fn saturating_sub(self, messages: u64) -> Self {
        Self(self.0.saturating_sub(messages))
    }

    /// The clock's reading when `time` has passed since this stamp.
    pub fn after(self, time: Time) -> Self {
        Self(self.0.saturating_add(nanos(time)))
    }

    /// The clock's reading `time` before this stamp.
    pub(crate) fn before(self, time: Time) -> Self {
        Self(self.0.saturating_sub(nanos(time)))
    }

    /// The time from `earlier` to this stamp, or zero if `earlier` is higher.
    pub(crate) fn since(self, earlier: Self) -> Time {
        Time::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

fn nanos(time: Time) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
