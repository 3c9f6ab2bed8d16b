//! Follows the state of a hub or an edge, and records its faults for the oracle.

use std::ops::Range;

use crate::oracle::MeshFaults;
use crate::sim::Time;

/// A mesh has merged its copies, and has replicas again, when it has been whole for this long.
const REPAIR: Time = Time::from_secs(4);

/// The backlog that an edge reports is at most this old.
const REPORTING: Time = Time::from_secs(1);

/// What the harness knows about one mesh.
///
/// Invariant: a split lasts until the mesh is repaired, and a break until the edge has caught up.
#[derive(Debug, Default)]
pub(super) struct MeshState {
    pub(super) faults: MeshFaults,
    /// When it was last online without a backlog, unless it has lost its only disk since.
    synced_at: Option<Time>,
    /// When its uplink last had a fault.
    broken_at: Time,
    /// Whether its data may have only one copy, because a disk was wiped.
    pub(super) lacks_disk: bool,
    /// Whether its wall clocks differ or were set.
    pub(super) has_wrong_clocks: bool,
    /// Whether it has not been whole since its last outage.
    pub(super) is_restarting: bool,
}

impl MeshState {
    pub(super) fn observe(&mut self, is_whole: bool, now: Time) {
        self.is_restarting &= !is_whole;
        if !is_whole {
            self.disturb(now, now);
        } else if self.is_calm_since(now) {
            self.lacks_disk = false;
            if let Some(split) = self.faults.splits.last_mut() {
                split.end = split.end.min(now);
            }
        }
    }

    pub(super) fn disturb(&mut self, now: Time, until: Time) {
        let periods = &mut self.faults.disturbances;
        match periods.last_mut().filter(|it| now <= it.end) {
            Some(last) => last.end = last.end.max(until + REPAIR),
            None => periods.push(now..until + REPAIR),
        }
    }

    pub(super) fn is_calm_since(&self, then: Time) -> bool {
        self.faults.was_calm(then, Time::MAX)
    }

    pub(super) fn note_split(&mut self, now: Time) {
        begin(&mut self.faults.splits, now);
    }

    /// Notes a fault of the edge's uplink, or of a node at either end.
    pub(super) fn note_break(&mut self, now: Time) {
        begin(&mut self.faults.breaks, now);
        self.broken_at = now;
    }

    pub(super) fn is_sync_due(&self, now: Time) -> bool {
        self.synced_at.is_none_or(|at| at + REPORTING <= now)
    }

    pub(super) fn note_synced(&mut self, now: Time) {
        self.synced_at = Some(now);
        if let Some(last) = self.faults.breaks.last_mut()
            && self.broken_at + REPAIR <= now
        {
            last.end = last.end.min(now);
        }
    }

    pub(super) fn note_wiped(&mut self, now: Time) {
        let since = self.synced_at.take().unwrap_or_default();
        self.faults.wipes.push(since.saturating_sub(REPORTING)..now);
    }

    pub(super) fn knows_hub(&self) -> bool {
        self.synced_at.is_some()
    }
}

/// Begins a period, unless the last one still lasts.
fn begin(periods: &mut Vec<Range<Time>>, now: Time) {
    if periods.last().is_none_or(|it| it.end != Time::MAX) {
        periods.push(now..Time::MAX);
    }
}
