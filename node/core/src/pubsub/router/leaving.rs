//! Tells a draining node which work of publish/subscribe it still has to wait for. The node keeps
//! serving its clients meanwhile.

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::settings::QueuePolicy;

impl Router {
    /// Whether owners have changed, and this node still waits for some other node to switch to the
    /// new owners. That node may still send messages on topics with one order to a former owner.
    pub(crate) fn is_handing_off(&self) -> bool {
        self.origin.in_flight.hand_off().is_waiting()
    }

    /// From now on, refuses writes of last values that ask for an ack. Call this when the whole
    /// mesh stops: no owner stays, so such writes would wait until the drain times out.
    pub(crate) fn refuse_values(&mut self) {
        self.origin.refuses_values = true;
    }

    /// Notes which messages of this node's publishers are in flight now, so that a drain can wait
    /// for these and ignore later ones.
    pub(crate) fn mark_published(&mut self, now: Time) {
        self.origin.in_flight.mark(now);
    }

    /// Whether a message that was in flight at the call of [`Router::mark_published`] has yet to
    /// reach a living node that subscribes to it.
    pub(crate) fn has_marked(&self) -> bool {
        self.origin.in_flight.has_marked()
    }

    /// Whether a subscriber's queue still has entries before `position` that this node must write
    /// to the subscriber's socket. Positions number the entries in the order in which they were
    /// queued.
    pub fn has_backlog_before(&self, client: ClientId, position: u64) -> bool {
        self.client_positions(client).start < position && !self.is_served_elsewhere(client)
    }

    /// Whether a named client gets the messages in its queue from another of its nodes, so that
    /// this node need not write them.
    pub fn is_served_elsewhere(&self, client: ClientId) -> bool {
        let clients = &self.context.clients;
        clients.is_elsewhere(client) && !clients.get(client).is_some_and(|it| it.is_only_here())
    }

    /// Whether a draining node must not drop a subscriber's messages, however slowly the subscriber
    /// reads. That is so if a lane of its queue has the policy `block`, or if it is a named client
    /// that no other node has taken over yet.
    pub fn is_lossless(&self, client: ClientId) -> bool {
        let mut lanes = self
            .context
            .clients
            .get(client)
            .into_iter()
            .flat_map(|it| it.queue().lanes());
        lanes.any(|it| it.config().policy == QueuePolicy::Block) || !self.is_free(client)
    }
}
