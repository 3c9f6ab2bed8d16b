//! A path that carries no data is a broken path. Gossip's small packets often pass where links do
//! not, so they are ignored from a peer whose links stay broken. Helpers, suspicion and the
//! handling of network partitions then work as after a complete cut.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::Gossip;
use super::context::Context;
use crate::member::{Member, State};
use crate::packet::{Body, Outcome, Packet};
use crate::role::Standby;
use crate::timers::{BROKEN_LINK_GRACE, UNLINKED_DIALED_FOR};

/// The peers with broken links, by nonce. The value is `None` until a packet of the peer arrives.
#[derive(Debug, Default)]
pub(super) struct Broken(BTreeMap<u64, Option<Heard>>);

/// When packets of a peer have arrived since its link broke.
#[derive(Clone, Copy, Debug)]
struct Heard {
    first: Duration,
    last: Duration,
}

impl Broken {
    /// Notes the arrival of a packet. Returns the part of it to process, or `None` to ignore it.
    pub(super) fn filter(&mut self, context: &Context, mut packet: Packet) -> Option<Packet> {
        let from = packet.header.from;
        let nonce = packet.header.nonce;
        let now = context.now;
        if let Some(heard) = self.0.get_mut(&nonce) {
            let first = heard.map_or(now, |it| it.first);
            *heard = Some(Heard { first, last: now });
        }
        if !self.is_ignored(nonce, now) || matches!(packet.body, Body::Leave | Body::LeaveAck) {
            return Some(packet);
        }

        let entry = context.table.get(from);
        let latest = packet
            .records
            .iter()
            .chain(entry.map(|it| &it.member))
            .filter(|it| it.nonce == nonce)
            .max_by_key(|it| it.claim());
        let is_sender_unreachable = latest.is_some_and(is_unreachable);
        let is_self_unreachable = is_unreachable(context.me());

        // A node that has found the fault at its own end withdraws, and stays a member. So its
        // packets count, and it listens to its peers, except to one whose data thread hangs.
        match (is_sender_unreachable, is_self_unreachable) {
            (false, true) if entry.is_none_or(|it| it.lag < BROKEN_LINK_GRACE) => {}
            // Drop the sender's reports about third nodes. They could keep two sites in one mesh,
            // although these have no links to each other either.
            (true, false) => {
                packet
                    .records
                    .retain(|it| it.id == from || it.id == context.id);
                if let Body::PingRes { outcome, .. } = &mut packet.body {
                    *outcome = Outcome::Nack { healthy: false };
                }
            }
            _ => return None,
        }

        Some(packet)
    }

    /// Whether the grace period of a peer with a broken link is over. A link that works in one
    /// direction is then no sign of life.
    pub(super) fn is_ignored(&self, nonce: u64, now: Duration) -> bool {
        let heard = self.0.get(&nonce).copied().flatten();
        heard.is_some_and(|heard| now >= heard.first + BROKEN_LINK_GRACE)
    }
}

fn is_unreachable(member: &Member) -> bool {
    member.role().reason == Some(Standby::Unreachable)
}

impl Gossip {
    /// Reports the processes, by nonce, whose links carry nothing in at least one direction.
    pub fn handle_broken_links(&mut self, nonces: &BTreeSet<u64>, now: Duration) {
        if self.broken.0.keys().eq(nonces) {
            return;
        }

        self.advance_clock(now);
        let mut before = core::mem::take(&mut self.broken.0);
        let mut pinged = Vec::new();
        for member in self.context.table.entries().map(|it| &it.member) {
            let heard = before.get(&member.nonce);
            // Ping a peer whose link has just broken, so that its answer starts the grace period.
            // Also ping one whose link works again, so that it can refute its death at once.
            let is_due = if nonces.contains(&member.nonce) {
                heard.is_none() && member.state == State::Alive
            } else {
                heard.is_some_and(Option::is_some) && member.state != State::Left
            };
            if is_due {
                pinged.push((member.id, member.nonce));
            }
        }

        let broken = nonces.iter().map(|it| (*it, before.remove(it).flatten()));
        self.broken.0 = broken.collect();
        for (target, nonce) in pinged {
            let seq = self.context.next_seq();
            self.context
                .send_member(target, Body::Ping { seq, target, nonce });
        }
    }

    /// The processes whose packets keep arriving although their links are broken. They must be
    /// dialed even if they count as dead, because only a link brings them back.
    pub fn unlinked(&self) -> BTreeSet<u64> {
        let is_heard = |Heard { first, last }| {
            last >= first + BROKEN_LINK_GRACE && self.context.now < last + UNLINKED_DIALED_FOR
        };
        self.broken
            .0
            .iter()
            .filter(|(_, heard)| heard.is_some_and(is_heard))
            .map(|(nonce, _)| *nonce)
            .collect()
    }
}
