//! The operations that the driver's clients share with the internal clients of hubs and edges.

use std::sync::Arc;

use super::Base;
use crate::clients::{ClientKind, ClientMessages, Segment};
use crate::mesh::ClientId;
use crate::pubsub::SubscribeError;
use crate::settings::ClientRule;

impl Base {
    /// A client has connected, or its kind has changed.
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

    /// This many bytes of tasks were written to a worker.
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
        let (rights, router) = (self.clients.rights_mut(), &mut self.patterns.router);
        rights.subscribe(&mut self.context, router, client, prefix)
    }

    pub(crate) fn unsubscribe(&mut self, client: ClientId, prefix: &[u8]) {
        let rights = self.clients.rights_mut();
        rights.unsubscribe(&mut self.patterns.router, client, prefix);
    }

    /// Whether the patterns have room for more messages of a client.
    pub(crate) fn may_read(&mut self, client: ClientId) -> bool {
        self.clients.may_read(&mut self.patterns, client)
    }

    /// Whether neither the client nor the patterns wait for the other.
    pub(crate) fn is_idle(&self, client: ClientId) -> bool {
        self.clients.is_idle(&self.patterns, client)
    }

    /// The next messages that the patterns have for a client.
    pub(crate) fn take_segment(&mut self, client: ClientId) -> Option<Segment> {
        self.clients
            .take_segment(&mut self.patterns, client, self.context.now)
    }

    /// The answers to a client's `$zmesh.sync` commands, or the notice `closed`. Both must follow
    /// all other messages for the client. `closed` also waits while `is_busy` reports work of the
    /// client across an uplink.
    pub(crate) fn take_last_segment(
        &mut self,
        client: ClientId,
        is_busy: impl FnOnce() -> bool,
    ) -> Option<Segment> {
        let services = &self.patterns.services;
        let synced = self.clients.notices_mut().take_synced(services, client);
        if synced.is_some() && self.mesh().is_draining() && self.clients.notices().has_asked(client)
        {
            // Tell `services` that the client is moving to another node. After the notice
            // `leaving`, a worker syncs and moves without sending `$zmesh.unserve`.
            self.patterns
                .services
                .handle_moving(client, self.context.now);
        }
        let closed = || {
            let is_over =
                self.clients.notices().is_closing(client) && self.is_idle(client) && !is_busy();
            is_over.then(|| self.clients.notices_mut().close(client))
        };
        synced.or_else(closed).map(Segment::Replies)
    }
}
