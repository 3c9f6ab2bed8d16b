//! Permits for `max-connections`. A new client can take the permit of an idle HTTP connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::OwnedSemaphorePermit;

use super::Driver;

/// How long a connection must be idle before it can lose its permit. Until then, another request is
/// likely, and would race with the close.
const MIN_IDLE: Duration = Duration::from_millis(500);

/// The HTTP connections that wait for another request, the longest idle first.
#[derive(Default)]
pub(crate) struct IdleConnections(Mutex<BTreeMap<IdleKey, Idle>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IdleKey {
    since: Instant,
    /// The memory address of the connection's [`HttpPermit`], which makes the key unique.
    address: usize,
}

struct Idle {
    permit: OwnedSemaphorePermit,
    close: Box<dyn FnOnce() + Send>,
}

/// The permit of an HTTP connection.
#[derive(Debug)]
pub struct HttpPermit {
    /// `None` if a new client has taken the permit. The connection is then closed.
    state: Mutex<Option<State>>,
    idle: Arc<IdleConnections>,
    /// Whether the connection exceeds `max-connections`, and so may only observe the node.
    pub is_reserved: bool,
}

#[derive(Debug)]
enum State {
    Busy(OwnedSemaphorePermit),
    Idle(IdleKey),
}

impl Driver {
    /// A permit for a new connection.
    pub(crate) fn permit(&self) -> Option<OwnedSemaphorePermit> {
        let free = Arc::clone(&self.permits).try_acquire_owned().ok();
        free.or_else(|| self.idle_connections.evict())
    }

    /// Whether all permits are in use.
    pub fn is_full(&self) -> bool {
        self.permits.available_permits() == 0 && lock(&self.idle_connections.0).is_empty()
    }
}

impl IdleConnections {
    fn evict(&self) -> Option<OwnedSemaphorePermit> {
        let idle = lock(&self.0)
            .first_entry()
            .filter(|it| it.key().since.elapsed() >= MIN_IDLE)?
            .remove();
        (idle.close)();
        Some(idle.permit)
    }
}

impl std::fmt::Debug for IdleConnections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("IdleConnections")
    }
}

impl HttpPermit {
    /// Uses the `ordinary` permit if there is one, and otherwise tries to get a reserved permit.
    pub(crate) fn new(driver: &Driver, ordinary: Option<OwnedSemaphorePermit>) -> Option<Self> {
        let reserved = || Arc::clone(&driver.http_permits).try_acquire_owned().ok();
        Some(Self {
            is_reserved: ordinary.is_none(),
            state: Mutex::new(Some(State::Busy(ordinary.or_else(reserved)?))),
            idle: Arc::clone(&driver.idle_connections),
        })
    }

    /// Offers the permit to new clients. `close` is called if a client takes it.
    pub fn set_idle(self: &Arc<Self>, close: impl FnOnce() + Send + 'static) {
        let mut state = lock(&self.state);
        *state = match state.take() {
            Some(State::Busy(permit)) if !self.is_reserved => {
                let key = IdleKey {
                    since: Instant::now(),
                    address: Arc::as_ptr(self).addr(),
                };
                let close = Box::new(close);
                lock(&self.idle.0).insert(key, Idle { permit, close });
                Some(State::Idle(key))
            }
            other => other,
        };
    }

    /// Stops offering the permit to new clients.
    pub fn set_busy(&self) {
        let mut state = lock(&self.state);
        if let Some(State::Idle(key)) = *state {
            let idle = lock(&self.idle.0).remove(&key);
            *state = idle.map(|it| State::Busy(it.permit));
        }
    }
}

impl Drop for HttpPermit {
    fn drop(&mut self) {
        self.set_busy();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
