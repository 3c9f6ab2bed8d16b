//! Finds the members that are listed but absent, and judges whether the mesh may lack their data.

use zmesh_core::core::Core;
use zmesh_core::mesh::{Copies, Instance};
use zmesh_gossip::{Member, Standby, State};

use crate::gossip::view::View;

/// What one node knows about the dead and the unreachable members.
#[derive(Debug, Default)]
pub(super) struct Absent {
    /// The absent members that may have held the last copy of some data.
    pub(super) with_last_copies: Vec<String>,
    /// All absent members, or none if the copies of each are known to be replaced. The replicas
    /// cover the loss of a single member, so data is in doubt only if two are absent.
    pub(super) doubted: Vec<String>,
    /// Whether two or more members are doubted, and no operator has accepted the loss of their
    /// data.
    pub(super) is_open: bool,
    /// Whether the doubt may be resolved within seconds.
    pub(super) is_undecided: bool,
}

impl Absent {
    /// Examines the dead and unreachable members, and whether data may be missing without them.
    pub(super) fn judge(view: &View, core: &Core) -> Self {
        let members = view
            .membership
            .members
            .iter()
            .map(|it| &it.member)
            .filter(|it| it.state == State::Dead || is_unreachable(it));
        let mut absent = Self::default();
        let mut is_doubted = false;
        for member in members {
            let copies = core.copies_of(Instance(member.nonce));
            // A dead member counts as replaced only by its mark, which also reaches the nodes that
            // cannot judge this themselves.
            let is_replaced =
                member.is_replaced() || (member.is_live() && copies == Copies::Replaced);
            if !is_replaced {
                is_doubted = true;
                absent.is_open |= copies != Copies::Missing || core.is_loss_open(&member.name);
                absent.is_undecided |= matches!(copies, Copies::Undecided | Copies::Replaced);
            }
            if copies == Copies::Missing {
                absent.with_last_copies.push(member.name.clone());
            }
            absent.doubted.push(member.name.clone());
        }

        if !is_doubted {
            absent.doubted.clear();
        }
        absent.is_open &= absent.doubted.len() > 1;
        absent.is_undecided &= absent.is_open && absent.with_last_copies.is_empty();
        absent
    }
}

pub(super) fn is_unreachable(member: &Member) -> bool {
    member.is_live() && member.standby() == Some(Standby::Unreachable)
}
