//! The ids of nodes and their clients.

/// One process of a node: its random `nonce`. A restarted node is another instance.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct Instance(pub u64);

/// A client connection, unique among the open ones of the process: 1 to `pubsub::LAST_CLIENT`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct ClientId(pub u32);

impl ClientId {
    /// The lowest of the ids without a connection, which the core uses for uplinks.
    pub const INTERNAL: Self = Self(0x7f00_0000);

    pub(crate) fn is_internal(self) -> bool {
        self >= Self::INTERNAL
    }
}

/// A worker's id in the whole mesh: its node, and its client id there.
pub(crate) type WorkerId = (Instance, ClientId);
