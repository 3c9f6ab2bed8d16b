//! What the harness has done within a hub or an edge.

use std::ops::Range;

use serde::Deserialize;

use crate::oracle::Time;

/// The faults of one mesh. Those of its uplink are not listed, because an edge must work offline.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct MeshFaults {
    /// The periods from any fault of a node until its repair.
    pub disturbances: Vec<Range<Time>>,
    /// The periods in which nodes may have served without knowing of each other.
    pub splits: Vec<Range<Time>>,
    /// For each loss of an edge's only disk, the period since the edge last had no backlog.
    pub wipes: Vec<Range<Time>>,
    /// When all nodes may have ended.
    pub outages: Vec<Time>,
    /// When any node has ended.
    pub restarts: Vec<Time>,
    /// When the mesh first had only wrong wall clocks to tell how long it was down.
    pub lost_time_at: Option<Time>,
}

impl MeshFaults {
    /// Whether no node had a fault in a period.
    pub fn was_calm(&self, from: Time, to: Time) -> bool {
        !overlap(&self.disturbances, from, to)
    }

    pub(super) fn was_split(&self, from: Time, to: Time) -> bool {
        overlap(&self.splits, from, to)
    }

    pub(super) fn had_outage(&self, from: Time, to: Time) -> bool {
        self.outages.iter().any(|at| (from..=to).contains(at))
    }
}

fn overlap(periods: &[Range<Time>], from: Time, to: Time) -> bool {
    periods.iter().any(|it| it.start <= to && from < it.end)
}
