//! The ids of nodes and their clients.

/// The random id of one process of a node, which gossip calls `nonce`. A restart makes a new id.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct Instance(pub u64);

/// The id of a client's connection, from 1 to `pubsub::LAST_CLIENT`. It is unique among the open
/// connections of this process.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode,
)]
pub struct ClientId(pub u32);

impl ClientId {
    /// The lowest id of an internal client: a client without a socket, which serves an uplink.
    pub const INTERNAL: Self = Self(0x7f00_0000);

    pub(crate) fn is_internal(self) -> bool {
        self >= Self::INTERNAL
    }
}

/// A worker's id in the whole mesh: its node, and its client id there.
pub(crate) type WorkerId = (Instance, ClientId);
