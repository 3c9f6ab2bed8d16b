//! Counts the memory of the replies that clients have yet to read, for each client and in all.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

/// The bytes that wait for all clients of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyMemory(Arc<AtomicUsize>);

/// The bytes that wait for one client.
///
/// Invariant: they are a part of `all`.
#[derive(Debug, Default)]
pub(super) struct Account {
    own: AtomicUsize,
    all: ReplyMemory,
}

/// A large body that counts until the driver drops its last slice. It stays in memory after it has
/// left the client's queue, for as long as the socket does not take it.
struct Counted {
    body: Bytes,
    account: Arc<Account>,
}

impl ReplyMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Account {
    pub(super) fn new(all: &ReplyMemory) -> Self {
        Self {
            own: AtomicUsize::new(0),
            all: all.clone(),
        }
    }

    pub(super) fn own_bytes(&self) -> usize {
        self.own.load(Relaxed)
    }

    pub(super) fn all_bytes(&self) -> usize {
        self.all.bytes()
    }

    pub(super) fn add(&self, bytes: usize) {
        self.own.fetch_add(bytes, Relaxed);
        self.all.0.fetch_add(bytes, Relaxed);
    }

    pub(super) fn subtract(&self, bytes: usize) {
        self.own.fetch_sub(bytes, Relaxed);
        self.all.0.fetch_sub(bytes, Relaxed);
    }

    /// Returns the same bytes, which count for this client until they are dropped.
    pub(super) fn count(self: &Arc<Self>, body: &Bytes) -> Bytes {
        self.add(body.len());
        Bytes::from_owner(Counted {
            body: body.clone(),
            account: Arc::clone(self),
        })
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.account.subtract(self.body.len());
    }
}
