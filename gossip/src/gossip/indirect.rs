//! Indirect probes: as a helper, this node pings a member for another one, and reports the result.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::time::Duration;

use super::context::Context;
use super::links;
use crate::id::{NodeId, Process};
use crate::packet::{Body, Header, Outcome};

#[derive(Debug)]
struct Probe {
    /// The node that asked, and its sequence number. Its record may not have arrived yet.
    requester: Header,
    requester_seq: u32,
    target: NodeId,
    nonce: u64,
    sent: Duration,
    address: String,
    /// When to report that there was no answer; `None` after that.
    nack_at: Option<Duration>,
    /// Until when an answer is still reported.
    until: Duration,
}

/// Probes for others, by this node's own sequence numbers.
#[derive(Debug, Default)]
pub(super) struct IndirectProbes {
    waiting: BTreeMap<u32, Probe>,
}

impl IndirectProbes {
    pub(super) fn deadline(&self) -> Duration {
        self.waiting
            .values()
            .map(|probe| probe.nack_at.unwrap_or(probe.until))
            .min()
            .unwrap_or(Duration::MAX)
    }

    /// Another member asks this node to ping the target.
    pub(super) fn start(
        &mut self,
        context: &mut Context,
        header: &Header,
        requester_seq: u32,
        process: Process,
        address: &str,
    ) {
        let Process { id: target, nonce } = process;
        if context.table.refuses(target) {
            let seq = requester_seq;
            let outcome = Outcome::Refused;
            context.reply(header, Body::PingRes { seq, outcome });
            return;
        }
        if self.waiting.len() >= context.config.max_probes {
            return;
        }

        let seq = context.next_seq();
        let timeout = context.ping_timeout(target);
        context.send(address, Body::Ping { seq, target, nonce });
        let probe = Probe {
            requester: header.clone(),
            requester_seq,
            target,
            nonce,
            sent: context.now,
            address: address.to_owned(),
            nack_at: Some(context.now + timeout),
            until: context.now + timeout.max(context.probe_timeout(target)),
        };
        self.waiting.insert(seq, probe);
    }

    pub(super) fn due(&mut self, context: &mut Context) {
        let now = context.now;
        let healthy = context.health.is_good();
        for probe in self.waiting.values_mut() {
            if probe.nack_at.is_some_and(|at| at <= now) {
                probe.nack_at = None;
                probe.reply(context, Outcome::Nack { healthy });
            }
        }
        self.waiting.retain(|_, probe| probe.until > now);
    }

    /// Some links have received data. Their peers count as answered.
    pub(super) fn links_heard(&mut self, context: &mut Context) {
        self.end_probes(context, Outcome::Ack, |context, probe| {
            let target = Process {
                id: probe.target,
                nonce: probe.nonce,
            };
            links::show_alive(context, target, probe.sent)
        });
    }

    /// An address refuses connections. This ends the probes of targets there.
    pub(super) fn address_refused(&mut self, context: &mut Context, address: &str) {
        self.end_probes(context, Outcome::Refused, |_, probe| {
            probe.address == address
        });
    }

    /// A ping for another member was answered. `from` is `None` for a stranger.
    pub(super) fn handle_answer(
        &mut self,
        context: &mut Context,
        from: Option<NodeId>,
        seq: u32,
        outcome: Outcome,
    ) {
        let Some(probe) = self.waiting.get(&seq) else {
            return;
        };

        // Only the target can ack, and only another node at its address can refuse.
        let is_from_target = from == Some(probe.target);
        let is_valid = match outcome {
            Outcome::Ack => is_from_target,
            _ => !is_from_target,
        };
        if is_valid {
            probe.reply(context, outcome);
            self.waiting.remove(&seq);
        }
    }

    /// Removes the probes that `should_end` selects, and reports `outcome` to their requesters.
    fn end_probes(
        &mut self,
        context: &mut Context,
        outcome: Outcome,
        should_end: impl Fn(&mut Context, &Probe) -> bool,
    ) {
        self.waiting.retain(|_, probe| {
            let has_ended = should_end(context, probe);
            if has_ended {
                probe.reply(context, outcome);
            }
            !has_ended
        });
    }
}

impl Probe {
    fn reply(&self, context: &mut Context, outcome: Outcome) {
        let seq = self.requester_seq;
        context.reply(&self.requester, Body::PingRes { seq, outcome });
    }
}
