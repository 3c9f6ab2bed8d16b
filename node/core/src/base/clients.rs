//! The operations on a client, such as opening it or taking its messages. They serve both clients
//! with a socket and the internal clients of hubs and edges.

use std::sync::Arc;

use super::Base;
use crate::clients::{ClientKind, ClientMessages, Segment};
use crate::mesh::ClientId;
use crate::pubsub::SubscribeError;
use crate::settings::ClientRule;

impl Base {
    /// Registers a client with the patterns that its kind uses. Call it when the client connects,
    /// and again if its kind changes.
    pub(crate) fn open(&mut self, client: ClientId, kind: ClientKind) {
        self.clients
            .open(&mut self.patterns, client, kind, self.context.now);
    }

    /// Sets a client's permission rule. `None` allows everything.
    pub(crate) fn restrict(&mut self, client: ClientId, rule: Option<Arc<ClientRule>>) {
        let rights = self.clients.rights_mut();
        rights.restrict(&mut self.context, &mut self.patterns, client, rule);
    }

    pub(crate) fn close(&mut self, client: ClientId) {
        self.clients
            .close(&mut self.patterns, client, self.context.now);
    }

    pub(crate) fn handle_sent(&mut self, client: ClientId, messages: &ClientMessages<'_>) {
        self.clients
            .handle_messages(&mut self.context, &mut self.patterns, client, messages);
    }

    /// Tells the queues that this many bytes of tasks were written to a worker's connection.
    pub(crate) fn handle_written(&mut self, client: ClientId, bytes: usize) {
        self.patterns
            .queues
            .handle_written(client, bytes, self.context.now);
    }

    /// Subscribes a client to the topics with a prefix, as far as its rights allow.
    pub(crate) fn subscribe(
        &mut self,
        client: ClientId,
        prefix: &[u8],
    ) -> Result<(), SubscribeError> {
        let rights = self.clients.rights_mut();
        let router = &mut self.patterns.router;
        rights.subscribe(&mut self.context, router, client, prefix)
    }

    pub(crate) fn unsubscribe(&mut self, client: ClientId, prefix: &[u8]) {
        let rights = self.clients.rights_mut();
        rights.unsubscribe(&mut self.patterns.router, client, prefix);
    }

    /// Whether the node may read more messages from this client, because the patterns have room for
    /// them.
    pub(crate) fn may_read(&mut self, client: ClientId) -> bool {
        self.clients.may_read(&mut self.patterns, client)
    }

    /// Whether a client has no unfinished work in the patterns, such as an unanswered request or a
    /// task in flight.
    pub(crate) fn is_idle(&self, client: ClientId) -> bool {
        self.clients.is_idle(&self.patterns, client)
    }

    /// Takes the next messages that the patterns have queued for delivery to a client.
    pub(crate) fn take_segment(&mut self, client: ClientId) -> Option<Segment> {
        self.clients
            .take_segment(&mut self.patterns, client, self.context.now)
    }

    /// Takes the messages that a client must get after all others: the answers to its `$zmesh.sync`
    /// commands, or the notice `closed`. That notice is held back while `is_busy` says that the
    /// client has unfinished work across an uplink.
    pub(crate) fn take_last_segment(
        &mut self,
        client: ClientId,
        is_busy: impl FnOnce() -> bool,
    ) -> Option<Segment> {
        let services = &self.patterns.services;
        let synced = self.clients.notices_mut().take_synced(services, client);
        if synced.is_some() && self.mesh().is_draining() && self.clients.notices().has_asked(client)
        {
            // Give this client no more requests, because it is moving to another node. A worker
            // that leaves a draining node sends `$zmesh.sync`, but no `$zmesh.unserve`.
            self.patterns
                .services
                .handle_moving(client, self.context.now);
        }

        if let Some(answers) = synced {
            return Some(Segment::Replies(answers));
        }

        let is_finished =
            self.clients.notices().is_closing(client) && self.is_idle(client) && !is_busy();
        if !is_finished {
            return None;
        }

        Some(Segment::Replies(self.clients.notices_mut().close(client)))
    }
}
