//! Whether this node has the only copy of something. That can last any time, so it tells its peers.

use bincode::{Decode, Encode};

use super::{Absences, Doubts, Stored};
use crate::mesh::Mesh;

/// What the mesh would lack without a node, as that node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum Exposure {
    /// Nothing: its copies have replicas.
    #[default]
    Replicated,
    /// It has lost replicas, and has no new ones yet. They still exist if it was away itself.
    Repairing,
    /// It has data that no running node has ever had: it has acked that alone, or has started with
    /// a disk that was alone or is awaited.
    Unmerged,
    /// Nothing, even if a peer still names it as a source: it has handed off all on its disk.
    Drained,
}

/// What the core knows about the data of this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holdings {
    /// A member has gone since the last check.
    pub(crate) has_lost_member: bool,
    /// It has yet to merge its disk.
    pub(crate) is_restoring: bool,
    /// A number that grows when it stores values or commits tasks for its own clients.
    pub(crate) writes: u64,
}

/// Invariant: a member that joins exposes nothing, because former replicas stay until the new ones
/// are complete.
#[derive(Debug, Default)]
pub(super) struct OwnExposure {
    current: Exposure,
    /// This node has handed everything off.
    is_drained: bool,
    /// The state at the last check.
    writes: u64,
    was_alone: bool,
}

impl OwnExposure {
    pub(super) fn current(&self) -> Exposure {
        self.current
    }
}

impl Absences {
    /// This node has handed everything off.
    pub(crate) fn note_drained(&mut self) {
        self.exposure.is_drained = true;
    }

    /// This node starts with data that the others may lack.
    pub(crate) fn note_unmerged(&mut self) {
        self.exposure.current = Exposure::Unmerged;
    }

    /// A peer has these doubts before this node has joined.
    pub(crate) fn note_doubts_at_start(&mut self, doubts: &Doubts) {
        let is_awaited = doubts.awaited.iter().any(|it| it.0 == self.own_name);
        if is_awaited && self.losses.own() == Stored::Intact {
            self.note_unmerged();
        }
    }

    /// Judges the exposure of this node. Returns whether it has changed.
    pub(crate) fn check_exposure(
        &mut self,
        mesh: &Mesh,
        holdings: Holdings,
        has_only_copies: impl FnOnce() -> bool,
    ) -> bool {
        let (own, is_alone) = (&mut self.exposure, mesh.live.is_empty());
        let has_acked_alone = (is_alone || own.was_alone) && holdings.writes != own.writes;
        (own.writes, own.was_alone) = (holdings.writes, is_alone);
        let is_unmerged = has_acked_alone || own.current == Exposure::Unmerged;
        let may_lack =
            is_unmerged || own.current == Exposure::Repairing || holdings.has_lost_member;
        let serves_alone = is_alone && mesh.ring.members().any(|it| it == mesh.me);
        let is_exposed = !(own.is_drained || mesh.stops_on_disk())
            && (serves_alone
                || is_unmerged && holdings.is_restoring
                || may_lack && has_only_copies());
        let exposure = match is_exposed {
            true if is_unmerged => Exposure::Unmerged,
            true => Exposure::Repairing,
            false if own.is_drained && mesh.has_own_disk => Exposure::Drained,
            false => Exposure::Replicated,
        };
        std::mem::replace(&mut own.current, exposure) != exposure
    }
}
