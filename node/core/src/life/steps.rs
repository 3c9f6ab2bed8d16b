//! The steps of a drain in order, and the condition for each next step.
//!
//! A draining node serves its clients while it waits, and disconnects them as late as possible. The
//! programs on its host have no other node, so they stall until the node has restarted.

use super::timers::{DRAIN_RESERVE, SENDER_STUCK_AFTER, WITHDRAWAL_TIMEOUT};
use crate::mesh::Time;

/// What a drain says that it waits for, while its workers finish their tasks.
pub const RUNNING_JOBS: &str = "running jobs";

/// The facts that decide whether a drain can take its next step.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// This draining node is still in the ring, so its peers may treat it as an owner of
    /// partitions.
    pub is_in_view: bool,
    /// Other nodes have taken over this node's tasks, values and edges.
    pub has_moved: bool,
    /// This node's workers have ended the tasks that they were running when the drain began.
    pub has_finished_jobs: bool,
    /// This node's clients have received the messages that were queued for them when the drain
    /// began.
    pub has_delivered: bool,
    /// Other nodes have received all that this node's publishers and pushers had sent when the
    /// drain last noted their progress.
    pub has_forwarded: bool,
    /// Back-pressure keeps this node from reading some publisher or pusher, so more messages wait
    /// in that client's socket.
    pub has_throttled_senders: bool,
    /// The other draining nodes that this node waits for have announced that their hand-offs are
    /// complete.
    pub others_have_handed_on: bool,
    /// A service request from before the current step of the drain is still unanswered. Any request
    /// at a worker that the drain has paused for being slow counts, too.
    pub has_long_requests: bool,
    /// Connections through tunnels are open.
    pub has_tunnels: bool,
    /// Some REQ socket, or some requester at an endpoint, has yet to get its last reply. The drain
    /// disconnects it after that reply.
    pub has_callers: bool,
    /// A worker of this node is handling a service request, or a client of this node waits for a
    /// service that such a worker offers.
    pub has_busy_workers: bool,
    /// Publishers or pushers are still connected, or requesters still need this node for their last
    /// requests.
    pub has_publishers: bool,
    /// The core has no unfinished work and no unacked messages.
    pub is_drained: bool,
    /// Every linked peer knows that this node has removed its subscriptions. The peers' last
    /// messages for those subscriptions have arrived here, and this node's last replies there.
    pub is_interest_known: bool,
    /// Every client has disconnected, or the drain has waited long enough for it.
    pub sent_away: bool,
}

impl Facts {
    pub(super) fn do_senders_flow(&self) -> bool {
        self.has_forwarded && !self.has_throttled_senders
    }
}

/// An action that a draining node must take, usually between two steps of its drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Note how much the publishers and pushers have sent so far, so that the drain can wait until
    /// other nodes have all of it.
    MarkSent,
    /// Disconnect the publishers and pushers that back-pressure blocks, or whose tasks are stuck at
    /// this node.
    StopSenders,
    /// Disconnect all pushers, because their new tasks would be lost when this node stops.
    StopPushers,
    /// Disconnect all publishers and pushers, because the whole mesh stops. The other nodes leave
    /// once this node has announced its hand-off, so later messages could not reach them.
    StopAllSenders,
    /// Disconnect the plain requesters after their next reply, if they have waited for it since
    /// this time. The drain would end before another such request.
    StopCallers(Time),
    /// Tell the other nodes that this node has handed off its data and forwarded its clients'
    /// messages. Other draining nodes wait for this news.
    AnnounceHandOff,
    /// Give slow workers no more requests.
    PauseSlowWorkers,
    /// Close the connections through tunnels.
    CloseTunnels,
    /// Disconnect each REQ socket, and each requester at an endpoint, after its next reply. This
    /// comes before this node's workers are paused, because the replies may need them.
    CloseCallers,
    /// Give workers only the requests that clients of this node wait for.
    PauseWorkers,
    /// Accept no more clients, and disconnect those that publish or push.
    CloseSenders,
    /// Give this node's workers no more tasks or requests.
    RetireWorkers,
    /// Remove the subscriptions of this node's clients. Disconnect each client that is not a
    /// subscriber as soon as it is idle.
    Withdraw,
    /// Disconnect each subscriber when it has read its messages.
    CloseSubscribers,
    /// Announce that this node leaves the mesh, because its drain is complete.
    Leave,
}

impl Act {
    /// Describes the action for the debug log.
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::MarkSent => "notes how much its clients have sent",
            Self::StopSenders => "disconnects the senders whose messages are stuck",
            Self::StopPushers => "disconnects the pushers, whose new tasks would be lost",
            Self::StopAllSenders => "disconnects all senders, because the whole mesh stops",
            Self::StopCallers(_) => "disconnects slow requesters after their next reply",
            Self::AnnounceHandOff => "announces that it has handed off its data",
            Self::PauseSlowWorkers => "gives slow workers no more requests",
            Self::CloseTunnels => "closes its tunnels",
            Self::CloseCallers => "disconnects plain requesters after their next reply",
            Self::PauseWorkers => "gives workers only the requests of its own clients",
            Self::CloseSenders => "accepts no more clients, and disconnects the senders",
            Self::RetireWorkers => "gives its workers no more work",
            Self::Withdraw => "removes its subscriptions",
            Self::CloseSubscribers => "disconnects subscribers when they have read their messages",
            Self::Leave => "is complete",
        }
    }
}

/// The steps of a drain in order, each named after what the node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    View,
    Copies,
    Jobs,
    Readers,
    Senders,
    StuckSenders,
    Others,
    Requests,
    Tunnels,
    Callers,
    Workers,
    LastMessages,
    HandOn,
    Withdrawal,
    Flush,
    Over,
}

/// The progress of a drain.
///
/// Invariant: a node removes its subscriptions and leaves only when it has no unfinished work and
/// no unacked messages. Other waits of the drain can time out, but this wait cannot.
#[derive(Clone, Copy, Debug)]
pub struct Steps {
    step: Step,
    since: Time,
    /// When the drain stops waiting for running tasks, for clients that read slowly, for edges, and
    /// for other draining nodes.
    wait_deadline: Time,
    /// When the drain disconnects the clients, even if this node has not handed off all its data.
    disconnect_deadline: Time,
}

impl Steps {
    /// Begins a drain at its first step. The drain has no time limit unless `within` sets one.
    pub fn begin(now: Time) -> Self {
        Self {
            step: Step::View,
            since: now,
            wait_deadline: Time::MAX,
            disconnect_deadline: Time::MAX,
        }
    }

    /// Limits the drain's waits, so that time remains for the last steps before the process ends
    /// after `timeout`.
    pub fn within(self, timeout: Time) -> Self {
        let end = self.since.saturating_add(timeout);
        let reserve = DRAIN_RESERVE.min(timeout / 4);
        Self {
            wait_deadline: end - reserve,
            disconnect_deadline: end - reserve / 3,
            ..self
        }
    }

    pub(super) fn wait_deadline(&self) -> Time {
        self.wait_deadline
    }

    /// Advances the drain through the steps whose conditions `facts` meets, and returns the first
    /// action that becomes due. Call it again with new facts until it returns `None`.
    pub fn advance(&mut self, facts: &Facts, now: Time) -> Option<Act> {
        while self.is_step_complete(facts, now) {
            let (next, act) = match self.step {
                Step::View => (Step::Copies, None),
                Step::Copies => (Step::Jobs, None),
                Step::Jobs => (Step::Readers, None),
                Step::Readers => (Step::Senders, Some(Act::MarkSent)),
                Step::Senders if !facts.do_senders_flow() => {
                    (Step::StuckSenders, Some(Act::StopSenders))
                }
                Step::Senders | Step::StuckSenders => (Step::Others, Some(Act::AnnounceHandOff)),
                Step::Others => (Step::Requests, Some(Act::PauseSlowWorkers)),
                Step::Requests => (Step::Tunnels, Some(Act::CloseTunnels)),
                Step::Tunnels => (Step::Callers, Some(Act::CloseCallers)),
                Step::Callers => (Step::Workers, Some(Act::PauseWorkers)),
                Step::Workers => (Step::LastMessages, Some(Act::CloseSenders)),
                Step::LastMessages => (Step::HandOn, Some(Act::RetireWorkers)),
                Step::HandOn => (Step::Withdrawal, Some(Act::Withdraw)),
                Step::Withdrawal => (Step::Flush, Some(Act::CloseSubscribers)),
                Step::Flush | Step::Over => (Step::Over, Some(Act::Leave)),
            };
            self.step = next;
            self.since = now;
            if act.is_some() {
                return act;
            }
        }
        None
    }

    /// Whether the drain may leave the current step, because its goal is met or its time is up.
    fn is_step_complete(&self, facts: &Facts, now: Time) -> bool {
        let waited = now.saturating_sub(self.since);
        let gives_up = now >= self.wait_deadline;
        let must_close = now >= self.disconnect_deadline;
        // The last steps check again that this node has left the ring. A node without peers passes
        // that check in the first step, but may have met a peer since.
        let is_done = facts.is_drained && !facts.is_in_view;
        match self.step {
            Step::View => !facts.is_in_view || must_close,
            Step::Copies => facts.has_moved || must_close,
            Step::Jobs => facts.has_finished_jobs || gives_up,
            Step::Readers => facts.has_delivered || gives_up,
            Step::Senders => facts.do_senders_flow() || waited >= SENDER_STUCK_AFTER || must_close,
            Step::StuckSenders => facts.has_forwarded || must_close,
            Step::Others => facts.others_have_handed_on || gives_up,
            Step::Requests => !facts.has_long_requests || must_close,
            Step::Tunnels => !facts.has_tunnels || must_close,
            Step::Callers => !facts.has_callers || must_close,
            Step::Workers => !facts.has_busy_workers || must_close,
            // Keep this node's workers in service until the last pushed tasks are forwarded. The
            // tasks' queue may be full, and a PULL socket of this node may have to make room.
            Step::LastMessages => !facts.has_publishers && (facts.has_forwarded || must_close),
            Step::HandOn => !facts.has_publishers && is_done,
            Step::Withdrawal => facts.is_interest_known || waited >= WITHDRAWAL_TIMEOUT,
            Step::Flush => facts.sent_away && is_done,
            Step::Over => false,
        }
    }

    /// Whether this node has handed off its copies, and its drain now waits for workers to finish
    /// their tasks or for clients to read their messages.
    pub(super) fn awaits_clients(&self) -> bool {
        matches!(self.step, Step::Jobs | Step::Readers)
    }

    /// Whether the current step may wait for a service's worker to return. The node still serves
    /// all clients in the first of these steps. The others catch later requests.
    pub(super) fn may_await_worker(&self, now: Time) -> bool {
        let is_waiting_step = matches!(
            self.step,
            Step::Others | Step::Callers | Step::Workers | Step::LastMessages
        );
        is_waiting_step && now < self.wait_deadline
    }

    /// The time at or before which an open request counts as slow: another request of that length
    /// would take over four fifths of the time until the drain disconnects its clients. `None` once
    /// all requesters are being disconnected.
    pub(super) fn slow_call_since(&self, now: Time) -> Option<Time> {
        if self.step >= Step::Callers {
            return None;
        }

        let time_left = self.disconnect_deadline.checked_sub(now)?;
        now.checked_sub(time_left / 5 * 4)
    }

    /// Whether this is the last step in which the node serves all clients, and has time to spare.
    pub(super) fn may_await_disk(&self, now: Time) -> bool {
        self.step == Step::Others && now < self.wait_deadline
    }

    /// Describes for operators what the current step of the drain waits for.
    pub fn waits_for(&self) -> &'static str {
        match self.step {
            Step::View => "other nodes to choose new owners",
            Step::Copies | Step::Senders | Step::LastMessages | Step::HandOn => {
                "other nodes to take this node's messages"
            }
            Step::Jobs => RUNNING_JOBS,
            Step::Readers | Step::Flush => "its subscribers to read their messages",
            Step::StuckSenders => {
                "room for its senders' messages, in a full queue or at a slow node"
            }
            Step::Others => "messages of other nodes that are leaving",
            Step::Tunnels => "a pause in its tunnels",
            Step::Requests | Step::Callers | Step::Workers => "replies to open requests",
            Step::Withdrawal => "other nodes to remove its subscriptions",
            Step::Over => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Act::*;
    use super::*;

    const ALL_DONE: Facts = Facts {
        is_in_view: false,
        has_moved: true,
        has_finished_jobs: true,
        has_delivered: true,
        has_forwarded: true,
        has_throttled_senders: false,
        others_have_handed_on: true,
        has_long_requests: false,
        has_tunnels: false,
        has_callers: false,
        has_busy_workers: false,
        has_publishers: false,
        is_drained: true,
        is_interest_known: true,
        sent_away: true,
    };

    /// Checks in which second of a 30 s drain each action happens, if `change` leaves one condition
    /// unmet for ever.
    fn check<const N: usize>(change: fn(&mut Facts), expected: [(Act, Option<u64>); N]) {
        let mut steps = Steps::begin(Time::ZERO).within(Time::from_secs(30));
        let (mut facts, mut acts) = (ALL_DONE, Vec::new());
        change(&mut facts);
        for second in 0..=30 {
            while let Some(act) = steps.advance(&facts, Time::from_secs(second)) {
                acts.push((act, second));
            }
        }
        for (act, second) in expected {
            let seconds = acts.iter().filter(|it| it.0 == act).map(|it| it.1);
            assert_eq!(
                Vec::from_iter(seconds),
                second.as_slice(),
                "{act:?} {facts:?}"
            );
        }
    }

    #[test]
    fn a_node_with_nothing_left_leaves_at_once() {
        check(|_| {}, [(StopSenders, None), (Leave, Some(0))]);
    }

    #[test]
    fn a_node_serves_while_it_waits_and_gives_up_in_time() {
        let in_time = [(CloseTunnels, Some(25)), (Leave, Some(25))];
        check(|it| it.has_finished_jobs = false, in_time);
        check(|it| it.has_delivered = false, in_time);
        check(|it| it.others_have_handed_on = false, in_time);
        check(|it| it.has_moved = false, [(CloseTunnels, Some(29))]);
        check(
            |it| it.has_forwarded = false,
            [(StopSenders, Some(2)), (CloseTunnels, Some(29))],
        );
        check(|it| it.has_long_requests = true, [(CloseTunnels, Some(29))]);
        check(|it| it.has_tunnels = true, [(CloseCallers, Some(29))]);
        check(|it| it.has_callers = true, [(PauseWorkers, Some(29))]);
        check(|it| it.has_busy_workers = true, [(CloseSenders, Some(29))]);
        check(|it| it.is_interest_known = false, [(Leave, Some(2))]);
    }

    #[test]
    fn no_time_limit_lets_a_node_withdraw_with_its_data() {
        check(|it| it.is_in_view = true, [(Withdraw, None)]);
        check(|it| it.is_drained = false, [(Withdraw, None)]);
        check(|it| it.has_publishers = true, [(RetireWorkers, None)]);
        check(
            |it| it.sent_away = false,
            [(Withdraw, Some(0)), (Leave, None)],
        );
    }

    #[test]
    fn a_node_that_was_alone_stays_if_it_meets_another_at_the_end() {
        let (mut steps, mut facts) = (Steps::begin(Time::ZERO), ALL_DONE);
        while steps.advance(&facts, Time::ZERO) != Some(CloseSubscribers) {}
        facts.is_in_view = true;
        assert_eq!(steps.advance(&facts, Time::ZERO), None);
    }
}
