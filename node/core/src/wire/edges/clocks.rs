//! The clock readings that the nodes of an edge exchange and store.

use std::num::Saturating;

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// A reading of any clock, or the difference of two.
pub(crate) type Nanos = Saturating<i128>;

/// A measurement of the hub's clock by one process of an edge. It is valid until that clock jumps.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Era {
    pub(crate) node: u64,
    /// The offset that converts the uptime of the edge's process to the hub's time.
    pub(crate) start: Nanos,
    /// The hub's time from which this measurement applies.
    pub(crate) since: Nanos,
}

/// What an edge's node knows about its own uptime, its peers' uptimes and the hub's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Readings {
    /// The sender's monotonic clock at the moment when the link takes the notice.
    pub(crate) uptime: Nanos,
    /// Other processes, and how far their uptimes are ahead of the sender's.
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
