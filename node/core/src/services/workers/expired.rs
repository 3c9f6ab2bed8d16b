//! Requests that a worker does not begin or finish, because nobody waits for them.

use super::{Queued, Workers};
use crate::mesh::ClientId;
use crate::services::context::Context;
use crate::wire::services::{Code, RequestId};

impl Queued {
    /// Returns whether the requester has given up, so that no worker may get the request.
    ///
    /// Such a request has kept its place in the queues until now. So its requester's node can tell
    /// a service with a free worker from one whose workers all hang.
    pub(super) fn skip_if_expired(&self, context: &mut Context) -> bool {
        let margin = context.withdrawn.margin_of(self.id, self.margin);
        if context.now < margin.before(self.until) {
            return false;
        }
        // After the deadline, the requester already has its error.
        if context.now < self.until {
            let text = "its caller had given up before a worker was free".into();
            context.fail(self.id, Code::Timeout, text);
        }
        true
    }
}

impl Workers {
    /// The worker `client` has given request `id` up at its timeout.
    pub(in crate::services) fn expire(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) {
        // Only the connection that has a request is known to have the right to end it.
        if self.until(client, id).is_some() {
            let text = "its worker has given it up at its caller's timeout".into();
            context.fail(id, Code::Timeout, text);
            self.release(context, client, id);
        }
    }
}
