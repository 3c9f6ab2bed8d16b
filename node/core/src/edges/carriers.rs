//! Drops the late messages of a session for topics once its edge has opened the next session.
//!
//! The messages of the former session can still wait on an uplink, in a paused node or on a link.
//! They would follow newer ones, or return to their edge. So both ends announce the internal client
//! of each session to their members, ahead of its messages, and every receiver drops those of
//! earlier epochs. The new session reports the gap.

use std::collections::BTreeMap;

use super::context::Context;
use super::timers::{CARRIER_LIFETIME, CARRIER_RENEW_EVERY};
use crate::mesh::{ClientId, Instance, Time, mix};
use crate::wire::edges::{Carrier, Epoch, Notice};

/// A node remembers at most this many carriers (internal clients of uplink sessions for topics).
/// Late messages of further sessions are not dropped.
const MAX_CARRIERS: usize = 200_000;

/// The carriers at all members, each with its expiry. A *carrier* is the internal client of an
/// uplink session for topics. Once it is *fenced*, all receivers drop its messages.
///
/// Invariant: a carrier is fenced if one with the same rule and edge has a higher number. Equal
/// numbers coexist, so that both sides of a split edge stay online.
#[derive(Debug, Default)]
pub(super) struct Carriers {
    all: BTreeMap<Carrier, Time>,
    next_renewal: Time,
}

impl Carriers {
    /// The epoch of an edge's next uplink session for topics: the edge's id, and a number above all
    /// known ones.
    pub(super) fn next_epoch(&self, context: &Context<'_>) -> Epoch {
        let last = self
            .all
            .keys()
            .map(|it| it.epoch)
            .max_by_key(|it| it.number);
        // Mix the time into a new edge id, so that it differs from this node's earlier ids. The hub
        // may still remember higher epochs under those.
        let new = || mix(context.base.mesh().me().0) ^ context.now.as_nanos() as u64;
        Epoch {
            edge: last.map_or_else(new, |it| it.edge),
            number: last.map_or(0, |it| it.number.saturating_add(1)),
        }
    }

    /// Tells all members which internal client carries an edge's topics from now on. Returns the
    /// clients at this node that it replaces, whose uplink sessions must end.
    pub(super) fn announce(
        &mut self,
        context: &mut Context<'_>,
        rule: String,
        epoch: Epoch,
        client: ClientId,
    ) -> Vec<ClientId> {
        let (node, client) = (context.base.mesh().me().0, client.0);
        let carriers = vec![Carrier {
            rule,
            epoch,
            node,
            client,
        }];
        context.broadcast(&Notice::Carriers(carriers.clone()));
        self.merge(context, carriers)
    }

    /// Notes which internal clients now carry the topics of edges, and drops further messages of
    /// their predecessors. Returns the newly replaced clients at this node.
    pub(super) fn merge(&mut self, context: &mut Context<'_>, new: Vec<Carrier>) -> Vec<ClientId> {
        let mut own = Vec::new();
        for carrier in new {
            if (self.all.len() < MAX_CARRIERS || self.all.contains_key(&carrier))
                && self
                    .all
                    .insert(carrier.clone(), context.now + CARRIER_LIFETIME)
                    .is_none()
            {
                self.fence(context, carrier, &mut own);
            }
        }
        own
    }

    fn fence(&self, context: &mut Context<'_>, mut end: Carrier, own: &mut Vec<ClientId>) {
        (end.epoch.number, end.node, end.client) = (u64::MAX, u64::MAX, u32::MAX);
        let earlier = self.all.range(..=&end).rev().map(|it| it.0);
        let mut series =
            earlier.take_while(|it| it.rule == end.rule && it.epoch.edge == end.epoch.edge);
        let Some(newest) = series.next() else {
            return;
        };
        for former in series.filter(|it| it.epoch < newest.epoch) {
            let (node, client) = (Instance(former.node), ClientId(former.client));
            if !context.base.patterns.router.fence(node, client) {
                continue;
            }
            if node == context.base.mesh().me() {
                own.push(client);
            } else {
                // Tell the old carrier's node about the newest carrier, so that it ends the old
                // uplink session even if it has missed the announcement.
                let notice = Notice::Carriers(vec![newest.clone()]);
                context.common.members.send(context.base, node, notice);
            }
        }
    }

    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        for carrier in self.all.keys() {
            let notice = Notice::Carriers(vec![carrier.clone()]);
            context.common.members.send(context.base, peer, notice);
        }
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        if context.now < self.next_renewal {
            return;
        }
        self.next_renewal = context.now + CARRIER_RENEW_EVERY;
        self.all.retain(|carrier, until| {
            let (node, client) = (Instance(carrier.node), ClientId(carrier.client));
            if node == context.base.mesh().me() && context.common.owner_of(client).is_some() {
                *until = context.now + CARRIER_LIFETIME;
                context.broadcast(&Notice::Carriers(vec![carrier.clone()]));
            } else if *until <= context.now {
                context.base.patterns.router.unfence(node, client);
            }
            context.now < *until
        });
    }
}
