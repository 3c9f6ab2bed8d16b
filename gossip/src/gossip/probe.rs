//! Probing: one member per tick, first directly, then through helpers (SWIM, section 3.1).

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use rand::RngExt;

use super::context::Context;
use super::helpers::Helpers;
use super::targets::Targets;
use super::{links, suspicion};
use crate::id::{NodeId, Process};
use crate::packet::{Body, Outcome};
use crate::timers::MAX_ANSWER_DELAY;

/// A probe that waits for its answer.
#[derive(Debug)]
struct Probe {
    target: NodeId,
    nonce: u64,
    sent: Duration,
    /// When helpers are asked; `None` once they were.
    direct_until: Option<Duration>,
    /// When the search for a helper begins; `None` once it has.
    search_at: Option<Duration>,
    until: Duration,
    /// Started because a connection broke, not because it was the member's turn.
    urgent: bool,
    helpers: Helpers,
    /// When the helpers confirmed that the address refuses connections.
    refused_at: Option<Duration>,
}

impl Probe {
    fn ping(&self, context: &mut Context, seq: u32) {
        let target = self.target;
        let nonce = self.nonce;
        context.send_member(target, Body::Ping { seq, target, nonce });
    }

    fn deadline(&self) -> Duration {
        let step = self.direct_until.or(self.search_at);
        step.map_or(self.until, |at| at.min(self.until))
    }

    fn search(&mut self, context: &mut Context) {
        if self.search_at.take().is_some() {
            self.helpers.search(context);
        }
    }

    /// Whether the process is gone, because its address refuses all members. A firewall may refuse
    /// only some, so the others get the first half of the suspicion's time to reach it.
    fn check_refusal(&mut self, context: &mut Context) -> bool {
        let is_due = self.direct_until.is_none() || self.helpers.any_was_refused();
        if !is_due || !self.helpers.confirm_refusal(context) {
            return false;
        }
        // All members see a crash at once. The cost would be quadratic if each of them searched.
        let is_accused = context.table.suspects().contains(&self.target);
        if self.search_at.is_some() && !is_accused && !context.searches_first(self.target) {
            return false;
        }
        let since = *self.refused_at.get_or_insert(context.now);
        self.until = self.until.min(since + context.config.refused_suspicion / 2);
        self.search(context);
        self.helpers.all_were_refused(context)
    }
}

/// Why a probe is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Priority {
    /// It is the member's turn.
    Routine,
    /// A connection to the member has broken or was refused.
    Urgent,
}

/// A probe that has ended without a direct answer.
#[derive(Debug)]
struct Unanswered {
    seq: u32,
    target: NodeId,
    sent: Duration,
}

/// This node's own probes.
#[derive(Debug)]
pub(super) struct Probes {
    pub(super) targets: Targets,
    next_tick: Duration,
    waiting: BTreeMap<u32, Probe>,
    /// Probes that have ended without a direct answer. It may still arrive and show how late
    /// answers are.
    unanswered: VecDeque<Unanswered>,
}

impl Probes {
    /// The first tick comes at a random time, so that nodes that start together do not probe at the
    /// same time.
    pub(super) fn new(context: &mut Context) -> Self {
        let wait = context.config.tick.mul_f64(context.rng.random::<f64>());
        Self {
            targets: Targets::default(),
            next_tick: context.now + wait,
            waiting: BTreeMap::new(),
            unanswered: VecDeque::new(),
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        self.waiting
            .values()
            .map(Probe::deadline)
            .min()
            .unwrap_or(Duration::MAX)
            .min(self.next_tick)
    }

    /// Starts the routine probe of each tick, and advances the probes whose timeouts have passed.
    pub(super) fn due(&mut self, context: &mut Context) {
        let now = context.now;
        if now >= self.next_tick {
            self.next_tick = now + context.config.tick;
            if context.announced
                && context.table.has_others()
                && let Some(target) = self.targets.next(context)
            {
                self.probe(context, target, Priority::Routine);
            }
        }

        let due = |at: Duration| at <= now;
        let failed = self.find(|probe| due(probe.until));
        let late = self.find(|probe| !due(probe.until) && probe.direct_until.is_some_and(due));
        for seq in failed {
            self.fail(context, seq);
        }
        for seq in late {
            self.direct_is_late(context, seq);
        }

        for probe in self.waiting.values_mut() {
            if due(probe.deadline()) {
                probe.search(context);
            }
        }
    }

    /// A member has answered a ping. Returns whether it was one of this node's own probes.
    pub(super) fn handle_ack(&mut self, context: &mut Context, from: NodeId, seq: u32) -> bool {
        let waiting = self.waiting.get(&seq);
        let Some(probe) = waiting.filter(|probe| probe.target == from) else {
            let Some(sent) = self.take_unanswered(from, seq) else {
                return false;
            };
            note_delay(context, from, sent);
            return true;
        };

        let sent = probe.sent;
        let is_first_ping = probe.direct_until.is_some();
        self.waiting.remove(&seq);
        context.health.improve();
        note_delay(context, from, sent);

        // After a second ping, it is unknown which of the two was answered (Karn's rule).
        if is_first_ping && let Some(entry) = context.table.get_mut(from) {
            let rtt = context.now.saturating_sub(sent);
            entry.rtt.sample(rtt);
            context.stats.answered(rtt);
        }
        true
    }

    /// A helper has reported its result.
    pub(super) fn helper_answered(
        &mut self,
        context: &mut Context,
        helper: NodeId,
        seq: u32,
        outcome: Outcome,
    ) {
        let Some(probe) = self.waiting.get_mut(&seq) else {
            // A late helper is still the best one for the next probe.
            if outcome == Outcome::Ack
                && let Some(&Unanswered { target, .. }) =
                    self.unanswered.iter().find(|it| it.seq == seq)
                && context.helper_for(target).is_none()
            {
                self.note_helper_success(context, helper, target);
            }
            return;
        };
        if !probe.helpers.note_result(helper, outcome) {
            return;
        }

        let target = probe.target;
        let sent = probe.sent;
        match outcome {
            Outcome::Ack => {
                self.waiting.remove(&seq);
                self.await_late_answer(context, Unanswered { seq, target, sent });
                self.note_helper_success(context, helper, target);
                context.health.improve();
            }
            Outcome::Nack { .. } => {}
            Outcome::Refused | Outcome::WrongTarget => self.fail_refused(context, target),
        }
    }

    fn note_helper_success(&mut self, context: &mut Context, helper: NodeId, target: NodeId) {
        context.note_helper_success(helper, target);
        for probe in self.waiting.values_mut() {
            probe.helpers.ask_also(context, helper);
        }
    }

    /// Another process answers at a member's address, so the member no longer listens there.
    /// Returns whether this answers one of this node's own probes. `from` is `None` for a stranger.
    pub(super) fn wrong_target(
        &mut self,
        context: &mut Context,
        from: Option<NodeId>,
        seq: u32,
    ) -> bool {
        let Some(target) = self.waiting.get(&seq).map(|probe| probe.target) else {
            return false;
        };
        if Some(target) == from {
            // A newer process of the same node; its record came with the packet.
            self.waiting.remove(&seq);
            return true;
        }
        context.table.note_refusal(target);
        self.direct_is_late(context, seq);
        true
    }

    /// An address refuses connections: the member there is probed at once.
    pub(super) fn address_refused(&mut self, context: &mut Context, address: &str) {
        for id in context.table.at_address(address) {
            context.stats.refused_connections += 1;
            if context.table.refuses(id) && context.helper_for(id).is_some() {
                // A firewall refuses each new attempt.
                continue;
            }
            context.table.note_refusal(id);
            self.probe(context, id, Priority::Urgent);
            self.fail_refused(context, id);
        }
    }

    /// A connection to an address broke: the member there is probed at once.
    pub(super) fn address_reset(&mut self, context: &mut Context, address: &str) {
        for id in context.table.at_address(address) {
            context.stats.reset_connections += 1;
            self.probe(context, id, Priority::Urgent);
        }
    }

    /// Probes a member directly. Helpers are asked at once if it is urgent, or one was needed.
    fn probe(&mut self, context: &mut Context, target: NodeId, priority: Priority) {
        let urgent = priority == Priority::Urgent;
        let Some(entry) = context.table.get(target) else {
            return;
        };

        let nonce = entry.member.nonce;
        let is_under_way = |probe: &Probe| probe.target == target && (probe.urgent || !urgent);
        if !context.announced
            || self.waiting.len() >= context.config.max_probes
            || self.waiting.values().any(is_under_way)
        {
            return;
        }

        let direct = context.health.stretch(context.ping_timeout(target));
        let seq = context.next_seq();
        let window = context.probe_timeout(target);
        let mut probe = Probe {
            target,
            nonce,
            sent: context.now,
            direct_until: Some(context.now + direct),
            search_at: Some(context.now + context.path(target).timeout(window / 2)),
            until: context.now + window,
            urgent,
            helpers: Helpers::new(seq, target, nonce),
            refused_at: None,
        };
        context.stats.probes += 1;
        probe.ping(context, seq);
        if urgent || context.helper_for(target).is_some() {
            probe.helpers.ask_first(context);
        }
        self.waiting.insert(seq, probe);
    }

    fn direct_is_late(&mut self, context: &mut Context, seq: u32) {
        let Some(probe) = self.waiting.get_mut(&seq) else {
            return;
        };
        let target = probe.target;
        if probe.direct_until.take().is_some() {
            probe.helpers.ask_first(context);
            // Ping directly once more. On a bad path, this helps as much as a helper.
            probe.ping(context, seq);
        }
        self.fail_refused(context, target);
    }

    /// Ends the probes of a member at once if its address refuses connections, because its process
    /// is gone and will not answer.
    fn fail_refused(&mut self, context: &mut Context, target: NodeId) {
        for seq in self.find(|probe| probe.target == target) {
            let Some(probe) = self.waiting.get_mut(&seq) else {
                continue;
            };

            let is_gone = probe.check_refusal(context);
            if is_gone {
                self.fail(context, seq);
            }
        }
    }

    /// Ends a probe that has timed out, and suspects its target, unless the links show that the
    /// target is alive.
    fn fail(&mut self, context: &mut Context, seq: u32) {
        let Some(mut probe) = self.waiting.remove(&seq) else {
            return;
        };

        let is_refused = probe.helpers.confirm_refusal(context);
        // The next probe can use the result.
        probe.search(context);
        context.change_path(probe.target, |path| path.set_helper(None));

        let member = Process {
            id: probe.target,
            nonce: probe.nonce,
        };
        context.stats.probes_failed += 1;
        let unanswered = Unanswered {
            seq,
            target: probe.target,
            sent: probe.sent,
        };
        self.await_late_answer(context, unanswered);
        if links::show_alive(context, member, probe.sent) {
            context.stats.probes_spared += 1;
            return;
        }

        if !context.table.refuses(probe.target) && probe.helpers.lacks_answer() {
            // The helpers are silent, too, so the fault may be on this node's side (Lifeguard).
            context.health.degrade();
        }

        let refused_at = is_refused.then(|| probe.refused_at.unwrap_or(context.now));
        let accusers = probe.helpers.accusers().chain([context.id]).collect();
        suspicion::suspect(context, member, accusers, probe.sent, refused_at);
    }

    fn find(&self, predicate: impl Fn(&Probe) -> bool) -> Vec<u32> {
        self.waiting
            .iter()
            .filter(|(_, probe)| predicate(probe))
            .map(|(&seq, _)| seq)
            .collect()
    }

    fn await_late_answer(&mut self, context: &Context, probe: Unanswered) {
        let old = |it: &Unanswered| context.now.saturating_sub(it.sent) > MAX_ANSWER_DELAY;
        while self.unanswered.front().is_some_and(old)
            || self.unanswered.len() >= context.config.max_probes
        {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back(probe);
    }

    /// Removes an unanswered probe, and returns when it was sent.
    fn take_unanswered(&mut self, target: NodeId, seq: u32) -> Option<Duration> {
        let is_match = |it: &Unanswered| it.seq == seq && it.target == target;
        let index = self.unanswered.iter().position(is_match)?;
        self.unanswered.remove(index).map(|it| it.sent)
    }
}

/// A member has answered a probe directly.
fn note_delay(context: &mut Context, id: NodeId, sent: Duration) {
    let delay = context.now.saturating_sub(sent);
    context.change_path(id, |path| path.set_delay(delay));
    context.note_lateness(id, sent);
}
