//! Invites the next process of a member that has left, because its seeds may be gone by then.
//!
//! A node can also leave to run alone, or to join another mesh. So it leaves a ticket that depends
//! on its seeds, and only a process with the same seeds accepts that.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use rand::RngExt;

use super::context::Context;
use super::reconnect::interval;
use crate::id::NodeId;
use crate::member::{Member, State};
use crate::packet::Body;
use crate::timers::INVITED_FOR;

/// The entry of [`Member::fields`] that has the ticket.
const FIELD: u16 = 2;

/// These pings have a pace of their own, so that they do not delay those to dead members.
#[derive(Debug, Default)]
pub(super) struct Invitations {
    /// When each member is pinged next.
    planned: BTreeMap<NodeId, Duration>,
    next: Duration,
}

impl Invitations {
    pub(super) fn deadline(&self, context: &Context) -> Duration {
        let is_idle = self.planned.is_empty() || !context.announced;
        if is_idle { Duration::MAX } else { self.next }
    }

    /// A record has changed. The first ping is at a random time, so that the members take turns.
    pub(super) fn schedule(&mut self, context: &mut Context, id: NodeId) {
        if invitation(context, id).is_some() {
            let first = interval(context, id).mul_f64(context.rng.random::<f64>());
            let at = context.now + context.config.reconnect_pace + first;
            self.planned.insert(id, at);
            self.next = self.next.min(at);
        }
    }

    /// Pings one member that has left.
    pub(super) fn due(&mut self, context: &mut Context) {
        let now = context.now;
        if now < self.deadline(context) {
            return;
        }

        self.next = now + context.config.reconnect_pace;
        self.planned
            .retain(|id, _| invitation(context, *id).is_some());
        let Some((&id, at)) = self.planned.iter_mut().min_by_key(|(_, at)| **at) else {
            return;
        };

        if *at > now {
            self.next = self.next.max(*at);
        } else if let Some((member, target)) = invitation(context, id) {
            *at = now + interval(context, id);
            let to = member.gossip.clone();
            let nonce = member.nonce;
            let seq = context.next_seq();
            context.emit(&to, Body::Ping { seq, target, nonce }, Vec::new());
        }
    }
}

/// The ticket of a node with these seeds. It takes the place of the id in a ping.
pub(super) fn ticket<'a>(id: NodeId, seeds: impl Iterator<Item = &'a String>) -> Option<NodeId> {
    let seeds = BTreeSet::from_iter(seeds);
    let mut hasher = blake3::Hasher::new_derive_key("zmesh v1 ticket");
    hasher.update(&id.0);
    for seed in &seeds {
        hasher.update(seed.as_bytes()).update(b",");
    }
    let bytes = *hasher.finalize().as_bytes().first_chunk()?;
    (!seeds.is_empty()).then_some(NodeId(bytes))
}

/// Adds a ticket to the last record of this node.
pub(super) fn add_ticket(me: &mut Member, ticket: Option<NodeId>) {
    if let Some(ticket) = ticket {
        me.fields.insert(FIELD, ticket.0.to_vec());
    }
}

/// The record and the ticket of a member, if it has left recently.
fn invitation(context: &Context, id: NodeId) -> Option<(&Member, NodeId)> {
    let entry = context.table.get(id)?;
    let ticket = entry.member.fields.get(&FIELD)?[..].try_into().ok()?;
    let is_invited = entry.member.state == State::Left && entry.age(context.now) < INVITED_FOR;
    if !is_invited || entry.member.is_forgotten() {
        return None;
    }

    Some((&entry.member, NodeId(ticket)))
}
