//! What follows from the setting `min-copies` for an owner without a replica.

use super::{Instance, Mesh};

impl Mesh {
    pub(crate) fn handle_min_copies(&mut self, copies: u8) {
        let needs_replica = copies > 1;
        self.is_changed |= self.needs_replica != needs_replica;
        self.needs_replica = needs_replica;
    }

    /// Whether `min-copies` is 2, so that no write is acked without a replica, even if this node is
    /// alone.
    pub fn needs_replica(&self) -> bool {
        self.needs_replica
    }

    /// Whether this node holds back the acks of writes, because `min-copies` is 2 and no other node
    /// can take a replica.
    pub fn awaits_replica(&self) -> bool {
        self.needs_replica && !self.has_successor()
    }

    /// Whether the ack for a write of a last value may have to wait for disks or for a replica,
    /// even after subscribers have received the value.
    pub(crate) fn defers_acks(&self) -> bool {
        self.knows_disks || self.needs_replica
    }

    /// Whether `node`, which may be this node, drains, or is a peer whose disk or links fail.
    /// Writes from such a node get an error instead of waiting for a replica, which could block its
    /// drain.
    pub(crate) fn is_stopping(&self, node: Instance) -> bool {
        if node == self.me {
            self.is_leaving
        } else {
            self.is_peer_draining(node)
        }
    }
}
