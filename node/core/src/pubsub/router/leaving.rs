//! The conditions of publish/subscribe that a draining node waits for, while its clients go on.

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::settings::QueuePolicy;

impl Router {
    /// Whether an origin may still send messages on topics with one order to a former owner.
    pub(crate) fn is_handing_off(&self) -> bool {
        self.origin.in_flight.hand_off().is_waiting()
    }

    /// Refuses acked values from now on, because the whole mesh stops. They would wait for an owner
    /// until the drain times out.
    pub(crate) fn refuse_values(&mut self) {
        self.origin.refuses_values = true;
    }

    /// Marks the messages that clients have published so far, so that a drain can wait for just
    /// these.
    pub(crate) fn mark_published(&mut self, now: Time) {
        self.origin.in_flight.mark(now);
    }

    /// Whether a living node lacks a message from before [`Router::mark_published`].
    pub(crate) fn has_marked(&self) -> bool {
        self.origin.in_flight.has_marked()
    }

    /// Whether this node has yet to write messages before a position of a subscriber's queue.
    pub fn has_backlog_before(&self, client: ClientId, position: u64) -> bool {
        self.client_positions(client).start < position && !self.is_served_elsewhere(client)
    }

    /// Whether another node delivers what waits here for a named subscriber.
    pub fn is_served_elsewhere(&self, client: ClientId) -> bool {
        let clients = &self.context.clients;
        clients.is_elsewhere(client) && !clients.get(client).is_some_and(|it| it.is_only_here())
    }

    /// Whether a subscriber was promised every message once, however slowly it reads: its policy
    /// is `block`, or another node continues where this one ends.
    pub fn is_lossless(&self, client: ClientId) -> bool {
        let state = self.context.clients.get(client).into_iter();
        let mut lanes = state.flat_map(|it| it.queue().lanes());
        lanes.any(|it| it.config().policy == QueuePolicy::Block) || !self.is_free(client)
    }
}
