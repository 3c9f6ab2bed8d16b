//! The requests and workers of a node that drains.

use super::Services;
use super::verbs::Sender;
use crate::mesh::{ClientId, Time};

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
    /// send requests: [`Services::is_idle`] returns whether one is waiting.
    pub fn is_drained(&self) -> bool {
        let is_idle = self.workers.in_flight() == 0 && self.pools.waiting() == 0;
        is_idle && self.context.links.are_empty()
    }

    /// Whether a worker of this node has a request that it got before this time.
    pub fn is_serving_since(&self, time: Time) -> bool {
        self.workers.begin_times().any(|it| it < time)
    }

    /// Whether a requester or worker of this node still has a request that it had at this time.
    pub(crate) fn has_requests_from(&self, time: Time) -> bool {
        self.is_serving_since(time) || self.asks.running_since(time).next().is_some()
    }

    /// The same for REQ sockets and the requesters at endpoints.
    pub(crate) fn has_plain_calls_from(&self, time: Time) -> bool {
        let running = self.asks.running_since(time);
        let mut clients = running.filter_map(|it| self.context.clients.get(&it));
        clients.any(|it| matches!(it.sender, Sender::Req) || it.target.is_some())
    }
}
