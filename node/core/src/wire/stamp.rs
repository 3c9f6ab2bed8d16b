//! The stamps that order last values.

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// A reading of the clock that the nodes of a mesh share, in nanoseconds. Of two values of a topic,
/// the value with the higher stamp wins. All arithmetic saturates, because a stamp from a peer can
/// be any number, and must not cause an overflow.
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

    /// The stamp for a time on the mesh's shared clock, given in nanoseconds.
    pub const fn new(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The stamp as nanoseconds on the mesh's shared clock.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The stamp as the time since the zero point of the mesh's shared clock.
    pub(crate) fn as_time(self) -> Time {
        Time::from_nanos(self.0)
    }

    /// Whether this stamp is lower than `other`. Returns `false` if this stamp is zero, which means
    /// "no stamp".
    pub(crate) fn is_known_before(self, other: Self) -> bool {
        (Self::OLDEST..other).contains(&self)
    }

    pub(crate) fn next(self) -> Self {
        self.saturating_add(1)
    }

    /// The stamp of the message that comes `messages` places later in the same record. The stamps
    /// within a record are one nanosecond apart.
    pub(crate) fn saturating_add(self, messages: u64) -> Self {
        Self(self.0.saturating_add(messages))
    }

    /// The stamp of the message that comes `messages` places earlier in the same record. The stamps
    /// within a record are one nanosecond apart.
    pub(crate) fn saturating_sub(self, messages: u64) -> Self {
        Self(self.0.saturating_sub(messages))
    }

    /// The stamp that is later than this one by the duration `time`.
    pub fn after(self, time: Time) -> Self {
        Self(self.0.saturating_add(nanos(time)))
    }

    /// The stamp that is earlier than this one by the duration `time`.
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
