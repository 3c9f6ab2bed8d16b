//! Nodes tell each other whom they await and whose end they have missed, whenever that changes.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};

use super::{Absences, Exposure, wait_for};
use crate::mesh::{Instance, Mesh, Time};

/// What one node knows about absent members. It replaces what that node has said before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Doubts {
    /// The members whose data may be missing, each with the milliseconds until it counts as lost.
    pub awaited: Vec<(String, u64)>,
    /// The processes that went while it could not have their replicas.
    pub missed: Vec<Instance>,
    /// Whether it has the only copy of something.
    pub exposure: Exposure,
    /// The processes with the only copy of values for which it lacks the memory.
    pub sources: Vec<Instance>,
    /// The live members that have not answered its claims, in the form of `awaited`.
    pub overdue: Vec<(String, u64)>,
}

/// The doubts of this node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Shared {
    awaited: BTreeMap<String, Time>,
    missed: Vec<Instance>,
    exposure: Exposure,
    sources: Vec<Instance>,
    overdue: BTreeMap<String, Time>,
}

impl Absences {
    /// What peers must know. There is nothing until this node has its first doubt.
    pub(crate) fn doubts(&self, now: Time) -> Option<Doubts> {
        let shared = self.shared.as_ref()?;
        let left_ms = |until: &Time| until.saturating_sub(now).as_millis() as u64;
        let list = |all: &BTreeMap<String, Time>| {
            all.iter().map(|it| (it.0.clone(), left_ms(it.1))).collect()
        };
        Some(Doubts {
            awaited: list(&shared.awaited),
            missed: shared.missed.clone(),
            exposure: shared.exposure,
            sources: shared.sources.clone(),
            overdue: list(&shared.overdue),
        })
    }

    /// Whether that has changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    pub(crate) fn note_doubts(&mut self, from: Instance, mut doubts: Doubts, now: Time) {
        self.repairs.note_peer(from, doubts.exposure);
        self.sources.note_peer(from, &doubts.sources);
        self.overdue.reports.replace(from, doubts.overdue, now);
        doubts.missed.sort_unstable();
        for (node, it) in &mut self.processes {
            it.witnesses
                .note_peer(from, doubts.missed.binary_search(node).is_ok());
        }
        doubts.awaited.retain(|it| !self.can_judge(&it.0));
        self.reports.replace(from, doubts.awaited, now);
    }

    fn can_judge(&self, name: &str) -> bool {
        let processes = self
            .processes
            .values()
            .filter(|it| it.name == name && it.has_joined);
        let last = processes.max_by_key(|it| it.presence.last());
        name == self.own_name
            || self.unmet.contains_key(name)
            || last.is_some_and(|it| it.presence.is_long() && !it.witnesses.is_missed_by(None))
    }

    /// Notes for the peers whom this node awaits, and then adds those that they await.
    pub(super) fn share(&mut self, mesh: &Mesh, awaited: &mut BTreeMap<String, Time>, now: Time) {
        let mut own = awaited.clone();
        for (name, it) in self.unmet.iter().filter(|it| it.1.has_stopped) {
            wait_for(&mut own, name, it.awaited_until);
        }
        let live = |name: &str| {
            let mut processes = self.processes.values();
            processes.find(|it| it.gone_at.is_none() && it.has_joined && it.name == name)
        };
        self.reports
            .forget(|name| live(name)?.presence.confirmed(), now);
        for (name, peer, until) in self.reports.iter().filter(|it| live(it.0).is_none()) {
            wait_for(awaited, name, until);
            // A live peer tells the others itself. An echo would keep it from ending the wait.
            if !mesh.is_live(peer) && !mesh.is_answering(peer) {
                wait_for(&mut own, name, until);
            }
        }
        own.retain(|_, until| now < *until);
        let missed = self
            .processes
            .iter()
            .filter(|it| it.1.witnesses.is_missed_by(None));
        let unknown = mesh.current().filter(|it| !self.processes.contains_key(it));
        let shared = Shared {
            awaited: own,
            missed: missed.map(|it| *it.0).chain(unknown).collect(),
            exposure: self.exposure.current(),
            sources: self.sources.own(),
            overdue: self.own_overdue(mesh, now),
        };
        if shared != *self.shared.as_ref().unwrap_or(&Shared::default()) {
            (self.shared, self.is_changed) = (Some(shared), true);
        }
    }
}
