//! The inputs and questions about single clients that concern several parts of the core.

use super::Core;
use crate::mesh::{ClientId, Time};
use crate::workers::OutboundStats;

impl Core {
    /// A REP or ROUTER socket has stopped answering PINGs, or answers again. It gets no requests
    /// meanwhile, but its replies still count.
    pub fn handle_stalled(&mut self, client: ClientId, is_stalled: bool, now: Time) {
        self.enter(now);
        self.base
            .patterns
            .services
            .handle_stalled(client, is_stalled, now);
    }

    /// Whether a leaving node should disconnect this client as soon as it is idle. That applies to
    /// a worker that gets no more work here, and has no other way to learn that.
    pub fn must_reconnect(&self, client: ClientId) -> bool {
        let queues = self.queues();
        let acks = queues.works(client) && !queues.is_silent(client) || self.works_for_hub(client);
        acks && !self.services().serves(client) && !self.has_notices(client)
    }

    /// Counts the messages that have left a client's reply queue, and the messages that wait there.
    pub fn reply_stats(&self, client: ClientId) -> OutboundStats {
        self.base.clients.replies().stats(client)
    }

    /// Whether a client has asked for notices.
    pub fn has_notices(&self, client: ClientId) -> bool {
        self.base.clients.notices().has_asked(client)
    }

    /// Turns notices on for a connection that has got a new client id, and had asked for notices
    /// under its old id.
    pub fn continue_notices(&mut self, client: ClientId) {
        self.base
            .clients
            .begin_notices(&mut self.base.patterns, client);
    }
}
