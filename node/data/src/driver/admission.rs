//! Decides which clients and links stay connected after the settings for keys and clients have
//! changed.

use std::net::IpAddr;
use std::sync::Arc;

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::Time;

use super::{Driver, EndpointState};
use crate::keys::PublicKey;
use crate::settings::ClientRule;
use crate::zmtp::CloseReason;

/// The rule for clients that have no rule: everything is allowed.
static NO_RULE: ClientRule = ClientRule::ANY;

/// How often the same refusal at one address is logged, and how many refusals are tracked for that.
const REFUSED_AGAIN: Time = Time::from_secs(60);
const MAX_REFUSED: usize = 100;

impl Driver {
    /// Why the current settings refuse a client with this `key`, or `None` if they accept it.
    /// `server_key` is the key of the mesh that the client has connected with.
    pub(crate) fn refusal(
        &self,
        peer: IpAddr,
        key: Option<&PublicKey>,
        server_key: Option<&PublicKey>,
    ) -> Option<CloseReason> {
        let guard = self.guards.borrow();
        if server_key.is_some_and(|key| !guard.is_of_mesh(key)) {
            return Some(CloseReason::ServerKey);
        }
        match key {
            Some(key) if !guard.accepts_client(key) => Some(CloseReason::UnknownKey),
            None if !guard.takes_plain(peer) => Some(CloseReason::Encryption),
            _ => None,
        }
    }

    /// Refuses a restricted client if its rule already has at least as many connections as the node
    /// has left.
    pub(crate) fn exceeds_share(&self, rule: Option<&ClientRule>) -> Option<CloseReason> {
        let rule = rule?;
        let clients = self.clients.borrow();
        let free = self.limits.max_connections.saturating_sub(clients.len());
        if clients.len() < free {
            return None;
        }

        let same_rule = clients
            .values()
            .filter_map(|client| client.rule.as_ref())
            .filter(|other| other.name == rule.name);
        // A rule's first connection is never refused here.
        let limit = free.max(1);
        if same_rule.take(limit).count() == limit {
            Some(CloseReason::TooManyConnections)
        } else {
            None
        }
    }

    /// Applies new settings to existing connections. Disconnects the clients that are no longer
    /// accepted. Also disconnects workers and group members whose permissions have changed, so that
    /// they reconnect and register again.
    pub fn check_connections(&self) {
        let guard = Arc::clone(&self.guards.borrow());
        let mut changed = Vec::new();
        for (id, client) in self.clients.borrow_mut().iter_mut() {
            if self.is_own_uplink(&client.kind) {
                continue;
            }

            let key = client.key.as_ref();
            let endpoint = client.endpoint.as_deref();
            let config = endpoint.map(|it| &it.config);
            let grant = client
                .web
                .as_ref()
                .map(|it| it.grant(&guard, client.peer.ip()));
            let rule = match (&grant, config.and_then(|it| it.client.as_ref())) {
                (Some(Ok(grant)), _) => grant.rule.clone(),
                // The rule was removed together with its endpoint. The endpoint's connections
                // finish under the old rule.
                (_, Some(name)) if !guard.has_rule(name) => client.rule.clone(),
                _ => guard.rule_at(key, config),
            };

            let is_worker = matches!(&client.socket_type[..], "REP" | "ROUTER")
                || client.kind.pulls()
                || self.read(|core| {
                    core.services().serves(*id) || core.queues().works(*id) || core.has_proxy(*id)
                });
            let old_rule = client.rule.as_deref().unwrap_or(&NO_RULE);
            let new_rule = rule.as_deref().unwrap_or(&NO_RULE);
            let must_reconnect = (is_worker && old_rule.differs_for_workers(new_rule))
                || (client.kind == ClientKind::Uplink && old_rule != new_rule);

            let refusal = match grant {
                _ if endpoint.is_some_and(EndpointState::connects) => None,
                Some(Ok(_)) => None,
                Some(Err(_)) => Some(CloseReason::Denied),
                None => self.refusal(client.peer.ip(), key, client.server_key.as_ref()),
            };
            if let Some(reason) = refusal {
                client.handle.close(reason);
            } else if must_reconnect {
                client.handle.close(CloseReason::Denied);
            } else if client.rule != rule {
                client.rule.clone_from(&rule);
                changed.push((*id, rule));
            }
        }

        for (id, rule) in changed {
            self.handle(Input::ClientAllowed(id, rule));
        }

        // These links reconnect with the current keys, and their sessions continue.
        for link in self.links.borrow().values() {
            if !guard.keeps_link(link.key.get().as_ref()) {
                link.closing.set(true);
                link.wake.notify_one();
            }
        }
    }

    /// Records which keys of the mesh clients use. Links are not counted: an open link no longer
    /// needs its key, and can reconnect with another key. Gossip shows which keys the nodes use.
    pub fn note_key_uses(&self) {
        let guard = self.guards.borrow();
        for client in self.clients.borrow().values() {
            guard.note_use(client.server_key.as_ref());
        }
    }

    /// Rate-limits the log: returns `true` if no refusal with this address and reason has been
    /// logged lately.
    pub fn should_log_refusal(&self, address: IpAddr, reason: CloseReason) -> bool {
        let mut refused = self.refused.borrow_mut();
        let now = self.now();
        refused.retain(|_, at| now < *at + REFUSED_AGAIN);
        let should_log = refused.len() < MAX_REFUSED && !refused.contains_key(&(address, reason));
        if should_log {
            refused.insert((address, reason), now);
        }
        should_log
    }
}
