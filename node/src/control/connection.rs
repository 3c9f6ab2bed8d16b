//! An HTTP connection, as its requests see it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::driver::HttpPermit;
use crate::zmtp::local::Writer;

pub(super) struct Connection {
    pub(super) peer: SocketAddr,
    pub(super) is_tls: bool,
    pub(super) socket: Weak<TcpStream>,
    pub(super) permit: Arc<HttpPermit>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// Its slot among the connections of the API.
    slot: Option<OwnedSemaphorePermit>,
    session: Option<Writer>,
}

impl Connection {
    pub(super) fn new(
        peer: SocketAddr,
        is_tls: bool,
        socket: Weak<TcpStream>,
        permit: HttpPermit,
    ) -> Self {
        Self {
            peer,
            is_tls,
            socket,
            permit: Arc::new(permit),
            held: Mutex::default(),
        }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take_slot(&self, slot: OwnedSemaphorePermit) {
        self.held().slot = Some(slot);
    }

    pub(super) fn has_slot(&self) -> bool {
        self.held().slot.is_some()
    }

    /// From now on it counts only against `max-connections`, and may stay for ever. Returns
    /// whether that has room for it.
    pub(super) fn become_client(&self) -> bool {
        if !self.permit.is_reserved {
            self.held().slot = None;
        }
        !self.permit.is_reserved
    }

    /// Keeps a session until the whole response is written, so that a drain waits for that.
    pub(super) fn keep(&self, session: Writer) {
        self.held().session = Some(session);
    }
}
