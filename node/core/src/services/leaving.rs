//! The requests and workers of a node that drains.

use super::context::Context;
use super::timers::WORKER_EXPECTED_FOR;
use super::verbs::Sender;
use super::{Pause, Services};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::services::Message;

/// The node id in a [`Message::Placed`] which tells the requester's node that its request is no
/// longer at any worker's node.
const NOWHERE: u64 = 0;

impl Services {
    /// The node begins to drain. Its own workers still get requests.
    pub fn handle_leaving(&mut self, now: Time) {
        self.context.now = now;
        self.workers.handle_leaving();
    }

    /// A worker moves to another node, so it gets no more requests here.
    pub(crate) fn handle_moving(&mut self, client: ClientId, now: Time) {
        self.context.now = now;
        self.workers.stop_all(&mut self.context, client);
        self.dispatch_local();
    }

    /// During a drain, stops giving requests to the local workers that `pause` selects. The drain
    /// calls this repeatedly, because the choice depends on the requests that are open at the
    /// moment.
    pub(crate) fn pause_workers(&mut self, pause: Pause, now: Time) {
        self.context.now = now;
        let needed = self.asks.awaited_services(&self.context);
        self.workers.pause(&mut self.context, pause, &needed);
        if let Pause::AllSince(time) = pause {
            self.asks.closed = self.workers.closing_services(&self.context, time);
        }
        self.dispatch_local();
    }

    /// Whether a drain still needs this node's workers: one of them has a request, or a client of
    /// this node awaits a reply from a service that they offer.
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
        self.reads.handle_withdrawal(&mut self.context);
    }

    /// Whether this node has no request/reply work left for other nodes: no request is at its
    /// workers or waits for a worker, and no message waits for a link. The requests of its own
    /// clients do not count: see [`Services::is_idle`].
    pub fn is_drained(&self) -> bool {
        let is_idle = self.workers.count_awaited(&self.context) == 0 && self.pools.waiting() == 0;
        is_idle && self.context.links.are_empty()
    }

    /// Whether a worker of this node has a request that it got before this time.
    pub fn is_serving_since(&self, time: Time) -> bool {
        self.workers.begin_times(&self.context).any(|it| it < time)
    }

    /// Whether a drain still has requests to wait for. These are the requests that a requester or
    /// worker of this node already had at `time`, and all requests of the workers that the drain
    /// has taken out of service.
    pub(crate) fn has_requests_from(&self, time: Time) -> bool {
        self.is_serving_since(time)
            || self.workers.is_any_paused_busy(&self.context)
            || self.asks.running_since(time).next().is_some()
    }

    /// Whether a request without a deadline waits for a worker that may soon return. Its program
    /// would hang if this node stopped. A client with several open requests may never become idle,
    /// so only those count that it had made by `time`.
    pub(crate) fn expects_worker(&self, time: Time, now: Time) -> bool {
        let context = &self.context;
        let mesh = &self.context.mesh;
        let is_recent = |at: Time| now < at + WORKER_EXPECTED_FOR;
        let may_restart = self.node_gone_at.is_some_and(is_recent)
            || mesh.live().iter().any(|it| mesh.is_peer_draining(*it));
        self.asks
            .waiting_for_workers(context, time)
            .any(|(service, since)| {
                is_recent(since) && (may_restart || self.asks.by_service.has_answered(service))
            })
    }

    /// How many requests of this node's clients it has given up, because it stops.
    pub(crate) fn abandoned(&self) -> usize {
        self.asks.abandoned()
    }

    /// Whether a REQ socket or a requester at an endpoint still waits for the reply to a request
    /// that it made at or before `time`.
    pub(crate) fn has_plain_calls_from(&self, time: Time) -> bool {
        let running = self.asks.running_since(time);
        running
            .filter_map(|it| self.context.clients.get(&it))
            .any(|it| matches!(it.sender, Sender::Req) || it.target.is_some())
    }
}

/// If `message` is a request that the draining node `from` has given back, tells the requester's
/// node that no worker has the request any more. Without this, the requester's node would fail the
/// request when `from` stops.
pub(super) fn revoke_placement(context: &mut Context, from: Instance, message: &Message) {
    if let Message::Ask {
        id,
        passed_on: true,
        ..
    } = message
        && context.mesh.is_peer_draining(from)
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
