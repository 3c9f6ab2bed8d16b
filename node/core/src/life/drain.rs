//! Takes the steps of a drain.
//!
//! Nodes that stop at the same time must not wait for each other for ever, but must also receive
//! each other's messages. So each announces when it has handed everything over, keeps accepting
//! messages from the others, and stops when all stopping nodes have made this announcement.
//! It does not wait for its workers with that, or a long job would hold up the other drains, too.

use super::members::Members;
use super::steps::{Act, Facts, Steps};
use crate::core::{Core, Input};
use crate::mesh::{Instance, Time};

/// What only the driver knows about the clients of a draining node.
#[derive(Clone, Copy, Debug)]
pub struct Connections {
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// Every client has disconnected, or has been sent everything and had the time to close.
    pub are_flushed: bool,
}

/// Invariant: it waits only for the nodes that were draining when its own work was done, or else
/// overlapping drains could prolong it for ever.
#[derive(Debug)]
pub(super) struct Drain {
    steps: Steps,
    awaited: Vec<Instance>,
    has_announced: bool,
}

impl Drain {
    pub(super) fn begin(now: Time) -> Self {
        Self {
            steps: Steps::begin(now),
            awaited: Vec::new(),
            has_announced: false,
        }
    }

    pub(super) fn advance(
        &mut self,
        core: &mut Core,
        members: Option<&Members>,
        connections: Connections,
        now: Time,
    ) -> Option<Act> {
        let mesh = core.mesh();
        let others = || members.into_iter().flat_map(Members::handing_off);
        let facts = Facts {
            is_in_view: !mesh.live().is_empty() && mesh.is_in_ring(),
            has_publishers: connections.has_publishers,
            is_drained: core.is_drained(),
            others_have_handed_on: !others().any(|it| self.awaits(it) && mesh.is_awaited(it)),
            is_interest_known: core.router().is_withdrawn(),
            sent_away: connections.are_flushed,
        };
        let Some(act) = self.steps.advance(&facts, now) else {
            let may_announce = !self.has_announced && !facts.is_in_view && !facts.has_publishers;
            let announces = may_announce && has_handed_off(core);
            self.has_announced |= announces;
            return announces.then_some(Act::AnnounceHandOff);
        };
        match act {
            Act::AnnounceHandOff => (self.awaited, self.has_announced) = (others().collect(), true),
            Act::Withdraw => core.handle(Input::Withdrawal, now),
            Act::Leave => {}
        }
        Some(act)
    }

    pub(super) fn awaits(&self, other: Instance) -> bool {
        self.awaited.contains(&other)
    }

    pub(super) fn waits_for(&self) -> &'static str {
        self.steps.waits_for()
    }
}

/// Whether only jobs and requests are left, for which a node needs no other one that drains.
fn has_handed_off(core: &Core) -> bool {
    let has_moved_copies = core.queues().has_handed_off() && core.kept().is_drained();
    has_moved_copies && core.router().is_drained() && core.is_disk_drained()
}
