//! An HTTP connection, as its requests see it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::socket;
use crate::driver::HttpPermit;
use crate::zmtp::local::Writer;
use crate::zmtp::local::unread::Account;

pub(in crate::control) struct Connection {
    pub(in crate::control) peer: SocketAddr,
    pub(in crate::control) is_tls: bool,
    pub(in crate::control) socket: Weak<TcpStream>,
    pub(in crate::control) permit: Arc<HttpPermit>,
    pub(in crate::control) account: Arc<Account>,
    state: Mutex<State>,
}

/// Lives as long as a finite response. Dropping it marks the connection as idle.
pub(in crate::control) struct Responding(pub(in crate::control) Arc<Connection>);

#[derive(Default)]
struct State {
    /// The connection's slot among the connections of the API.
    slot: Option<OwnedSemaphorePermit>,
    /// When the connection got its slot, or its last request.
    used_at: Option<Instant>,
    session: Option<Writer>,
}

impl Connection {
    pub(in crate::control) fn new(
        peer: SocketAddr,
        is_tls: bool,
        socket: Weak<TcpStream>,
        permit: HttpPermit,
        account: Arc<Account>,
    ) -> Self {
        Self {
            peer,
            is_tls,
            socket,
            permit: Arc::new(permit),
            account,
            state: Mutex::default(),
        }
    }

    /// A stand-in for the same client, for a session that outlasts this connection.
    pub(in crate::control) fn detached(&self, account: Arc<Account>) -> Self {
        Self {
            peer: self.peer,
            is_tls: self.is_tls,
            socket: Weak::new(),
            permit: Arc::clone(&self.permit),
            account,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::control) fn take_slot(&self, slot: OwnedSemaphorePermit) {
        self.state().slot = Some(slot);
        self.note_use();
    }

    pub(in crate::control) fn note_use(&self) {
        self.permit.set_busy();
        self.state().used_at = Some(Instant::now());
    }

    /// When the connection was last used, or `None` if it has no slot.
    pub(in crate::control) fn slot_used_at(&self) -> Option<Instant> {
        let state = self.state();
        if state.slot.is_some() {
            state.used_at
        } else {
            None
        }
    }

    /// Frees the API slot, so that the connection counts only against `max-connections`, and may
    /// stay open forever. Returns false if `max-connections` has no room for it.
    pub(in crate::control) fn become_client(&self) -> bool {
        if self.permit.is_reserved {
            return false;
        }

        self.state().slot = None;
        true
    }

    /// Keeps a session open until the whole response is written, so that a drain waits for the
    /// response.
    pub(in crate::control) fn keep(&self, session: Writer) {
        self.state().session = Some(session);
    }
}

impl Drop for Responding {
    fn drop(&mut self) {
        let socket = self.0.socket.clone();
        self.0.permit.set_idle(move || socket::close(&socket));
    }
}
