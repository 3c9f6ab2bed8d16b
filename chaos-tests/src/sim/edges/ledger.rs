//! What the clients have sent, and what has happened to their meshes.

use std::collections::BTreeMap;
use std::ops::Range;

use super::plan::LOCAL;
use super::values::View;
use crate::sim::Time;
use crate::sim::plan::{Fault, Plan};
use crate::sim::process::ProcessId;

/// A mesh has merged its copies, and has replicas again, when it has been whole for this long.
const REPAIR: Time = Time::from_secs(4);

/// The backlog that an edge reports is at most this old.
const REPORTING: Time = Time::from_secs(1);

/// The part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Clients begin nothing, while the meshes start or recover.
    Quiet,
    Faults,
    /// Each operation must succeed.
    Final,
    /// Clients check that they have got everything.
    Verdict,
}

/// A message, a write, a request or a push. Its id is its position in the ledger.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) id: usize,
    /// Its topic, service or queue.
    pub(super) name: String,
    pub(super) mesh: usize,
    pub(super) process: ProcessId,
    pub(super) sent: Time,
    pub(super) acked: Option<Time>,
    pub(super) is_final: bool,
    pub(super) is_deletion: bool,
    /// The id under which a worker has got it, if possible without a mark.
    pub(super) given_as: Option<String>,
}

impl Operation {
    pub(super) fn is_local(&self) -> bool {
        LOCAL.iter().any(|it| self.name.starts_with(it))
    }

    pub(super) fn may_reach(&self, mesh: usize) -> bool {
        self.mesh == mesh || !self.is_local()
    }
}

/// The record that all clients and checks of a run share.
pub(super) struct Ledger {
    pub(super) stage: Stage,
    pub(super) operations: Vec<Operation>,
    /// The ids of the operations with each name.
    pub(super) names: BTreeMap<String, Vec<usize>>,
    pub(super) meshes: Vec<History>,
    /// The processes that were killed, and when.
    pub(super) crashes: BTreeMap<ProcessId, Time>,
    /// The values with which each subscriber and getter has ended, and its mesh.
    pub(super) views: Vec<(usize, View)>,
    /// Whether all breaks of this run are so short that the uplinks resume.
    pub(super) always_resumes: bool,
}

impl Ledger {
    pub(super) fn new(plan: &Plan) -> Self {
        let is_mild = |fault| match fault {
            Fault::Reset => plan.edges.sizes.iter().all(|it| *it == 1),
            _ => matches!(fault, Fault::FarAway | Fault::WrongClock | Fault::StallDisk),
        };
        Self {
            stage: Stage::Quiet,
            operations: Vec::new(),
            names: BTreeMap::new(),
            meshes: plan.edges.meshes().map(|_| History::default()).collect(),
            crashes: BTreeMap::new(),
            views: Vec::new(),
            always_resumes: plan.faults.iter().all(|it| is_mild(it.0)),
        }
    }

    pub(super) fn named(&self, name: &str) -> impl Iterator<Item = &Operation> + use<'_> {
        self.names
            .get(name)
            .into_iter()
            .flatten()
            .map(|it| &self.operations[*it])
    }

    /// Whether one of these meshes was split in this period.
    pub(super) fn was_split(&self, meshes: &[usize], period: Range<Time>) -> bool {
        let mut splits = meshes.iter().flat_map(|it| &self.meshes[*it].splits);
        splits.any(|it| it.start <= period.end && period.start <= it.end)
    }

    /// Whether an operation may have been only on the disk of an edge when that was wiped.
    pub(super) fn was_wiped(&self, operation: &Operation) -> bool {
        let mut wipes = self.meshes[operation.mesh].wipes.iter();
        wipes.any(|it| {
            operation.sent <= it.end
                && (operation.is_local() || operation.acked.is_none_or(|at| it.start <= at))
        })
    }
}

/// The faults within one mesh.
///
/// Invariant: a split lasts until the mesh is repaired.
#[derive(Debug, Default)]
pub(super) struct History {
    disturbed_until: Time,
    splits: Vec<Range<Time>>,
    /// When it was last online without a backlog, unless it has lost its only disk since.
    synced_at: Option<Time>,
    /// From then until each such loss.
    wipes: Vec<Range<Time>>,
    /// Whether its data may have only one copy, because a disk was wiped.
    pub(super) lacks_disk: bool,
    /// When all its nodes may have ended.
    pub(super) outages: Vec<Time>,
    /// Whether its wall clocks differ or were set.
    pub(super) has_wrong_clocks: bool,
    /// Whether it has had only these to tell how long it was down.
    pub(super) has_lost_time: bool,
    /// Whether it has not been whole since its last outage.
    pub(super) is_restarting: bool,
    /// How many faults have ended any of its nodes.
    pub(super) restarts: usize,
}

impl History {
    pub(super) fn observe(&mut self, is_whole: bool, now: Time) {
        self.is_restarting &= !is_whole;
        if !is_whole {
            self.disturb(now);
        } else if self.is_calm_since(now) {
            self.lacks_disk = false;
            if let Some(split) = self.splits.last_mut() {
                split.end = split.end.min(now);
            }
        }
    }

    pub(super) fn disturb(&mut self, until: Time) {
        self.disturbed_until = self.disturbed_until.max(until);
    }

    pub(super) fn is_calm_since(&self, then: Time) -> bool {
        self.disturbed_until + REPAIR <= then
    }

    pub(super) fn note_split(&mut self, now: Time) {
        if self.splits.last().is_none_or(|it| it.end != Time::MAX) {
            self.splits.push(now..Time::MAX);
        }
    }

    pub(super) fn is_sync_due(&self, now: Time) -> bool {
        self.synced_at.is_none_or(|at| at + REPORTING <= now)
    }

    pub(super) fn note_synced(&mut self, now: Time) {
        self.synced_at = Some(now);
    }

    pub(super) fn note_wiped(&mut self, now: Time) {
        let since = self.synced_at.take().unwrap_or_default();
        self.wipes.push(since.saturating_sub(REPORTING)..now);
    }

    pub(super) fn knows_hub(&self) -> bool {
        self.synced_at.is_some()
    }
}
