//! Probing: one member per tick, first directly, then through helpers (SWIM, section 3.1).

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use rand::RngExt;

use super::context::{Context, LATEST};
use super::targets::Targets;
use super::{links, suspicion};
use crate::id::NodeId;
use crate::packet::{Body, Outcome};
use crate::table::Table;

/// A probe that waits for its answer.
#[derive(Debug)]
struct Probe {
    target: NodeId,
    nonce: u64,
    sent: Duration,
    /// When helpers are asked; `None` once they were.
    direct_until: Option<Duration>,
    until: Duration,
    /// Started because a connection broke, not because it was the member's turn.
    urgent: bool,
    helpers: Vec<NodeId>,
    /// Helpers that have answered, with any result.
    answers: BTreeSet<NodeId>,
    /// Helpers whose result makes them accusers.
    confirmed: BTreeSet<NodeId>,
    /// Whether a helper found that the address refuses connections.
    refused: bool,
}

impl Probe {
    fn ping(&self, context: &mut Context, seq: u32) {
        let (target, nonce) = (self.target, self.nonce);
        context.send_member(target, Body::Ping { seq, target, nonce });
    }

    fn ask_helpers(&mut self, context: &mut Context, seq: u32) {
        let (target, nonce) = (self.target, self.nonce);
        let Some(entry) = context.table.get(target) else {
            return;
        };
        let to = entry.member.gossip.clone();
        self.helpers = context.pick(context.config.helpers, Some(target));
        context.stats.probes_indirect += 1;
        for &helper in &self.helpers {
            let address = to.clone();
            let body = Body::PingReq {
                seq,
                target,
                nonce,
                address,
            };
            context.send_member(helper, body);
        }
    }

    /// Whether this node and a helper see that the address refuses connections, or this node alone
    /// if there is no helper to ask.
    fn is_refused(&self, table: &Table) -> bool {
        let by_all = || self.helpers.iter().all(|&id| table.refuses(id));
        table.refuses(self.target) && (self.refused || by_all())
    }
}

/// This node's own probes.
#[derive(Debug)]
pub(super) struct Probes {
    pub(super) targets: Targets,
    next_tick: Duration,
    waiting: BTreeMap<u32, Probe>,
    /// Probes that have ended without a direct answer. It may still arrive and show how late
    /// answers are.
    unanswered: VecDeque<(u32, NodeId, Duration)>,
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
        let probes = self.waiting.values();
        let next = probes.map(|probe| probe.direct_until.unwrap_or(probe.until).min(probe.until));
        next.min().unwrap_or(Duration::MAX).min(self.next_tick)
    }

    pub(super) fn due(&mut self, context: &mut Context) {
        let now = context.now;
        if now >= self.next_tick {
            self.next_tick = now + context.config.tick;
            if context.announced
                && context.table.has_others()
                && let Some(target) = self.targets.next(context)
            {
                self.probe(context, target, false);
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
    }

    /// A member has answered a ping. Returns whether it was one of this node's own probes.
    pub(super) fn acked(&mut self, context: &mut Context, from: NodeId, seq: u32) -> bool {
        let waiting = self.waiting.get(&seq);
        let Some(probe) = waiting.filter(|probe| probe.target == from) else {
            let sent = self.unanswered_since(from, seq);
            sent.inspect(|&sent| context.note_lateness(from, sent));
            return sent.is_some();
        };
        let (sent, once) = (probe.sent, probe.direct_until.is_some());
        self.waiting.remove(&seq);
        context.health.better();
        context.note_lateness(from, sent);
        // After a second ping, it is unknown which of the two was answered (Karn's rule).
        if once && let Some(entry) = context.table.get_mut(from) {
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
        (helper, seq): (NodeId, u32),
        outcome: Outcome,
    ) {
        let Some(probe) = self.waiting.get_mut(&seq) else {
            return;
        };
        if !probe.helpers.contains(&helper) {
            return;
        }
        probe.answers.insert(helper);
        let target = probe.target;
        match outcome {
            Outcome::Ack => {
                let sent = probe.sent;
                self.waiting.remove(&seq);
                self.await_late_answer(context, (seq, target, sent));
                context.health.better();
            }
            Outcome::Nack { healthy } => {
                if healthy {
                    probe.confirmed.insert(helper);
                }
            }
            Outcome::Refused | Outcome::WrongTarget => {
                probe.confirmed.insert(helper);
                probe.refused = true;
                self.fail_refused(context, target);
            }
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
            context.table.note_refusal(id);
            self.probe(context, id, true);
            self.fail_refused(context, id);
        }
    }

    /// A connection to an address broke: the member there is probed at once.
    pub(super) fn address_reset(&mut self, context: &mut Context, address: &str) {
        for id in context.table.at_address(address) {
            context.stats.reset_connections += 1;
            self.probe(context, id, true);
        }
    }

    /// Probes a member directly, and at once through helpers if this is urgent.
    fn probe(&mut self, context: &mut Context, target: NodeId, urgent: bool) {
        let Some(entry) = context.table.get(target) else {
            return;
        };
        let nonce = entry.member.nonce;
        let under_way = |p: &Probe| p.target == target && (p.urgent || !urgent);
        if !context.announced
            || self.waiting.len() >= context.config.max_probes
            || self.waiting.values().any(under_way)
        {
            return;
        }
        let direct = context.health.stretch(context.ping_timeout(target));
        let mut probe = Probe {
            target,
            nonce,
            sent: context.now,
            direct_until: Some(context.now + direct),
            until: context.now + context.probe_timeout(target),
            urgent,
            helpers: Vec::new(),
            answers: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            refused: false,
        };
        let seq = context.next_seq();
        context.stats.probes += 1;
        probe.ping(context, seq);
        if urgent {
            probe.ask_helpers(context, seq);
        }
        self.waiting.insert(seq, probe);
    }

    fn direct_is_late(&mut self, context: &mut Context, seq: u32) {
        let Some(probe) = self.waiting.get_mut(&seq) else {
            return;
        };
        let target = probe.target;
        if probe.direct_until.take().is_some() {
            if !probe.urgent {
                probe.ask_helpers(context, seq);
            }
            // Ping directly once more. On a bad path, this helps as much as a helper.
            probe.ping(context, seq);
        }
        self.fail_refused(context, target);
    }

    /// Ends the probes of a member at once if its address refuses connections, because its process
    /// is gone and will not answer.
    fn fail_refused(&mut self, context: &mut Context, target: NodeId) {
        let conclusive = |probe: &Probe| {
            let helpers_asked = probe.refused || probe.direct_until.is_none();
            probe.target == target && helpers_asked && probe.is_refused(&context.table)
        };
        for seq in self.find(conclusive) {
            self.fail(context, seq);
        }
    }

    fn fail(&mut self, context: &mut Context, seq: u32) {
        let Some(probe) = self.waiting.remove(&seq) else {
            return;
        };
        let member = (probe.target, probe.nonce);
        context.stats.probes_failed += 1;
        self.await_late_answer(context, (seq, probe.target, probe.sent));
        if links::show_alive(context, member, probe.sent) {
            context.stats.probes_spared += 1;
            return;
        }
        if !context.table.refuses(probe.target) && probe.answers.len() < probe.helpers.len() {
            // The helpers are silent, too, so the fault may be on this node's side (Lifeguard).
            context.health.worse();
        }
        let refused = probe.is_refused(&context.table);
        let mut accusers = probe.confirmed;
        accusers.insert(context.id);
        suspicion::suspect(context, member, accusers, probe.sent, refused);
    }

    fn find(&self, which: impl Fn(&Probe) -> bool) -> Vec<u32> {
        let found = self.waiting.iter().filter(|(_, probe)| which(probe));
        found.map(|(&seq, _)| seq).collect()
    }

    fn await_late_answer(&mut self, context: &Context, probe: (u32, NodeId, Duration)) {
        let old = |it: &(u32, NodeId, Duration)| context.now.saturating_sub(it.2) > LATEST;
        while self.unanswered.front().is_some_and(old)
            || self.unanswered.len() >= context.config.max_probes
        {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back(probe);
    }

    /// When an unanswered probe was sent. Removes it.
    fn unanswered_since(&mut self, target: NodeId, seq: u32) -> Option<Duration> {
        let is_it = |it: &(u32, NodeId, Duration)| (it.0, it.1) == (seq, target);
        let index = self.unanswered.iter().position(is_it)?;
        self.unanswered.remove(index).map(|(_, _, sent)| sent)
    }
}
