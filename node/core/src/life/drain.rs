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
#[derive(Clone, Copy, Debug, Default)]
pub struct Connections {
    /// A client lacks messages that waited for it when the drain began.
    pub are_behind: bool,
    /// A publisher or pusher is not being read.
    pub has_throttled_senders: bool,
    /// One that was stopped by [`Act::StopSenders`] is still connected.
    pub has_stopped_senders: bool,
    /// Connections through tunnels are open.
    pub has_tunnels: bool,
    /// A plain requester is expected to send its last request.
    pub has_callers: bool,
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// Every client has disconnected, or has had its time to do so.
    pub are_flushed: bool,
}

/// Invariant: it waits only for work and drains that began before the wait did. Otherwise, busy
/// clients or overlapping drains could prolong it for ever.
#[derive(Debug)]
pub(super) struct Drain {
    steps: Steps,
    began_at: Time,
    /// It waits for the requests that plain requesters have made until then.
    last_calls_at: Time,
    awaited: Vec<Instance>,
    has_announced: bool,
}

impl Drain {
    pub(super) fn begin(core: &mut Core, timeout: Time, now: Time) -> Self {
        core.handle(Input::Leaving, now);
        core.mark_sent(now);
        Self {
            steps: Steps::begin(now).within(timeout),
            began_at: now,
            last_calls_at: now,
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
        if connections.has_stopped_senders {
            core.mark_sent(now);
        }
        if connections.has_callers {
            self.last_calls_at = now;
        }
        let others = Vec::from_iter(members.into_iter().flat_map(Members::handing_off));
        let facts = self.facts(core, &others, connections);
        let Some(act) = self.steps.advance(&facts, now) else {
            let has_handed_off = !facts.is_in_view && facts.has_moved && facts.has_forwarded;
            let announces = has_handed_off && !self.has_announced;
            self.has_announced |= announces;
            return announces.then_some(Act::AnnounceHandOff);
        };
        match act {
            Act::MarkSent => core.mark_sent(now),
            Act::AnnounceHandOff => (self.awaited, self.has_announced) = (others, true),
            Act::CloseCallers => self.last_calls_at = now,
            Act::RetireWorkers => core.handle(Input::Retiring, now),
            Act::Withdraw => core.handle(Input::Withdrawal, now),
            Act::StopSenders | Act::CloseTunnels | Act::CloseSenders | Act::Leave => {}
        }
        Some(act)
    }

    fn facts(&self, core: &Core, others: &[Instance], connections: Connections) -> Facts {
        let (mesh, services) = (core.mesh(), core.services());
        let is_sending = connections.has_throttled_senders || connections.has_stopped_senders;
        let is_awaited = |it: &Instance| self.awaits(*it) && mesh.is_awaited(*it);
        Facts {
            is_in_view: !mesh.live().is_empty() && mesh.is_in_ring(),
            has_moved: core.has_moved(),
            has_finished_work: !core.has_jobs() && !services.has_requests_from(self.began_at),
            has_delivered: !connections.are_behind,
            has_forwarded: !is_sending && core.has_forwarded_marked(),
            others_have_handed_on: !others.iter().any(is_awaited),
            has_tunnels: connections.has_tunnels,
            has_callers: connections.has_callers
                || services.has_plain_calls_from(self.last_calls_at),
            has_busy_workers: services.is_serving_since(Time::MAX)
                || core.queues().has_busy_workers(),
            has_publishers: connections.has_publishers || connections.has_callers,
            is_drained: core.is_drained(),
            is_interest_known: core.router().is_withdrawn(),
            sent_away: connections.are_flushed,
        }
    }

    pub(super) fn awaits(&self, other: Instance) -> bool {
        self.awaited.contains(&other)
    }

    pub(super) fn waits_for(&self) -> &'static str {
        self.steps.waits_for()
    }
}
