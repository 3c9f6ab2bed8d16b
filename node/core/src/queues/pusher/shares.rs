//! Limits each restricted client, over all its connections, to a share of the node's memory budget
//! for uncommitted tasks.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;

use crate::mesh::ClientId;

/// A restricted client's limit for uncommitted tasks is the memory budget that other clients leave
/// free, divided by this. The client can overshoot to twice its limit, which still leaves half of
/// that memory free.
const FREE_DIVISOR: usize = 4;

/// A restricted client may always use the node's memory budget for uncommitted tasks divided by
/// this, even if other clients have used up that budget.
const MIN_DIVISOR: usize = 64;

/// The name of a client whose rights a rule restricts. All its connections have the same name.
pub(super) type Name = Arc<str>;

/// The bytes of each restricted client's uncommitted tasks, summed over all connections with the
/// client's name.
///
/// **Invariant:** a task is counted for as long as this node stores it, even if its connection has
/// closed.
#[derive(Debug, Default)]
pub(super) struct Shares {
    names: HashMap<ClientId, Name, FixedState>,
    bytes: HashMap<Name, usize, FixedState>,
}

/// The bytes of uncommitted tasks and the limit for them, either of one restricted client or of all
/// clients of the node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) bytes: usize,
    pub(super) limit: usize,
}

/// How far the uncommitted tasks have used up a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fullness {
    HasRoom,
    /// The tasks have reached the limit, but not twice the limit.
    Full,
    /// The tasks have reached twice the limit.
    Overfull,
}

impl Usage {
    pub(super) fn fullness(self) -> Fullness {
        match self.bytes / self.limit {
            0 => Fullness::HasRoom,
            1 => Fullness::Full,
            _ => Fullness::Overfull,
        }
    }
}

impl Shares {
    pub(super) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        match name {
            Some(name) => self.names.insert(client, name.into()),
            None => self.names.remove(&client),
        };
    }

    /// Charges the `bytes` of a new task to a restricted client. Returns the client's name, which
    /// [`Shares::remove`] needs later, or `None` if the client is not restricted.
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

    /// The bytes of a restricted client's uncommitted tasks, and its limit for them. The limit
    /// depends on how much of the node's budget (`all`) the other clients leave free. `None` if the
    /// client is not restricted.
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
