//! Tells a draining node which work of publish/subscribe it still has to wait for. The node keeps
//! serving its clients meanwhile.

use super::Router;
use crate::mesh::ClientId;
use crate::settings::QueuePolicy;

impl Router {
    /// From now on, refuses writes of last values that ask for an ack. Call this when the whole
    /// mesh stops: no owner stays, so such writes would wait until the drain times out.
    pub(crate) fn refuse_values(&mut self) {
        self.origin.refuses_values = true;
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
