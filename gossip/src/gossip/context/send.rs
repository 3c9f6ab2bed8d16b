//! Builds and sends packets, with a header and piggybacked records.

use alloc::borrow::ToOwned;
use alloc::vec::Vec;

use super::Context;
use crate::codec::encode;
use crate::id::NodeId;
use crate::member::{Member, State};
use crate::output::Output;
use crate::packet::{Body, Header, PROTOCOL_VERSION, Packet};

/// How many bytes of records one packet contains if it is sent for them: well below the maximum
/// size.
pub(crate) const FULL_LOAD: usize = 48 << 10;

impl Context {
    /// Sends to an address without a known member.
    pub(crate) fn send(&mut self, to: &str, body: Body) {
        let records = self.take_updates(self.config.piggyback_bytes);
        self.emit(to, body, records);
    }

    /// Sends to a member. If it is considered suspect or dead, the same packet tells it so, and it
    /// can refute this in its answer.
    pub(crate) fn send_member(&mut self, id: NodeId, body: Body) {
        self.send_with_piggyback(id, body, self.config.piggyback_bytes);
    }

    /// Like [`Self::send_member`], but with `piggyback_bytes` as the budget for piggybacked
    /// updates.
    pub(crate) fn send_with_piggyback(&mut self, id: NodeId, body: Body, piggyback_bytes: usize) {
        let Some(entry) = self.table.get(id) else {
            return;
        };
        let to = entry.member.gossip.clone();
        let claim = (entry.member.state != State::Alive).then(|| entry.aged(self.now));
        if matches!(body, Body::Ping { .. } | Body::PingReq { .. }) {
            let now = self.now;
            self.change_path(id, |path| path.asked(now));
        }
        let mut records = self.take_updates(piggyback_bytes);
        records.extend(claim);
        self.emit(&to, body, records);
    }

    /// Answers the sender of a packet.
    pub(crate) fn reply(&mut self, header: &Header, body: Body) {
        let known = self.table.get(header.from);
        if known.is_some_and(|entry| entry.member.gossip == header.address) {
            self.send_member(header.from, body);
        } else {
            self.send(&header.address, body);
        }
    }

    /// Sends this node's own record.
    pub(crate) fn emit_me(&mut self, to: &str, body: Body) {
        let me = self.me().clone();
        self.emit(to, body, alloc::vec![me]);
    }

    /// Sends records in as many packets as they need.
    pub(crate) fn emit_parts(&mut self, to: &str, records: Vec<Member>) {
        for part in split_records(records) {
            self.emit(to, Body::Gossip, part);
        }
    }

    /// Sends the deaths that no sync carries any more. A node that has not joined through a seed
    /// would never learn of them.
    pub(crate) fn send_old_deaths(&mut self, to: &str) {
        if self.announced {
            self.emit_parts(to, self.table.old_deaths(self.now).collect());
        }
    }

    /// Sends exactly these records.
    pub(crate) fn emit(&mut self, to: &str, body: Body, records: Vec<Member>) {
        self.emit_as(self.header(), to, body, records);
    }

    pub(crate) fn header(&self) -> Header {
        let me = self.me();
        Header {
            cluster: self.cluster_hash,
            from: self.id,
            epoch: me.epoch,
            nonce: self.nonce,
            incarnation: me.incarnation,
            address: me.gossip.clone(),
            digest: self.table.digest(),
            view: self.view.hash(),
        }
    }

    /// Encodes a packet with the given header, counts it in the statistics, and outputs it.
    pub(crate) fn emit_as(&mut self, header: Header, to: &str, body: Body, records: Vec<Member>) {
        let kind = body.kind() as usize;
        let packet = encode(&Packet {
            version: PROTOCOL_VERSION,
            header,
            body,
            records,
        });
        self.stats.sent[kind] += 1;
        self.stats.sent_bytes += packet.len() as u64;
        self.stats.sent_bytes_by[kind] += packet.len() as u64;
        let to = to.to_owned();
        self.output(Output::Send { to, packet });
    }

    /// 3 × ceil(log2(N + 1)): how often each update is sent.
    pub(crate) fn retransmit_limit(&self) -> u32 {
        let members = self.table.live().len();
        self.config.retransmit_factor * (usize::BITS - members.leading_zeros())
    }

    /// Updates for one packet: first this node's own record, so that a refutation never waits
    /// behind others, then those that were sent least often.
    fn take_updates(&mut self, mut room: usize) -> Vec<Member> {
        if !self.announced || self.rumors.is_empty() {
            return Vec::new();
        }

        let mut records = Vec::new();
        let mut forgotten = Vec::new();
        let own = self.rumors.is_waiting(self.id).then_some(self.id);
        let others = self.rumors.waiting().filter(|&id| id != self.id);
        for id in own.into_iter().chain(others) {
            let Some(entry) = self.table.get(id) else {
                forgotten.push(id);
                continue;
            };
            let Some(left) = room.checked_sub(entry.member.size_bound()) else {
                break;
            };
            room = left;
            records.push(entry.aged(self.now));
        }

        for id in forgotten {
            self.rumors.remove(id);
        }
        let limit = self.retransmit_limit();
        for record in &records {
            self.rumors.note_sent(record.id, limit);
        }
        records
    }
}

/// Splits records into groups, one for each packet.
pub(crate) fn split_records(records: Vec<Member>) -> Vec<Vec<Member>> {
    let mut parts: Vec<Vec<Member>> = Vec::new();
    let mut room = 0;
    for record in records {
        let size = record.size_bound();
        if size > room {
            parts.push(Vec::new());
            room = FULL_LOAD;
        }
        room = room.saturating_sub(size);
        if let Some(part) = parts.last_mut() {
            part.push(record);
        }
    }
    parts
}
