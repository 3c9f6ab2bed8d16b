//! The clock readings that the nodes of an edge exchange and store.

use std::num::Saturating;

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// A time on any clock, or the difference between two times, in nanoseconds.
pub(crate) type Nanos = Saturating<i128>;

/// A measurement of the hub's clock by one process of an edge. It is valid until that clock jumps.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Era {
    pub(crate) node: u64,
    /// The hub's time at which the measuring process of the edge had the uptime 0. Adding an uptime
    /// of that process gives the hub's time.
    pub(crate) start: Nanos,
    /// The hub's time from which this measurement of the hub's clock is valid.
    pub(crate) since: Nanos,
}

/// What an edge's node knows about its own uptime, its peers' uptimes and the hub's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Readings {
    /// The sender's uptime, read at the moment when this message is handed to the link.
    pub(crate) uptime: Nanos,
    /// The instances of other processes of the edge, each with how far its uptime is ahead of the
    /// sender's.
    pub(crate) leads: Vec<(u64, Nanos)>,
    /// The latest measurement of the hub's clock, and the uptime of the measuring process at that
    /// moment.
    pub(crate) hub: Option<(Era, Nanos)>,
}

pub(crate) fn nanos(time: Time) -> Nanos {
    Saturating(time.as_nanos() as i128)
}

pub(crate) fn stamp_of(time: Nanos) -> u64 {
    time.0.clamp(0, u64::MAX.into()) as u64
}
