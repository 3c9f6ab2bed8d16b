//! What the node does when a client connects or disconnects.

use bytes::Bytes;
use zmesh_core::connection::{Opening, Profile, Route};
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::text;

use super::Session;
use crate::clients::listener::Established;
use crate::driver::{Driver, entrance};
use crate::report::EventKind;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::{message, put_command};
use crate::zmtp::stream::Peer;

impl Session<'_> {
    /// Registers the client with the core.
    pub(super) fn register_with_core(&self) {
        let clients = self.driver.clients.borrow();
        let rule = clients.get(&self.id).and_then(|it| it.rule.clone());
        drop(clients);
        if rule.is_some() {
            self.driver.handle(Input::ClientAllowed(self.id, rule));
        }
        self.driver
            .handle(Input::ClientOpened(self.id, self.kind.clone()));
    }

    /// Gives a stopped worker a new id.
    pub(super) fn renumber(&mut self) {
        let driver = self.driver;
        if driver.should_log("worker stopped") {
            tracing::warn!(peer = %self.peer, "a worker does not answer PINGs: its work goes to \
                others");
        }
        let has_notices = driver.read(|core| core.has_notices(self.id));
        driver.handle(Input::ClientClosed(self.id));
        let info = driver.clients.borrow_mut().remove(&self.id);

        self.id = driver.next_client();
        self.connection.borrow_mut().set_client(self.id);
        if let Some(info) = info {
            driver.clients.borrow_mut().insert(self.id, info);
        }
        self.register_with_core();
        if has_notices {
            driver.input(|core, _| core.continue_notices(self.id));
        }
    }

    pub(super) fn remember_prefixes(&mut self) {
        if let Some(export) = self.export.take()
            && let Some(endpoint) = &self.endpoint
        {
            let is_starting = self.connection.borrow().is_renewing(self.driver.now());
            endpoint.former.replace(export.end(is_starting));
        }
    }

    pub(super) fn report_early_end(&self, name: &Bytes) {
        let driver = self.driver;
        let should_warn = driver.early_ends.borrow_mut().note(name, driver.now());
        if should_warn {
            tracing::warn!(peer = %self.peer, queue = ?text::of(name), "a program keeps ending \
                soon after its start, which loses the messages in its socket: repair it");
        }
    }

    pub(super) fn report_stalled(&self, is_stalled: bool) {
        self.driver
            .input(|core, now| core.handle_stalled(self.id, is_stalled, now));
        if is_stalled && self.driver.should_log("worker stopped") {
            tracing::warn!(peer = %self.peer, "a worker does not answer PINGs: it gets no more \
                requests until it does");
        }
    }

    /// Logs requests that cannot be answered because their connection closes. A requester at an
    /// endpoint gets no error, so only the log shows the loss.
    pub(super) fn report_unanswered(&self) {
        if matches!(self.kind, ClientKind::Requester { .. }) && self.driver.should_log("unanswered")
        {
            tracing::warn!(peer = %self.peer, "a request gets no reply, because its endpoint \
                closes: the program must send it again");
        }
    }

    /// Whether this node may publish the client's messages. If another node has taken over the
    /// endpoint, closes the connection and discards the messages that wait in it.
    pub(super) fn has_turn(&self) -> bool {
        let Some(address) = &self.contested else {
            return true;
        };
        let may_publish = self
            .driver
            .input(|core, now| core.endpoints(now).may_publish(address));
        if may_publish == Some(false) {
            self.handle.close(CloseReason::Leaving);
        }
        may_publish == Some(true)
    }

    /// Whether the core has given up this connection, although the program may not have read the
    /// request on it. The connection then stays open until its last byte is sent. A paused program
    /// accepts no new connections, so these cannot pile up.
    pub(super) fn is_finishing(&self) -> bool {
        self.handle.closing.get()
            && self.handle.refused.get().is_none()
            && self.replies_before == Some(self.handle.received_messages.get())
    }

    /// Lets the endpoint open its next connection while this connection stays open.
    pub(super) fn ask_for_successor(&mut self) {
        if let Some(successor) = self.successor.take() {
            // An error means that the node is stopping.
            let _ = successor.send(());
        }
    }
}

/// Describes an established connection for its state machine in the core.
pub(super) fn profile(established: &Established) -> Profile {
    let endpoint = established.endpoint.as_deref();
    let route = match established.stream.stream() {
        _ if established.web.is_some() => Route::Web,
        Some(stream) if stream.as_tcp().is_none() => Route::Ipc,
        _ if established.peer.ip().is_loopback() => Route::Loopback,
        _ => Route::Network,
    };

    let opening = match endpoint.filter(|it| it.connects()) {
        Some(endpoint) if endpoint.config.failover => Opening::Contested,
        Some(_) => Opening::Dialed,
        None => Opening::Accepted,
    };
    Profile {
        kind: established.kind.clone(),
        entrance: entrance(&established.remote.socket_type, endpoint),
        route,
        opening,
        answers_pings: established.remote.answers_pings,
        is_encrypted: established.cipher.is_some(),
        can_refuse_writes: route == Route::Ipc || cfg!(target_os = "linux"),
    }
}

/// Reports a subscriber that was disconnected because it did not keep up.
pub(super) fn report_disconnected(driver: &Driver, peer: Peer, reason: CloseReason) {
    if reason == CloseReason::SlowSubscriber {
        let peer = peer.to_string();
        let text = format!("subscriber {peer} was disconnected: its queue was full");
        driver
            .events
            .emit(EventKind::SlowDisconnected, &peer, &text, &[]);
    }
}

/// Encodes a subscription that the node sends to a publisher. A publisher sends nothing until it
/// has received a subscription.
pub(super) fn encode_subscription(minor: u8, prefix: &str) -> Bytes {
    if minor == 0 {
        return message(&[[b"\x01", prefix.as_bytes()].concat()]).into();
    }
    let mut bytes = Vec::new();
    put_command(&mut bytes, "SUBSCRIBE", prefix.as_bytes());
    Bytes::from(bytes)
}
