//! The requests and workers of a node that drains.

use super::context::Context;
use super::verbs::Sender;
use super::{Pause, Services};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::services::Message;

/// In [`Message::Placed`]: no node has the request any more.
const NOWHERE: u64 = 0;

impl Services {
    /// The node begins to drain. Its own workers still get requests.
    pub fn handle_leaving(&mut self, now: Time) {
        self.context.now = now;
        self.workers.handle_leaving(&mut self.context);
        self.dispatch_local();
    }

    /// A worker moves to another node, so it gets no more requests here.
    pub(crate) fn handle_moving(&mut self, client: ClientId, now: Time) {
        self.context.now = now;
        self.workers.stop_all(&mut self.context, client);
        self.dispatch_local();
    }

    /// Takes workers out of service. The drain repeats this, because requests come and go.
    pub(crate) fn pause_workers(&mut self, pause: Pause, now: Time) {
        self.context.now = now;
        let needed = self.asks.awaited_services(&self.context);
        self.workers.pause(&mut self.context, pause, &needed);
        if let Pause::AllSince(time) = pause {
            self.asks.closed = self.workers.closing_services(time);
        }
        self.dispatch_local();
    }

    /// Whether a worker of this node has a request, or a local program waits for such a worker.
    pub(crate) fn needs_workers(&self) -> bool {
        self.is_serving_since(Time::MAX) || self.has_local_calls()
    }

    pub(crate) fn has_local_calls(&self) -> bool {
        let needed = self.asks.awaited_services(&self.context);
        needed.iter().any(|it| self.workers.serves(it))
    }

    /// The node is about to stop, so its workers get no more requests.
    pub fn handle_retiring(&mut self, now: Time) {
        self.context.now = now;
        self.workers.handle_retiring(&mut self.context);
        self.majordomo
            .handle_retiring(&mut self.context, &mut self.workers);
        self.dispatch_local();
    }

    /// The node is about to disconnect its clients. It still delivers replies to their earlier
    /// requests, but refuses new ones. Otherwise a client that always waits for a reply could never
    /// be disconnected.
    pub fn handle_withdrawal(&mut self) {
        self.asks.is_withdrawn = true;
        self.gets.is_withdrawn = true;
    }

    /// Whether this node has finished everything for other nodes. Its own clients may continue to
    /// send requests: [`Services::is_idle`] returns whether a client is waiting.
    pub fn is_drained(&self) -> bool {
        let is_idle = self.workers.in_flight() == 0 && self.pools.waiting() == 0;
        is_idle && self.context.links.are_empty()
    }

    /// Whether a worker of this node has a request that it got before this time.
    pub fn is_serving_since(&self, time: Time) -> bool {
        self.workers.begin_times().any(|it| it < time)
    }

    /// Whether a requester or worker of this node still has a request that it already had at
    /// `time`, or a worker that the drain has taken out of service has any request.
    pub(crate) fn has_requests_from(&self, time: Time) -> bool {
        self.is_serving_since(time)
            || self.workers.is_any_paused_busy()
            || self.asks.running_since(time).next().is_some()
    }

    /// Whether a REQ socket or a requester at an endpoint still waits for a request that it made by
    /// `time`.
    pub(crate) fn has_plain_calls_from(&self, time: Time) -> bool {
        let running = self.asks.running_since(time);
        let mut clients = running.filter_map(|it| self.context.clients.get(&it));
        clients.any(|it| matches!(it.sender, Sender::Req) || it.target.is_some())
    }
}

/// If a draining node has returned a request, tells the requester's node. Otherwise, the request
/// would fail when the draining node stops.
pub(super) fn revoke_placement(context: &mut Context, from: Instance, message: &Message) {
    if let Message::Ask {
        id,
        passed_on: true,
        ..
    } = message
        && context.mesh.is_peer_draining(from)
        && context.mesh.supports(Instance(id.requester), 15)
    {
        let placed = Message::Placed {
            number: id.number,
            attempt: id.attempt,
            node: NOWHERE,
        };
        context.send(Instance(id.requester), placed);
    }
}

pub(super) fn placed_at(node: u64) -> Option<Instance> {
    (node != NOWHERE).then_some(Instance(node))
}
