//! What the harness has done within a hub or an edge.

use std::ops::Range;

use serde::Deserialize;

use crate::oracle::Time;

/// Without a fault, anything reaches all meshes and their disks within this time.
pub(super) const CROSSING: Time = Time::from_secs(3);

/// The faults of one mesh.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct MeshFaults {
    /// The periods from any fault of a node until its repair.
    pub disturbances: Vec<Range<Time>>,
    /// The periods from a fault of an edge's uplink, or of a node at either end, until the edge has
    /// caught up. They excuse nothing within the edge, which must work offline.
    pub breaks: Vec<Range<Time>>,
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

    pub(super) fn had_outage(&self, from: Time, to: Time) -> bool {
        self.outages.iter().any(|at| (from..=to).contains(at))
    }
}

/// The faults of the meshes and uplinks that something passes.
#[derive(Default)]
pub(super) struct Route {
    /// All faults, sorted by their beginning.
    faults: Vec<Range<Time>>,
    splits: Vec<Range<Time>>,
}

impl Route {
    pub(super) fn new(meshes: &[&MeshFaults], has_uplinks: bool) -> Self {
        let mut route = Self::default();
        for mesh in meshes {
            route.splits.extend_from_slice(&mesh.splits);
            route.faults.extend_from_slice(&mesh.splits);
            route.faults.extend_from_slice(&mesh.disturbances);
            if has_uplinks {
                route.faults.extend_from_slice(&mesh.breaks);
            }
        }

        route.faults.sort_by_key(|it| it.start);
        route
    }

    pub(super) fn had_fault(&self, from: Time, to: Time) -> bool {
        overlap(&self.faults, from, to)
    }

    pub(super) fn was_split(&self, from: Time, to: Time) -> bool {
        overlap(&self.splits, from, to)
    }

    /// When something that is sent at this time has arrived, if it ever does.
    pub(super) fn arrival(&self, at: Time) -> Time {
        self.calm_for(CROSSING, at)
    }

    /// The end of the first period after `from` that has this length, and no fault.
    pub(super) fn calm_for(&self, length: Time, from: Time) -> Time {
        let mut end = from.saturating_add(length);
        for fault in &self.faults {
            if fault.start <= end {
                end = end.max(fault.end.saturating_add(length));
            }
        }
        end
    }
}

fn overlap(periods: &[Range<Time>], from: Time, to: Time) -> bool {
    periods.iter().any(|it| it.start <= to && from < it.end)
}
