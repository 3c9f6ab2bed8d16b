//! Takes the steps of a drain.
//!
//! Nodes that stop at the same time must receive each other's messages, but must not wait for each
//! other for ever. So each node announces when it has handed off its data and messages. It keeps
//! accepting messages, and stops when the other draining nodes have announced the same. A node
//! announces this even while its workers are busy, or a long job would delay the other drains.
//! Only if the whole mesh stops, the owners must stay for the outcomes of those jobs.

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
    /// Some client has not yet received the messages that were queued for it when the drain began.
    pub are_behind: bool,
    /// Back-pressure keeps this node from reading the socket of some publisher or pusher.
    pub has_throttled_senders: bool,
    /// A publisher or pusher that [`Act::StopSenders`] has begun to disconnect is still connected.
    pub has_stopped_senders: bool,
    /// Connections through tunnels are open.
    pub has_tunnels: bool,
    /// Some REQ socket, or some requester at an endpoint, is expected to send one more request
    /// before the drain disconnects it.
    pub has_callers: bool,
    /// When the oldest open request of a plain requester was made. Those that are already its last
    /// request do not count.
    pub oldest_call: Option<Time>,
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// Every client has disconnected, or the drain has waited long enough for it.
    pub are_flushed: bool,
}

/// What a drain has stopped waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abandoned {
    /// The tasks that workers still had.
    pub jobs: usize,
    /// The requests that get no reply.
    pub requests: usize,
    /// The edges that have not moved to another node.
    pub edges: usize,
}

/// Whether a drain ends without a hand-off, and whether the mesh continues without that data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unmoved {
    /// This node has tasks or values that stay on its disk, because no other node can take them.
    pub is_on_disk: bool,
    /// The members that keep running, although they could not take that data. Silent members do
    /// not count, because this node may be the last one.
    pub running_members: usize,
}

/// The state of a draining node.
///
/// Invariant: when the drain waits for clients' work or for other draining nodes, it ignores work
/// and drains that begin during that wait. They could otherwise prolong it for ever.
#[derive(Debug)]
pub(super) struct Drain {
    steps: Steps,
    /// The drain waits for the replies to all service requests that were made up to this time.
    requests_until: Time,
    pause: Option<Pause>,
    senders: Senders,
    awaited: Vec<Instance>,
    has_announced: bool,
    hold: Option<Hold>,
    /// What the debug log last named as the drain's wait.
    logged_wait: &'static str,
    /// The jobs and edges that were left when the node began to disconnect them.
    abandoned_jobs: Option<usize>,
    abandoned_edges: Option<usize>,
}

/// Why a drain keeps serving its clients, although its current step may be complete.
#[derive(Clone, Copy, Debug)]
enum Hold {
    /// A request without a deadline waits for a worker to return.
    Worker,
    /// The node cannot exit before its disk is done, which takes seconds after a large backlog.
    Disk,
}

/// The state of the publishers and pushers during a drain.
#[derive(Debug, Default)]
struct Senders {
    /// When the drain last noted how much its publishers and pushers had sent. After
    /// `SENDER_STUCK_AFTER`, it checks whether all of that was forwarded, and resets this to
    /// `None`.
    marked_at: Option<Time>,
    /// At the last check, the drain was still disconnecting some publishers or pushers. So they may
    /// have sent more messages that the drain must wait for.
    were_closing: bool,
    are_all_closing: bool,
    are_pushers_stopped: bool,
    are_all_stopped: bool,
}

impl Senders {
    /// Decides whether the drain disconnects publishers or pushers early. It does if new tasks
    /// would be lost with this node, or if their messages get stuck while the drain `is_waiting`
    /// for running jobs or slow readers.
    fn review(&mut self, core: &mut Core, is_waiting: bool, now: Time) -> Option<Act> {
        if core.would_lose_tasks() && !self.are_pushers_stopped {
            self.are_pushers_stopped = true;
            return Some(Act::StopPushers);
        }
        if !is_waiting {
            return None;
        }

        let Some(marked_at) = self.marked_at else {
            core.mark_sent(now);
            self.marked_at = Some(now);
            return None;
        };
        if now < marked_at + SENDER_STUCK_AFTER {
            return None;
        }

        self.marked_at = None;
        if core.has_forwarded_marked() {
            None
        } else {
            Some(Act::StopSenders)
        }
    }

    /// Once the publishers and pushers that the drain is closing have disconnected, notes how much
    /// clients have sent. The drain then waits until other nodes have all of it.
    fn mark_sent_once_closed(&mut self, core: &mut Core, connections: Connections, now: Time) {
        let is_any_left = self.are_all_closing && connections.has_publishers;
        let are_closing = connections.has_stopped_senders || is_any_left;
        let have_closed = self.were_closing && !are_closing;
        self.were_closing = are_closing;

        if have_closed {
            core.mark_sent(now);
            self.marked_at = None;
        }
    }
}

impl Drain {
    /// Tells the core that this node is leaving, and starts the steps of a drain that is limited by
    /// `timeout`.
    pub(super) fn begin(core: &mut Core, timeout: Time, now: Time) -> Self {
        let steps = Steps::begin(now).within(timeout);
        core.limit_edge_moves(steps.wait_deadline(), now);
        core.handle(Input::Leaving, now);
        core.mark_sent(now);
        Self {
            steps,
            requests_until: now,
            pause: None,
            senders: Senders::default(),
            awaited: Vec::new(),
            has_announced: false,
            hold: None,
            logged_wait: "",
            abandoned_jobs: None,
            abandoned_edges: None,
        }
    }

    /// Takes the steps that are due, and returns the next action for the driver.
    pub(super) fn advance(
        &mut self,
        core: &mut Core,
        members: Option<&Members>,
        connections: Connections,
        now: Time,
    ) -> Option<Act> {
        let act = self.next_act(core, members, connections, now);

        let decisions = &mut core.base.context.decisions;
        let wait = self.waits_for();
        if let Some(act) = act {
            decisions.note(|| format!("drain: {}", act.describe()));
        } else if self.logged_wait != wait {
            self.logged_wait = wait;
            if !wait.is_empty() {
                decisions.note(|| format!("drain: its next step waits for {wait}"));
            }
        }
        act
    }

    /// Returns the next action of the drain, or `None` if it has to wait.
    fn next_act(
        &mut self,
        core: &mut Core,
        members: Option<&Members>,
        connections: Connections,
        now: Time,
    ) -> Option<Act> {
        self.senders.mark_sent_once_closed(core, connections, now);
        let is_mesh_stopping = !core.mesh().live().is_empty() && !core.mesh().has_successor();
        if is_mesh_stopping && !self.senders.are_all_stopped {
            self.senders.are_all_stopped = true;
            core.base.patterns.router.refuse_values();
            return Some(Act::StopAllSenders);
        }
        if let Some(time) = self.steps.slow_call_since(now)
            && connections.oldest_call.is_some_and(|at| at <= time)
        {
            return Some(Act::StopCallers(time));
        }

        self.hold = self.find_hold(core, now);
        match (self.pause, self.hold) {
            // The node of that worker may wait for a worker of this one in turn.
            (Some(_), Some(Hold::Worker)) => core.pause_workers(Pause::Nobody, now),
            (Some(pause), _) => core.pause_workers(pause, now),
            (None, _) => {}
        }
        if connections.has_callers {
            self.requests_until = now;
        }
        let others: Vec<_> = members.into_iter().flat_map(Members::handing_off).collect();
        let facts = self.facts(core, &others, connections);
        let act = match self.hold {
            Some(_) => None,
            None => self.steps.advance(&facts, now),
        };
        let Some(act) = act else {
            let has_handed_off = !facts.is_in_view && facts.has_moved && facts.do_senders_flow();
            let needs_owners = is_mesh_stopping && !facts.has_finished_jobs;
            if has_handed_off && !needs_owners && !self.has_announced {
                self.has_announced = true;
                return Some(Act::AnnounceHandOff);
            }
            return self.senders.review(core, self.steps.awaits_clients(), now);
        };
        invariant(
            "a node withdraws and leaves only when it is drained",
            || !matches!(act, Act::Withdraw | Act::Leave) || core.is_drained(),
        );
        self.perform(core, act, others, now);
        Some(act)
    }

    fn find_hold(&self, core: &Core, now: Time) -> Option<Hold> {
        let expects_worker = || core.services().expects_worker(self.requests_until, now);
        if self.steps.may_await_worker(now) && expects_worker() {
            Some(Hold::Worker)
        } else if self.steps.may_await_disk(now) && core.is_erasing() {
            Some(Hold::Disk)
        } else {
            None
        }
    }

    /// Carries out the part of an action that concerns the core and the drain. The driver does the
    /// rest.
    fn perform(&mut self, core: &mut Core, act: Act, others: Vec<Instance>, now: Time) {
        match act {
            Act::MarkSent => {
                core.mark_sent(now);
                core.base.patterns.queues.hurry(LastTasks::Marked, now);
            }
            Act::AnnounceHandOff => {
                self.awaited = others;
                self.has_announced = true;
                self.requests_until = now;
            }
            Act::CloseCallers => self.requests_until = now,
            Act::PauseSlowWorkers => {
                self.pause = Some(Pause::SlowSince(now));
                self.requests_until = now;
            }
            Act::PauseWorkers => self.pause = Some(Pause::AllSince(now)),
            Act::CloseSenders => {
                core.base.patterns.queues.hurry(LastTasks::OfSenders, now);
                self.senders.are_all_closing = true;
                self.senders.were_closing = true;
            }
            Act::RetireWorkers => {
                self.abandoned_jobs = Some(core.queues().workers().jobs());
                core.handle(Input::Retiring, now);
            }
            Act::Withdraw => {
                self.abandoned_edges = Some(core.unmoved_edges());
                core.handle(Input::Withdrawal, now);
            }
            Act::StopSenders
            | Act::StopPushers
            | Act::StopAllSenders
            | Act::StopCallers(_)
            | Act::CloseTunnels
            | Act::CloseSubscribers
            | Act::Leave => {}
        }
    }

    /// Collects the conditions that decide whether a step is complete. `others` are the members
    /// that are handing off their data, too.
    fn facts(&self, core: &Core, others: &[Instance], connections: Connections) -> Facts {
        let mesh = core.mesh();
        let services = core.services();

        let is_awaited = |it: &Instance| self.awaits(*it) && mesh.is_awaited(*it);
        Facts {
            is_in_view: !mesh.live().is_empty() && mesh.is_in_ring(),
            has_moved: core.has_moved(),
            has_finished_jobs: core.queues().workers().jobs() + core.jobs_of_hub() == 0,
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
            is_interest_known: core.router().is_withdrawn(core.sessions())
                && !core.has_requests_in_transit(),
            sent_away: connections.are_flushed,
        }
    }

    pub(super) fn awaits(&self, other: Instance) -> bool {
        self.awaited.contains(&other)
    }

    pub(super) fn waits_for(&self) -> &'static str {
        match self.hold {
            Some(Hold::Disk) => "its disk to erase what it has handed off",
            Some(Hold::Worker) => "a worker for the requests of its clients",
            None => self.steps.waits_for(),
        }
    }

    pub(super) fn abandoned(&self, core: &Core) -> Abandoned {
        Abandoned {
            jobs: self
                .abandoned_jobs
                .unwrap_or_else(|| core.queues().workers().jobs())
                + core.jobs_of_hub(),
            requests: core.services().abandoned() + core.services().unfinished(),
            edges: self.abandoned_edges.unwrap_or_else(|| core.unmoved_edges()),
        }
    }
}
