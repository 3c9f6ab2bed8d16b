//! Handles received packets: checks them, evaluates the header, and passes them to the right
//! mechanism.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use super::address::NOBODY;
use super::context::Context;
use super::{Gossip, admission, name_conflict, suspicion, sync, unconfirmed};
use crate::codec::{DecodeError, decode};
use crate::id::{NodeId, Process};
use crate::member::{Claim, Member, State};
use crate::output::Event;
use crate::packet::{Body, Header, Outcome, PROTOCOL_VERSION, Packet, Verdict};
use crate::path::Path;
use crate::timers::REPORTED_LAG;

impl Gossip {
    /// Decodes, counts and handles a packet. One that cannot be decoded is only counted.
    pub(super) fn receive_bytes(&mut self, bytes: &[u8]) {
        let stats = &mut self.context.stats;
        stats.received_bytes += bytes.len() as u64;
        match decode(bytes) {
            Ok(packet) => {
                let kind = packet.body.kind() as usize;
                stats.received[kind] += 1;
                stats.received_bytes_by[kind] += bytes.len() as u64;
                self.deafness.note_packet(&mut self.context, &packet.header);
                if let Some(packet) = self.broken.filter(&self.context, packet)
                    && !self.conflict.lost
                    && !self.refuse_version(&packet)
                {
                    self.receive(packet);
                }
            }
            Err(DecodeError::Version(_)) => stats.foreign += 1,
            Err(_) => stats.malformed += 1,
        }
    }

    /// Handles join requests and refusals, which may come from any cluster. Passes on other packets
    /// only if they have this node's cluster and protocol version.
    fn receive(&mut self, packet: Packet) {
        let header = &packet.header;
        let context = &mut self.context;
        match packet.body {
            Body::Join {
                via,
                name,
                cluster,
                partitions,
            } => {
                if header.from == context.id && header.nonce == context.nonce {
                    self.join.note_own_seed(context, &via);
                } else if let Some(reason) =
                    admission::refusal_reason(context, packet.version, &cluster, partitions)
                {
                    self.admission.refuse(context, header, via, name, reason);
                } else if header.from == context.id {
                    self.conflict.answer(context, header);
                } else if self.leave.is_none() {
                    admission::accept(context, &header.address, &via);
                    self.strangers.introduce(context, header.nonce);
                    self.join.handle_contact(context, &header.address);
                    self.trials.note_joiner(&header.address);
                }
            }
            Body::JoinAck {
                via,
                verdict: Verdict::Refuse(reason),
            } => self.join.handle_refusal(context, header, &via, reason),
            _ if packet.version != PROTOCOL_VERSION || header.cluster != context.cluster_hash => {
                context.stats.foreign += 1;
            }
            _ if header.from == context.id => self.conflict.receive(context, header, &packet.body),
            _ => match &mut self.leave {
                Some(leave) => leave.receive(context, header, &packet.body),
                None => self.receive_other(packet),
            },
        }
    }

    /// Handles a packet of another node with the same cluster name.
    fn receive_other(&mut self, packet: Packet) {
        let header = &packet.header;
        let context = &mut self.context;
        if let Body::Ping {
            seq,
            target: NOBODY,
            ..
        } = packet.body
        {
            // An accusation would only revive the sender at an address that does not work.
            return context.emit(&header.address, Body::WrongTarget { seq }, Vec::new());
        }
        if self.trials.receive(context, header, &packet.body) {
            return self.join.keep_waiting(context);
        }

        if let Body::JoinAck { via, .. } = &packet.body
            && self.join.is_seed(via)
        {
            if let Some(rival) = name_conflict::rival_in(context, &packet.records) {
                // A node that has started alone would replace it at once.
                return name_conflict::ask_which_is_younger(context, &rival.gossip);
            }
            self.strangers.introduce(context, header.nonce);
        }

        let is_member = self
            .strangers
            .admit(context, &packet, &self.join, &self.recall);
        if is_member {
            return self.receive_member(&packet.header, packet.body, packet.records);
        }

        // No records are exchanged with a stranger. Its packets only show that a member is no
        // longer at its address.
        match packet.body {
            Body::Ping { seq, target, .. } if context.announced => {
                if target == context.id {
                    self.join.recheck_seeds();
                }
                context.emit(&header.address, Body::WrongTarget { seq }, Vec::new());
            }
            Body::Ack { .. } => self.handle_body(header, packet.body, &BTreeMap::new()),
            // Even if it has the member's name, it does not replace the member's record.
            Body::WrongTarget { seq } => self.wrong_target(None, seq),
            _ => {}
        }
    }

    pub(super) fn wrong_target(&mut self, from: Option<NodeId>, seq: u32) {
        let context = &mut self.context;
        context.stats.wrong_targets += 1;
        if !self.probes.wrong_target(context, from, seq) {
            self.indirect
                .handle_answer(context, from, seq, Outcome::WrongTarget);
        }
    }

    fn receive_member(&mut self, header: &Header, body: Body, records: Vec<Member>) {
        let remote_claims = match &body {
            Body::SyncRes { .. } => records.iter().map(|r| (r.id, r.claim())).collect(),
            _ => BTreeMap::new(),
        };
        let is_from_other_side = unconfirmed::is_from_other_side(&self.context, header);
        for record in records {
            let context = &mut self.context;
            if !self.unconfirmed.hold(context, &record, is_from_other_side) {
                self.learn(record);
            }
        }

        if matches!(body, Body::Ack { .. } | Body::PingRes { .. }) {
            self.context.change_path(header.from, Path::answered);
        }
        self.handle_header(header);

        // Before it has announced itself, a node only handles answers to its joins.
        if self.context.announced || matches!(body, Body::JoinAck { .. }) {
            self.handle_body(header, body, &remote_claims);
        } else {
            self.join.handle_contact(&self.context, &header.address);
        }
    }

    /// Evaluates the header of a packet from another node.
    fn handle_header(&mut self, header: &Header) {
        let context = &mut self.context;
        context.end_isolation();
        if let Some(entry) = context.table.get_mut(header.from) {
            let instance = (header.epoch, header.nonce).cmp(&entry.member.instance());
            if instance == Ordering::Equal {
                entry.view = Some(header.view);
                entry.refuses = false;
                entry.heard_at = context.now;
                entry.spared_at = None;
            }
            let needs_refutation = matches!(entry.member.state, State::Suspect | State::Dead)
                && header.incarnation <= entry.member.incarnation;
            if instance == Ordering::Less || (instance == Ordering::Equal && needs_refutation) {
                suspicion::notify_accused(context, header);
            }
        }

        if header.digest == context.table.digest() {
            let limit = context.retransmit_limit();
            context.rumors.note_matching_digest(limit);
        } else if context.helper_for(header.from).is_none() {
            self.sync.handle_mismatch(context, &header.address);
        }
    }

    /// Acts on the body of another node's packet, and replies if the body asks for that.
    fn handle_body(
        &mut self,
        header: &Header,
        body: Body,
        remote_claims: &BTreeMap<NodeId, Claim>,
    ) {
        let from = header.from;
        let to = &header.address;
        let context = &mut self.context;
        match body {
            Body::JoinAck {
                via,
                verdict: Verdict::Accept { part, parts },
            } => self
                .join
                .handle_acceptance(context, header, &via, part, parts),
            Body::Ping { seq, target, nonce } => {
                if target == context.id && nonce == context.nonce {
                    let lag_ms = u32::try_from(self.lag.as_millis()).unwrap_or(u32::MAX);
                    context.reply(header, Body::Ack { seq, lag_ms });
                } else {
                    context.emit_me(to, Body::WrongTarget { seq });
                }
            }
            Body::Ack { seq, lag_ms } => {
                note_lag(context, from, Duration::from_millis(lag_ms.into()));
                if !self.probes.handle_ack(context, from, seq) {
                    self.indirect
                        .handle_answer(context, Some(from), seq, Outcome::Ack);
                }
            }
            Body::WrongTarget { seq } => self.wrong_target(Some(from), seq),
            Body::PingReq {
                seq,
                target,
                nonce,
                address,
            } => {
                let target = Process { id: target, nonce };
                self.indirect.start(context, header, seq, target, &address);
            }
            Body::PingRes { seq, outcome } => {
                self.probes.helper_answered(context, from, seq, outcome);
            }
            Body::SyncReq { buckets } => sync::handle_request(context, to, &buckets),
            Body::SyncRes { buckets } => {
                sync::handle_response(context, to, &buckets, remote_claims)
            }
            Body::Leave => context.emit(to, Body::LeaveAck, Vec::new()),
            Body::Join { .. }
            | Body::JoinAck { .. }
            | Body::Gossip
            | Body::Accuse
            | Body::LeaveAck
            | Body::Twin { .. }
            | Body::Stop { .. } => {}
        }
    }
}

fn note_lag(context: &mut Context, from: NodeId, lag: Duration) {
    let Some(entry) = context.table.get_mut(from) else {
        return;
    };
    let before = core::mem::replace(&mut entry.lag, lag);
    if before < REPORTED_LAG && lag >= REPORTED_LAG {
        let name = entry.member.name.clone();
        context.event(Event::Lagging { name, lag });
    }
}
