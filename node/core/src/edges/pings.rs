//! The ping interval of an uplink, and the timeout after which a silent uplink is closed.

use super::timers::{PING_GRACE, UPLINK_PING, UPLINK_PINGS};
use crate::mesh::Time;

/// An uplink counts as broken when this many pings are missing.
const MISSED_PINGS: u32 = 3;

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

    /// The connection is closed after this time without a packet.
    pub(super) fn silence(self) -> Time {
        MISSED_PINGS * self.0 + PING_GRACE
    }
}
