//! The live members whose values a new owner may lack, because they have not answered its claim.

use std::collections::{BTreeMap, BTreeSet};

use super::reports::Reports;
use super::{Absences, LOST_AFTER, wait_for};
use crate::mesh::{Instance, Mesh, Time};

/// Invariant: only the owner judges, and its report counts while it lives. The next owner asks for
/// itself. No merge follows the wait, because an answer arrives behind its copies.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    /// Those of this node, each with the awake time at which its values count as lost.
    own: BTreeMap<Instance, Time>,
    pub(super) reports: Reports,
}

impl Overdue {
    pub(super) fn give_up(&mut self) {
        self.own.values_mut().for_each(|it| *it = Time::ZERO);
        self.reports = Reports::default();
    }
}

impl Absences {
    /// This node's claims lack the answers of these nodes. Returns whether that is new.
    pub(crate) fn note_overdue(&mut self, nodes: &BTreeSet<Instance>, awake: Time) -> bool {
        let own = &mut self.overdue.own;
        let is_new = !own.keys().eq(nodes);
        own.retain(|node, _| nodes.contains(node));
        for node in nodes {
            own.entry(*node).or_insert(awake + LOST_AFTER);
        }
        is_new
    }

    /// Those that this node awaits, and until when.
    pub(super) fn own_overdue(&self, mesh: &Mesh, now: Time) -> BTreeMap<String, Time> {
        let awake = mesh.awake_time(now);
        let awaited = self.overdue.own.iter().filter(|it| awake < *it.1);
        let named = awaited.filter_map(|(node, until)| {
            Some((
                self.processes.get(node)?.name.clone(),
                now + (*until - awake),
            ))
        });
        named.collect()
    }

    /// Those that any live node awaits.
    pub(super) fn all_overdue(&mut self, mesh: &Mesh, now: Time) -> BTreeMap<String, Time> {
        let mut all = self.own_overdue(mesh, now);
        let reports = &mut self.overdue.reports;
        reports.forget(|_| None, now);
        for (name, _, until) in reports.iter().filter(|it| mesh.is_live(it.1)) {
            wait_for(&mut all, name, until);
        }
        all
    }
}
