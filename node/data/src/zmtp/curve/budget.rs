//! The budget for the encrypted copies of large frames that wait for their sockets.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use zmesh_core::memory::Usage;

/// Shared by the connections of all clients.
#[derive(Clone, Debug)]
pub(crate) struct SealedBudget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

/// Counts against the budget until it is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    used: Arc<AtomicUsize>,
    bytes: usize,
}

impl SealedBudget {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            used: Arc::default(),
            limit,
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage::new("encrypted", self.used.load(Relaxed), self.limit)
    }

    /// Returns `None` if there is no room. A single frame may be larger than the budget.
    pub(super) fn charge(&self, bytes: usize) -> Option<Charge> {
        let add = |used| (used == 0 || used + bytes <= self.limit).then_some(used + bytes);
        self.used.try_update(Relaxed, Relaxed, add).ok()?;
        Some(Charge {
            used: Arc::clone(&self.used),
            bytes,
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Relaxed);
    }
}
