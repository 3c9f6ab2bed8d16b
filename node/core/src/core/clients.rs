//! The driver's calls about a single client that involve several parts of the core.

use super::Core;
use crate::mesh::{ClientId, Time};
use crate::workers::OutboundStats;

impl Core {
    /// Sets whether a worker's REP or ROUTER socket has stopped answering PINGs. A stalled worker
    /// gets no new requests, but its replies are still accepted.
    pub fn handle_stalled(&mut self, client: ClientId, is_stalled: bool, now: Time) {
        self.enter(now);
        self.base
            .patterns
            .services
            .handle_stalled(client, is_stalled, now);
    }

    /// Whether a draining node should disconnect this client as soon as the client is idle, so that
    /// it moves to another node. That applies to a queue's worker that gets no notices, and so
    /// cannot know that it will get no more tasks here.
    pub fn must_reconnect(&self, client: ClientId) -> bool {
        let queues = self.queues();
        let acks_local_tasks = queues.works(client) && !queues.is_silent(client);
        let acks_tasks = acks_local_tasks || self.works_for_hub(client);

        acks_tasks && !self.services().serves(client) && !self.has_notices(client)
    }

    /// Counts the messages that have left a client's reply queue, and the messages that wait there.
    pub fn reply_stats(&self, client: ClientId) -> OutboundStats {
        self.base.clients.replies().stats(client)
    }

    /// Whether a client has sent `$zmesh.notices`, to be told when the state of this node changes.
    pub fn has_notices(&self, client: ClientId) -> bool {
        self.base.clients.notices().has_asked(client)
    }

    /// Turns on the notices about this node's state for `client`. The driver calls this when it
    /// gives a new client id to a connection that had already asked for notices.
    pub fn continue_notices(&mut self, client: ClientId) {
        self.base
            .clients
            .begin_notices(&mut self.base.patterns, client);
    }
}
