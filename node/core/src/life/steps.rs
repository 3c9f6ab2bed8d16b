//! The steps of a drain in order, and the condition for each next step.
//!
//! A leaving node waits first, and disconnects last. Its host's programs have no other node, so
//! they pause from their disconnect until the next process runs.

use super::timers::{DRAIN_RESERVE, SENDER_STUCK_AFTER, WITHDRAWAL_TIMEOUT};
use crate::mesh::Time;

/// The conditions that the steps depend on.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// Others may still consider this node as an owner of partitions.
    pub is_in_view: bool,
    /// Other nodes have taken over this node's tasks, values and edges.
    pub has_moved: bool,
    /// The jobs that were running when the drain began have ended.
    pub has_finished_jobs: bool,
    /// Clients have received what waited for them when the drain began.
    pub has_delivered: bool,
    /// Other nodes have what senders had sent when this step began.
    pub has_forwarded: bool,
    /// A sender is not being read, so more of its messages wait in its socket.
    pub has_throttled_senders: bool,
    /// The other draining nodes that this node waits for have handed their messages over.
    pub others_have_handed_on: bool,
    /// A request is still open that was made before this step began, or is at a slow worker.
    pub has_long_requests: bool,
    /// Connections through tunnels are open.
    pub has_tunnels: bool,
    /// A REQ socket or a requester at an endpoint has yet to get its last reply, after which it is
    /// disconnected.
    pub has_callers: bool,
    /// A worker has a request, or will get one.
    pub has_busy_workers: bool,
    /// Clients that can publish or push are still connected.
    pub has_publishers: bool,
    /// The core has no unfinished work and no unacked messages.
    pub is_drained: bool,
    /// Every linked node knows that this one has no subscriptions, and has sent its last messages.
    pub is_interest_known: bool,
    /// Every client has disconnected, or has had its time to do so.
    pub sent_away: bool,
}

impl Facts {
    pub(super) fn do_senders_flow(&self) -> bool {
        self.has_forwarded && !self.has_throttled_senders
    }
}

/// An action at the end of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Note what the senders have sent so far.
    MarkSent,
    /// Disconnect the senders that are throttled, or whose tasks are stuck.
    StopSenders,
    /// Disconnect all pushers, because their tasks would end with this node.
    StopPushers,
    /// Disconnect all publishers and pushers, because the whole mesh stops. Their messages need the
    /// other nodes, which leave once this one has announced its hand-off.
    StopAllSenders,
    /// Notify the other nodes that this one has handed its messages over.
    AnnounceHandOff,
    /// Give slow workers no more requests.
    PauseSlowWorkers,
    /// Close the connections through tunnels.
    CloseTunnels,
    /// Disconnect each REQ socket and each requester at an endpoint after its next reply, while
    /// this node still has its workers.
    CloseCallers,
    /// Give workers only the requests that clients of this node wait for.
    PauseWorkers,
    /// Accept no more clients, and disconnect those that publish or push.
    CloseSenders,
    /// Give no worker anything new.
    RetireWorkers,
    /// Remove the clients' subscriptions, and disconnect other clients when they are idle.
    Withdraw,
    /// Disconnect each subscriber when it has read its messages.
    CloseSubscribers,
    /// Announce that this node leaves, because nothing is left.
    Leave,
}

/// The steps in order, each named after what the node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
/// Invariant: no time limit lets a node withdraw or leave before it is drained. Time limits end
/// only the other waits.
#[derive(Clone, Copy, Debug)]
pub struct Steps {
    step: Step,
    since: Time,
    /// When the drain stops waiting for jobs, slow readers and other draining nodes.
    patience_ends: Time,
    /// When the drain disconnects the clients, even if data has yet to move.
    service_ends: Time,
}

impl Steps {
    /// Begins with the first step, and has no time limit.
    pub fn begin(now: Time) -> Self {
        Self {
            step: Step::View,
            since: now,
            patience_ends: Time::MAX,
            service_ends: Time::MAX,
        }
    }

    /// Limits the drain's waits, so that time remains for the last steps before the process ends
    /// after `timeout`.
    pub fn within(self, timeout: Time) -> Self {
        let (end, reserve) = (
            self.since.saturating_add(timeout),
            DRAIN_RESERVE.min(timeout / 4),
        );
        Self {
            patience_ends: end - reserve,
            service_ends: end - reserve / 3,
            ..self
        }
    }

    /// Moves to the next steps as far as their conditions are met. Returns the next action. Must be
    /// called again with new facts until it returns `None`.
    pub fn advance(&mut self, facts: &Facts, now: Time) -> Option<Act> {
        while self.is_through(facts, now) {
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
            (self.step, self.since) = (next, now);
            if act.is_some() {
                return act;
            }
        }
        None
    }

    fn is_through(&self, facts: &Facts, now: Time) -> bool {
        let waited = now.saturating_sub(self.since);
        let (gives_up, must_close) = (now >= self.patience_ends, now >= self.service_ends);
        // Check again that no peer sees this node as an owner. If it was alone in the first step,
        // it may have met a peer since.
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
            // Wait until the last tasks are forwarded before the workers retire, because a PULL
            // socket of this node may have to make room in their queue.
            Step::LastMessages => !facts.has_publishers && (facts.has_forwarded || must_close),
            Step::HandOn => !facts.has_publishers && is_done,
            Step::Withdrawal => facts.is_interest_known || waited >= WITHDRAWAL_TIMEOUT,
            Step::Flush => facts.sent_away && is_done,
            Step::Over => false,
        }
    }

    /// Whether the node's copies have moved, and the drain waits for its own jobs and readers.
    pub(super) fn awaits_clients(&self) -> bool {
        matches!(self.step, Step::Jobs | Step::Readers)
    }

    /// A text that says what the node waits for.
    pub fn waits_for(&self) -> &'static str {
        match self.step {
            Step::View => "other nodes to choose new owners",
            Step::Copies | Step::Senders | Step::LastMessages | Step::HandOn => {
                "other nodes to take this node's messages"
            }
            Step::Jobs => "running jobs",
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
