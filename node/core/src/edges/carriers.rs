//! Drops published messages that arrive late from an uplink session which the edge has replaced.
//!
//! Such messages can still wait on an uplink, in a paused node or on a link. They would arrive
//! after newer messages, or return to their edge. So hub and edge tell their nodes which internal
//! client publishes for each session, before it publishes anything. Every node then drops the
//! messages from the clients of earlier sessions. The new session tells subscribers that messages
//! are missing.

use std::collections::BTreeMap;

use super::context::Context;
use super::timers::{CARRIER_LIFETIME, CARRIER_RENEW_EVERY};
use crate::mesh::{ClientId, Instance, Time, mix};
use crate::wire::edges::{Carrier, Epoch, Notice};

/// A node remembers at most this many carriers: internal clients that publish the messages from an
/// uplink session. Beyond this limit, late messages of replaced sessions are no longer dropped.
const MAX_CARRIERS: usize = 200_000;

/// The carriers at all nodes of this mesh, each with the time at which it is forgotten. A *carrier*
/// is the internal client that publishes the messages from an uplink session. When a newer session
/// replaces it, the carrier is *fenced*: all nodes drop its late messages.
///
/// Invariant: a carrier is fenced if another one with the same client rule and edge id has a higher
/// epoch number. Equal numbers coexist, so that both sides of a split edge stay online.
#[derive(Debug, Default)]
pub(super) struct Carriers {
    all: BTreeMap<Carrier, Time>,
    next_renewal: Time,
}

impl Carriers {
    /// Chooses the epoch that ranks this edge's next uplink session for topics above its earlier
    /// ones. The epoch has the edge's id, and a higher number than any epoch that this node knows.
    pub(super) fn next_epoch(&self, context: &Context<'_>) -> Epoch {
        let last = self
            .all
            .keys()
            .map(|it| it.epoch)
            .max_by_key(|it| it.number);
        // If no edge id is known, make one from this node's id and the time. An earlier edge id
        // must not be reused, because the hub may remember higher epoch numbers for it.
        let new = || mix(context.base.mesh().me().0) ^ context.now.as_nanos() as u64;
        Epoch {
            edge: last.map_or_else(new, |it| it.edge),
            number: last.map_or(0, |it| it.number.saturating_add(1)),
        }
    }

    /// Tells all nodes of this mesh that the internal `client` now publishes the messages from an
    /// edge's uplink. Returns the internal clients at this node that `client` replaces. The caller
    /// must end their uplink sessions.
    pub(super) fn announce(
        &mut self,
        context: &mut Context<'_>,
        rule: String,
        epoch: Epoch,
        client: ClientId,
    ) -> Vec<ClientId> {
        let node = context.base.mesh().me().0;
        let client = client.0;
        let carriers = vec![Carrier {
            rule,
            epoch,
            node,
            client,
        }];
        context.broadcast(&Notice::Carriers(carriers.clone()));
        self.merge(context, carriers)
    }

    /// Records announced carriers: the internal clients that now publish the messages from uplinks.
    /// From now on, this node drops the messages of the clients that they replace. Returns those
    /// newly replaced clients that are at this node.
    pub(super) fn merge(&mut self, context: &mut Context<'_>, new: Vec<Carrier>) -> Vec<ClientId> {
        let mut own = Vec::new();
        for carrier in new {
            if self.all.len() >= MAX_CARRIERS && !self.all.contains_key(&carrier) {
                continue;
            }
            let until = context.now + CARRIER_LIFETIME;
            let is_new = self.all.insert(carrier.clone(), until).is_none();
            if is_new {
                self.fence_replaced(context, carrier, &mut own);
            }
        }
        own
    }

    /// Makes the router ignore the internal clients that a newer epoch has replaced, among those
    /// with the same rule and edge as `end`. Adds the newly fenced clients of this node to `own`.
    fn fence_replaced(&self, context: &mut Context<'_>, mut end: Carrier, own: &mut Vec<ClientId>) {
        end.epoch.number = u64::MAX;
        end.node = u64::MAX;
        end.client = u32::MAX;

        let earlier = self.all.range(..=&end).rev().map(|(carrier, _)| carrier);
        let mut series =
            earlier.take_while(|it| it.rule == end.rule && it.epoch.edge == end.epoch.edge);
        let Some(newest) = series.next() else {
            return;
        };

        for former in series.filter(|it| it.epoch < newest.epoch) {
            let node = Instance(former.node);
            let client = ClientId(former.client);
            let receiver = context.base.patterns.router.receiver_mut();
            let is_newly_fenced = receiver.fence(node, client);
            if !is_newly_fenced {
                continue;
            }
            if node == context.base.mesh().me() {
                own.push(client);
            } else {
                // Tell the node of the replaced internal client which client has replaced it. That
                // node must end the old uplink session, and may have missed the broadcast.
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

    /// Periodically announces this node's carriers again, and forgets and unfences the expired
    /// ones.
    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        if context.now < self.next_renewal {
            return;
        }
        self.next_renewal = context.now + CARRIER_RENEW_EVERY;
        self.all.retain(|carrier, until| {
            let node = Instance(carrier.node);
            let client = ClientId(carrier.client);
            if node == context.base.mesh().me() && context.common.owner_of(client).is_some() {
                *until = context.now + CARRIER_LIFETIME;
                context.broadcast(&Notice::Carriers(vec![carrier.clone()]));
            } else if *until <= context.now {
                context
                    .base
                    .patterns
                    .router
                    .receiver_mut()
                    .unfence(node, client);
            }
            context.now < *until
        });
    }
}
