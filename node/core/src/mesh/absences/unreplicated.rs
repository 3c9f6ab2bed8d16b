//! Finds the processes that have gone before any other node had their copies.

use std::collections::BTreeSet;

use super::{Absences, Entry, Process, REPAIR, Stored};
use crate::mesh::{DOUBT, Instance, Mesh, Time};

/// A node that enters the ring exchanges its first copies within this time.
const EXCHANGE: Time = Time::from_secs(1);

/// The nodes that could have the replicas of a process when it went.
///
/// Invariant: a node that says that it could not have them does not count.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// The peers that seemed able to have them, if this node was not.
    others: Option<BTreeSet<Instance>>,
    missed_by: BTreeSet<Instance>,
    /// The peers, and this node as `None`, that were on standby then or just before. They had
    /// replicas only if no other node did.
    on_standby: BTreeSet<Option<Instance>>,
}

impl Witnesses {
    pub(super) fn note_peer(&mut self, peer: Instance, has_missed: bool) {
        match has_missed {
            true => self.missed_by.insert(peer),
            false => self.missed_by.remove(&peer),
        };
    }

    /// The process is back, and has merged its copies.
    pub(super) fn note_present(&mut self) {
        self.others = None;
    }

    /// Whether a peer could not have them, or this node, as `None`.
    pub(super) fn is_missed_by(&self, peer: Option<Instance>) -> bool {
        peer.map_or(self.others.is_some(), |it| self.missed_by.contains(&it))
    }

    pub(super) fn was_on_standby(&self, peer: Option<Instance>) -> bool {
        self.on_standby.contains(&peer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.others
            .as_ref()
            .is_some_and(|it| it.is_subset(&self.missed_by))
    }
}

impl Absences {
    /// All members have answered the claims of this node, for the ring of this mesh.
    pub(crate) fn note_claimed(&mut self, mesh: &Mesh) {
        let is_placed = mesh.own_standby().is_some() || mesh.ring.members().any(|it| it == mesh.me);
        self.has_claimed |= !self.own_entry.is_aside && is_placed;
    }

    /// Notes the witnesses of a process that has gone.
    pub(super) fn note_gone(&mut self, mesh: &Mesh, node: Instance) {
        self.note_standby(node);
        let one = &self.processes[&node];
        // A drain waits for any node that stays, however new it is.
        let has_left = one.has_left(mesh.state_of(node).standing());
        if one.witnesses.is_missed_by(None) && !has_left {
            return;
        }
        let present_at = one.presence.last();
        let has_met = has_left || one.presence.confirmed().is_some();
        let is_ready = has_met && !self.own_entry.is_aside && self.has_claimed;
        let was_paused = mesh
            .pause
            .is_some_and(|it| present_at < Some(it.resumed_at + DOUBT));
        // A drain does not wait for a node that it takes for dead.
        let was_skipped = (has_left || one.is_leaving)
            && one.presence.is_returning()
            && !self.repairs.is_drained(node);
        let has_replicas = |it: &Process| {
            // After a pause, all peers can seem to go together. The wait ends when one is back.
            let may_be_there = is_ready && !has_left && one.went_with(it);
            (it.gone_at.is_none() || may_be_there)
                && !it.entry.is_aside
                && (has_left || !it.entry.is_new(present_at))
        };
        let has_data = one.has_joined || one.is_leaving || one.stored == Stored::Intact;
        let others = self.processes.iter().filter(|it| has_replicas(it.1));
        let is_missed = has_data && (was_paused || was_skipped || !is_ready);
        let others = is_missed.then(|| others.map(|it| *it.0).collect());
        (self.processes.entry(node)).and_modify(|it| it.witnesses.others = others);
    }

    /// A standby often ends because the owners have gone, so later views cannot tell.
    fn note_standby(&mut self, gone: Instance) {
        let present_at = self.processes[&gone].presence.last();
        let peers = self
            .processes
            .iter()
            .map(|(node, it)| (Some(*node), &it.entry));
        let all = peers.chain([(None, &self.own_entry)]);
        let is_recent = |until: Time| present_at < Some(until.saturating_add(REPAIR));
        let found = all.filter(|(_, it)| it.standby_until.is_some_and(is_recent));
        let found = found.map(|(node, _)| node).collect();
        (self.processes.entry(gone)).and_modify(|it| it.witnesses.on_standby = found);
    }

    /// Whether a process that has gone may have had the only copy of something.
    pub(super) fn had_only_copy(&self, node: Instance, one: &Process) -> bool {
        let has_brought_last_copies = one.was_awaited && one.stored == Stored::Intact;
        one.witnesses.is_empty()
            || self.repairs.is_exposed(node, &self.sources)
            || has_brought_last_copies && one.entry.is_new(one.presence.last())
            || self.went_unmerged(one)
    }

    /// Whether a process has gone just after it brought its disk, to a mesh in which all
    /// have just started, and some without their copies.
    fn went_unmerged(&self, one: &Process) -> bool {
        let is_new = |it: &Entry| !it.is_settled(one.presence.last());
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
