//! Tells whether a starting node may lack groups of its mesh, and which peers can bring them.

use std::collections::BTreeMap;

use super::{Absences, MAX_REMEMBERED, Process, Stored};
use crate::mesh::{Instance, Mesh};

/// Why a peer's groups may be newer than this node's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acquaintance {
    /// Its member has already told this node all its groups, possibly before a restart.
    Met,
    /// This node has seen it start, so only its disk can have earlier groups.
    Starting,
}

impl Absences {
    /// Whether this node has seeds or peers, but its disk knows nothing of a mesh.
    pub(crate) fn is_newcomer(&self) -> bool {
        let expects_mesh = self.has_silent_seeds() || self.live().next().is_some();
        expects_mesh && !self.remembers_members
    }

    /// Whether this node's disk knows other members. They may have run without this node.
    pub(crate) fn remembers_members(&self) -> bool {
        self.remembers_members
    }

    /// Whether all running nodes have started without data, and a seed that may have some is down.
    pub(crate) fn may_miss_mesh(&self) -> bool {
        self.lacks_seed && !self.remembers_members && self.live().all(Process::is_blank)
    }

    /// Notes the live peers that have told this node their groups.
    pub(crate) fn note_met(&mut self, has_sent_groups: impl Fn(Instance) -> bool) {
        let met = self
            .processes
            .iter()
            .filter(|(id, it)| it.away.is_none() && it.is_listed && has_sent_groups(**id));
        let room = MAX_REMEMBERED.saturating_sub(self.met.len());
        let names = met.map(|(_, it)| it.record.name().to_owned());
        self.met.extend(names.take(room));
    }

    /// The peers that this node has met or has seen start. Any other peer may have run without
    /// this node.
    pub(crate) fn acquaintances(&self) -> BTreeMap<Instance, Acquaintance> {
        let acquaintance = |process: &Process| {
            if self.met.contains(process.record.name()) {
                Some(Acquaintance::Met)
            } else if process.is_listed && !process.was_running {
                Some(Acquaintance::Starting)
            } else {
                None
            }
        };
        self.processes
            .iter()
            .filter_map(|(id, it)| Some((*id, acquaintance(it)?)))
            .collect()
    }

    /// Whether several live peers have run without this node and without stored data, and have
    /// never heard of it. They have taken themselves for a new mesh.
    pub(crate) fn meets_new_mesh(&self, mesh: &Mesh) -> bool {
        let is_new = |it: &&Process| it.was_running && it.is_heard && it.is_blank();
        self.live().filter(is_new).count() > 1 && !self.knows_predecessor(mesh)
    }

    /// Notes whether some seed has not been a member since this node's start.
    pub(crate) fn note_lacking_seed(&mut self, lacks_seed: bool) {
        self.lacks_seed = lacks_seed;
    }
}

impl Process {
    /// Whether the process has started with a new disk or none.
    fn is_blank(&self) -> bool {
        matches!(self.record.statement.stored, Stored::NoDisk | Stored::New)
    }
}
