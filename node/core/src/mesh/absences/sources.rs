//! The processes with the only copy of some values, because another node lacks the memory for them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Absences, MAX_REMEMBERED, Process};
use crate::mesh::{Instance, Mesh, Standing};

/// Invariant: a process that has gone stays what it was, also if the node without memory restarts.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// Those at which this node has left values, and each peer.
    own: BTreeSet<Instance>,
    reported: BTreeMap<Instance, Vec<Instance>>,
    all: BTreeSet<Instance>,
}

impl Sources {
    pub(super) fn own(&self) -> Vec<Instance> {
        self.own.iter().copied().collect()
    }

    pub(super) fn contains(&self, node: Instance) -> bool {
        self.all.contains(&node)
    }

    pub(super) fn note_peer(&mut self, peer: Instance, sources: &[Instance]) {
        let sources = sources.iter().copied().take(MAX_REMEMBERED);
        self.reported.insert(peer, sources.collect());
    }

    pub(super) fn observe(&mut self, processes: &BTreeMap<Instance, Process>, mesh: &Mesh) {
        self.reported
            .retain(|it, _| mesh.is_live(*it) || mesh.state_of(*it).is_accepted());
        self.all.retain(|it| has_gone(processes, it));
        self.all
            .extend(self.reported.values().flatten().chain(&self.own));
    }
}

impl Absences {
    /// This node has left values at these processes.
    pub(crate) fn note_sources(&mut self, mesh: &Mesh, sources: impl Iterator<Item = Instance>) {
        // Peers can learn of an end later than this node.
        let has_left = |it: &Instance| mesh.state_of(*it).standing() == Standing::Left;
        self.sources
            .own
            .retain(|it| has_gone(&self.processes, it) || has_left(it));
        self.sources.own.extend(sources);
    }
}

fn has_gone(processes: &BTreeMap<Instance, Process>, node: &Instance) -> bool {
    processes.get(node).is_some_and(|it| it.gone_at.is_some())
}
