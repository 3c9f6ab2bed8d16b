//! Which nodes with disks have not replaced their lost replicas yet. That can take any time, so
//! each says so itself.

use std::collections::BTreeMap;

use super::{Absences, Process};
use crate::mesh::{DOUBT, Instance, Mesh, Time};

/// Invariant: a repair begins only if a member goes or none is left. When one joins, former
/// replicas stay until the new ones are complete.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    is_own_open: bool,
    /// This node has handed everything off.
    is_drained: bool,
    peers: BTreeMap<Instance, Repair>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repair {
    Announced,
    /// The end of a short one may be on its way when the node fails.
    Since(Time),
    Lasting,
    /// The node has been away itself, and the others have replaced its copies.
    Ignored,
}

impl Repairs {
    pub(super) fn is_own_open(&self) -> bool {
        self.is_own_open
    }

    pub(super) fn is_lasting(&self, peer: Instance) -> bool {
        self.peers.get(&peer) == Some(&Repair::Lasting)
    }

    pub(super) fn note_peer(&mut self, peer: Instance, is_repairing: bool) {
        match is_repairing {
            true => _ = self.peers.entry(peer).or_insert(Repair::Announced),
            false => _ = self.peers.remove(&peer),
        }
    }

    pub(super) fn observe(&mut self, all: &BTreeMap<Instance, Process>, mesh: &Mesh, now: Time) {
        self.peers.retain(|peer, repair| {
            let contact = mesh.contacts.get(peer);
            let Some(process) = all.get(peer) else {
                return contact.is_some();
            };
            let (is_gone, heard_at) = (
                process.gone_at.is_some(),
                contact.and_then(|it| it.heard_at()),
            );
            // Of two nodes that were apart, each has served alone.
            let has_third = mesh.live.iter().any(|it| it != peer);
            *repair = match *repair {
                Repair::Announced | Repair::Since(_) if is_gone && has_third => Repair::Ignored,
                Repair::Announced | Repair::Since(_) if is_gone => Repair::Announced,
                Repair::Announced if has_third && process.presence.is_returning() => {
                    Repair::Ignored
                }
                Repair::Announced => Repair::Since(now),
                Repair::Since(at) if heard_at >= Some(at + DOUBT) => Repair::Lasting,
                same => same,
            };
            true
        });
    }
}

impl Absences {
    /// This node has handed everything off.
    pub(crate) fn note_drained(&mut self) {
        self.repairs.is_drained = true;
    }

    /// Begins or ends the repair of this node. Returns whether it has done either.
    pub(crate) fn check_repair(
        &mut self,
        mesh: &Mesh,
        has_lost_member: bool,
        has_only_copies: impl FnOnce() -> bool,
    ) -> bool {
        let repairs = &mut self.repairs;
        let has_ended = repairs.is_drained || mesh.stops_on_disk();
        let is_alone = || mesh.live.is_empty() && mesh.ring.members().any(|it| it == mesh.me);
        let may_lack = repairs.is_own_open || has_lost_member;
        let is_open = mesh.has_own_disk
            && mesh.all_speak_13()
            && !has_ended
            && (is_alone() || may_lack && has_only_copies());
        std::mem::replace(&mut repairs.is_own_open, is_open) != is_open
    }
}
