//! Finds the processes that have gone before any other node had their copies.

use super::{Absences, Entry, Process, Stored};
use crate::mesh::{Instance, Mesh, Time};

/// A node that enters the ring exchanges its first copies within this time.
const EXCHANGE: Time = Time::from_secs(1);

impl Absences {
    /// All members have answered the claims of this node, for the ring of this mesh.
    pub(crate) fn note_claimed(&mut self, mesh: &Mesh) {
        let is_placed = mesh.own_standby().is_some() || mesh.ring.members().any(|it| it == mesh.me);
        self.has_claimed |= !self.own_entry.is_aside && is_placed;
    }

    /// Notes whether a process has gone while all others were starting or stopping.
    pub(super) fn note_gone(&mut self, mesh: &Mesh, node: Instance) {
        let one = &self.processes[&node];
        // A drain waits for any node that stays, however new it is.
        let has_left = one.has_left(mesh.state_of(node).standing());
        let has_replicas = |it: &Process| {
            it.gone_at.is_none()
                && !it.entry.is_aside
                && (has_left || !it.entry.is_new(one.heard_at))
        };
        let is_replicated = !self.own_entry.is_aside && self.has_claimed
            || self.processes.values().any(has_replicas);
        let has_data = one.has_joined || one.is_leaving || one.stored == Stored::Intact;
        (self.processes.entry(node)).and_modify(|it| it.went_alone = has_data && !is_replicated);
    }

    /// Whether a process that has gone may have had the only copy of something.
    pub(super) fn went_unreplicated(&self, one: &Process) -> bool {
        let has_brought_last_copies = one.was_awaited && one.stored == Stored::Intact;
        one.went_alone
            || has_brought_last_copies && one.entry.is_new(one.heard_at)
            || self.went_unmerged(one)
    }

    /// Whether a process has gone just after it brought its disk, to a mesh in which all
    /// have just started, and some without their copies.
    fn went_unmerged(&self, one: &Process) -> bool {
        let is_new = |it: &Entry| !it.is_settled(one.heard_at);
        let others = self
            .processes
            .values()
            .filter(|it| it.name != one.name && it.gone_at.is_none());
        let mut others = others.map(|it| &it.entry).chain([&self.own_entry]);
        let has_brought = one.entry.at.is_some() && one.stored == Stored::Intact;
        has_brought
            && one.entry.was_outside
            && is_new(&one.entry)
            && others.all(is_new)
            && self.losses.has_empty_member()
    }
}

impl Entry {
    /// Whether it had only just entered by then, or has done so later.
    fn is_new(&self, then: Option<Time>) -> bool {
        self.was_outside && self.at.is_some_and(|at| then < Some(at + EXCHANGE))
    }
}
