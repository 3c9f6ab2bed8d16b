//! The time between the pings of an uplink, and the silence that ends it.

use std::ops::RangeInclusive;

use crate::mesh::Time;

/// Short enough for any NAT. A hub of version 1 expects it.
pub const UPLINK_PING: Time = Time::from_millis(4500);

/// The times that an edge can choose.
pub const UPLINK_PINGS: RangeInclusive<Time> = Time::from_secs(1)..=Time::from_secs(3600);

/// The time between the pings of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pings(Time);

impl Default for Pings {
    fn default() -> Self {
        Self(UPLINK_PING)
    }
}

impl Pings {
    pub(super) fn new(every: Time) -> Self {
        Self(every.clamp(*UPLINK_PINGS.start(), *UPLINK_PINGS.end()))
    }

    pub(super) fn every(self) -> Time {
        self.0
    }

    pub(super) fn at_most_default(self) -> Self {
        Self(self.0.min(UPLINK_PING))
    }

    /// The connection is closed after this time without a packet: three pings, and their delay.
    pub(super) fn silence(self) -> Time {
        3 * self.0 + Time::from_millis(1500)
    }
}
