//! Counts the uncommitted tasks of each client whose rights a rule restricts, over all its
//! connections.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;

use crate::mesh::ClientId;

/// A client's limit is a quarter of the budget that other clients leave free. It can reach twice
/// its limit, so at least half stays free.
const FREE_DIVISOR: usize = 4;

/// A client's limit is at least the budget divided by this, even if other clients leave nothing
/// free.
const MIN_DIVISOR: usize = 64;

/// The name of a client whose rights a rule restricts. All its connections have the same name.
pub(super) type Name = Arc<str>;

/// The bytes of uncommitted tasks for each name of a restricted client.
///
/// **Invariant:** a task counts for its name until it is released, even if its pusher has gone.
#[derive(Debug, Default)]
pub(super) struct Shares {
    names: HashMap<ClientId, Name, FixedState>,
    bytes: HashMap<Name, usize, FixedState>,
}

/// The bytes of some pushers, and their limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) bytes: usize,
    pub(super) limit: usize,
}

impl Usage {
    /// How many times the limit is reached: 0, 1 or 2.
    pub(super) fn fullness(self) -> usize {
        (self.bytes / self.limit).min(2)
    }
}

impl Shares {
    pub(super) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        match name {
            Some(name) => self.names.insert(client, name.into()),
            None => self.names.remove(&client),
        };
    }

    /// Counts a task of a restricted client, and returns the name for [`Shares::remove`].
    pub(super) fn add(&mut self, client: ClientId, bytes: usize) -> Option<Name> {
        let name = self.names.get(&client)?;
        *self.bytes.entry(Arc::clone(name)).or_default() += bytes;
        Some(Arc::clone(name))
    }

    pub(super) fn remove(&mut self, name: &str, bytes: usize) {
        if let Some(left) = self.bytes.get_mut(name) {
            *left -= bytes;
            if *left == 0 {
                self.bytes.remove(name);
            }
        }
    }

    /// The bytes and the limit of a restricted client, given the usage of `all` pushers. `None` for
    /// other clients.
    pub(super) fn usage(&self, client: ClientId, all: Usage) -> Option<Usage> {
        let bytes = self
            .bytes
            .get(self.names.get(&client)?)
            .copied()
            .unwrap_or(0);
        let free = all.limit.saturating_sub(all.bytes - bytes);
        let limit = (free / FREE_DIVISOR).max(all.limit.div_ceil(MIN_DIVISOR));
        Some(Usage { bytes, limit })
    }
}
