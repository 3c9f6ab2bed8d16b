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

/// The peers with broken links, by nonce, and when their first and last packets since have arrived.
#[derive(Debug, Default)]
pub(super) struct Broken(BTreeMap<u64, Option<(Duration, Duration)>>);

impl Broken {
    /// Notes a packet. Returns what counts of it.
    pub(super) fn filter(&mut self, context: &Context, mut packet: Packet) -> Option<Packet> {
        let from = packet.header.from;
        let nonce = packet.header.nonce;
        let now = context.now;
        if let Some(heard) = self.0.get_mut(&nonce) {
            *heard = Some((heard.map_or(now, |it| it.0), now));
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
        // A node that has found the fault at its own end withdraws, and stays a member. But it does
        // not yield to one whose data thread hangs.
        match (
            latest.is_some_and(is_unreachable),
            is_unreachable(context.me()),
        ) {
            (false, true) if entry.is_none_or(|it| it.lag < BROKEN_LINK_GRACE) => {}
            // It must not keep two sites together that have no links either.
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

    /// Whether its grace is over. A link that works in one direction is then no sign of life.
    pub(super) fn is_ignored(&self, nonce: u64, now: Duration) -> bool {
        let heard = self.0.get(&nonce).copied().flatten();
        heard.is_some_and(|(first, _)| now >= first + BROKEN_LINK_GRACE)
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

        self.enter(now);
        let mut before = core::mem::take(&mut self.broken.0);
        let mut pinged = Vec::new();
        for member in self.context.table.entries().map(|it| &it.member) {
            let heard = before.get(&member.nonce);
            // A first answer starts the grace, and a later one ends a death without delay.
            let is_due = if nonces.contains(&member.nonce) {
                heard.is_none() && member.state == State::Alive
            } else {
                heard.is_some_and(Option::is_some) && member.state != State::Left
            };
            pinged.extend(is_due.then_some((member.id, member.nonce)));
        }

        let kept = nonces.iter().map(|it| (*it, before.remove(it).flatten()));
        self.broken.0 = kept.collect();
        for (target, nonce) in pinged {
            let seq = self.context.next_seq();
            self.context
                .send_member(target, Body::Ping { seq, target, nonce });
        }
    }

    /// The processes whose packets keep arriving although their links are broken. They must be
    /// dialed even if they count as dead, because only a link brings them back.
    pub fn unlinked(&self) -> BTreeSet<u64> {
        let is_heard = |(first, last)| {
            last >= first + BROKEN_LINK_GRACE && self.context.now < last + UNLINKED_DIALED_FOR
        };
        self.broken
            .0
            .iter()
            .filter(|it| it.1.is_some_and(is_heard))
            .map(|it| *it.0)
            .collect()
    }
}
