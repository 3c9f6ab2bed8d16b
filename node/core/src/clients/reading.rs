//! Decides whether the driver may read from a client, or must let it wait.

use super::{ClientKind, Clients};
use crate::mesh::ClientId;
use crate::patterns::Patterns;

impl Clients {
    /// Whether the driver may read more from a client. `false` applies back-pressure.
    pub(crate) fn may_read(&self, patterns: &mut Patterns, client: ClientId) -> bool {
        match self.kinds.get(&client) {
            Some(ClientKind::Publisher) if patterns.queues.pushes().slows(client) => {
                patterns.router.note_slowed(client);
                false
            }
            Some(ClientKind::Publisher) => patterns.router.may_read(client),
            _ if self.pacing.is_just_paused(client) => false,
            Some(kind) if kind.uses_requests() => {
                // Keep reading from a client that works on a task, even if it has too many open
                // requests or pushes. Its next message may report that task as done.
                let has_tasks = patterns.queues.in_flight_of(client) > 0;
                // Keep reading from a service's worker even if there is no room for its pushes,
                // because requesters wait for its replies.
                let may_write =
                    || self.may_push(patterns, client) && !self.pacing.is_paused(client);
                let may_push = || may_write() || patterns.services.serves(client);
                let has_room = || patterns.services.may_read(client) && may_push();
                (has_tasks || has_room()) && patterns.router.may_read_dealer(client)
            }
            Some(ClientKind::Pusher) => self.may_push(patterns, client),
            _ => true,
        }
    }

    fn may_push(&self, patterns: &Patterns, client: ClientId) -> bool {
        let is_restricted = self.rights.rule_of(client).is_some();
        patterns.queues.may_read(client) && (!is_restricted || patterns.queues.has_share(client))
    }
}
