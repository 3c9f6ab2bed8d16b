//! Takes the steps of a drain.
//!
//! Nodes that stop at the same time must not wait for each other for ever, but must also receive
//! each other's messages. So each announces when it has handed everything over, keeps accepting
//! messages from the others, and stops when all stopping nodes have made this announcement.
//! It does not wait for its workers with that, or a long job would hold up the other drains, too.

use super::members::Members;
use super::steps::{Act, Facts, Steps};
use super::timers::SENDER_STUCK_AFTER;
use crate::core::{Core, Input};
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::queues::LastTasks;
use crate::services::Pause;

/// The facts about a draining node's clients that only the driver knows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connections {
    /// A client lacks messages that waited for it when the drain began.
    pub are_behind: bool,
    /// A publisher or pusher is not being read.
    pub has_throttled_senders: bool,
    /// A sender that was stopped by [`Act::StopSenders`] is still connected.
    pub has_stopped_senders: bool,
    /// Connections through tunnels are open.
    pub has_tunnels: bool,
    /// A REQ socket or a requester at an endpoint is expected to send its last request.
    pub has_callers: bool,
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// Every client has disconnected, or has had its time to do so.
    pub are_flushed: bool,
}

/// The state of a draining node.
///
/// Invariant: a drain waits only for work and drains that began before the wait did. Otherwise,
/// busy clients or overlapping drains could prolong it for ever.
#[derive(Debug)]
pub(super) struct Drain {
    steps: Steps,
    /// The drain waits for the requests that were made until this time.
    requests_until: Time,
    pause: Option<Pause>,
    senders: Senders,
    awaited: Vec<Instance>,
    has_announced: bool,
}

/// The state of the publishers and pushers during a drain.
#[derive(Debug, Default)]
struct Senders {
    /// When the drain noted how far the senders had sent, to check later whether those messages are
    /// stuck. `None` after that check.
    marked_at: Option<Time>,
    /// Some senders were being disconnected at the last check, so more of their messages can have
    /// come.
    were_closing: bool,
    are_all_closing: bool,
    are_pushers_stopped: bool,
    are_all_stopped: bool,
}

impl Senders {
    /// Decides whether to disconnect senders early, because their messages would be lost or pile up
    /// during a long wait.
    fn review(&mut self, core: &mut Core, is_waiting: bool, now: Time) -> Option<Act> {
        if core.would_lose_tasks() && !std::mem::replace(&mut self.are_pushers_stopped, true) {
            return Some(Act::StopPushers);
        } else if !is_waiting {
            return None;
        } else if self.marked_at.is_none() {
            core.mark_sent(now);
            self.marked_at = Some(now);
        }
        self.marked_at
            .take_if(|at| now >= *at + SENDER_STUCK_AFTER)?;
        (!core.has_forwarded_marked()).then_some(Act::StopSenders)
    }

    /// Once the stopped senders have disconnected, marks their last messages, so that the drain
    /// waits for them.
    fn follow(&mut self, core: &mut Core, connections: Connections, now: Time) {
        let is_any_left = self.are_all_closing && connections.has_publishers;
        let are_closing = connections.has_stopped_senders || is_any_left;
        if std::mem::replace(&mut self.were_closing, are_closing) && !are_closing {
            core.mark_sent(now);
            self.marked_at = None;
        }
    }
}

impl Drain {
    pub(super) fn begin(core: &mut Core, timeout: Time, now: Time) -> Self {
        core.handle(Input::Leaving, now);
        core.mark_sent(now);
        Self {
            steps: Steps::begin(now).within(timeout),
            requests_until: now,
            pause: None,
            senders: Senders::default(),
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
        self.senders.follow(core, connections, now);
        let do_all_stop = !core.mesh().live().is_empty() && !core.mesh().has_successor();
        if do_all_stop && !std::mem::replace(&mut self.senders.are_all_stopped, true) {
            core.base.patterns.router.refuse_values();
            return Some(Act::StopAllSenders);
        }
        if let Some(pause) = self.pause {
            core.pause_workers(pause, now);
        }
        if connections.has_callers {
            self.requests_until = now;
        }
        let others = Vec::from_iter(members.into_iter().flat_map(Members::handing_off));
        let facts = self.facts(core, &others, connections);
        let Some(act) = self.steps.advance(&facts, now) else {
            let has_handed_off = !facts.is_in_view && facts.has_moved && facts.do_senders_flow();
            let announces = has_handed_off && !self.has_announced;
            self.has_announced |= announces;
            let act = announces.then_some(Act::AnnounceHandOff);
            return act.or_else(|| self.senders.review(core, self.steps.awaits_clients(), now));
        };
        invariant(
            "a node withdraws and leaves only when it is drained",
            || !matches!(act, Act::Withdraw | Act::Leave) || core.is_drained(),
        );
        match act {
            Act::MarkSent => {
                core.mark_sent(now);
                core.base.patterns.queues.hurry(LastTasks::Marked, now);
            }
            Act::AnnounceHandOff => (self.awaited, self.has_announced) = (others, true),
            Act::CloseCallers => self.requests_until = now,
            Act::PauseSlowWorkers => {
                (self.pause, self.requests_until) = (Some(Pause::SlowSince(now)), now)
            }
            Act::PauseWorkers => self.pause = Some(Pause::AllSince(now)),
            Act::CloseSenders => {
                core.base.patterns.queues.hurry(LastTasks::OfSenders, now);
                (self.senders.are_all_closing, self.senders.were_closing) = (true, true)
            }
            Act::RetireWorkers => core.handle(Input::Retiring, now),
            Act::Withdraw => core.handle(Input::Withdrawal, now),
            Act::StopSenders
            | Act::StopPushers
            | Act::StopAllSenders
            | Act::CloseTunnels
            | Act::CloseSubscribers
            | Act::Leave => {}
        }
        Some(act)
    }

    fn facts(&self, core: &Core, others: &[Instance], connections: Connections) -> Facts {
        let (mesh, services) = (core.mesh(), core.services());

        let is_awaited = |it: &Instance| self.awaits(*it) && mesh.is_awaited(*it);
        Facts {
            is_in_view: !mesh.live().is_empty() && mesh.is_in_ring(),
            has_moved: core.has_moved(),
            has_finished_jobs: !core.has_jobs(),
            has_long_requests: services.has_requests_from(self.requests_until),
            has_delivered: !connections.are_behind,
            has_forwarded: !connections.has_stopped_senders && core.has_forwarded_marked(),
            others_have_handed_on: !others.iter().any(is_awaited),
            has_throttled_senders: connections.has_throttled_senders,
            has_tunnels: connections.has_tunnels,
            has_callers: connections.has_callers
                || services.has_plain_calls_from(self.requests_until),
            has_busy_workers: services.needs_workers(),
            has_publishers: connections.has_publishers
                || connections.has_callers
                || services.has_local_calls(),
            is_drained: core.is_drained(),
            is_interest_known: core.router().is_withdrawn(core.sessions()),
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
