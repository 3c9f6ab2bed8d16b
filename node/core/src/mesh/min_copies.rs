//! What follows from the setting `min-copies` for an owner without a replica.

use super::{Instance, Mesh};

impl Mesh {
    pub(crate) fn handle_min_copies(&mut self, copies: u8) {
        let needs_replica = copies > 1;
        self.is_changed |= self.needs_replica != needs_replica;
        self.needs_replica = needs_replica;
    }

    /// Whether each ack needs a replica, even if this node is alone.
    pub fn needs_replica(&self) -> bool {
        self.needs_replica
    }

    /// Whether the acks of this node wait, because `min-copies` is 2 and no other node stays.
    pub fn awaits_replica(&self) -> bool {
        self.needs_replica && !self.has_successor()
    }

    /// Whether the ack of a value can come after its delivery, to wait for disks or for a replica.
    pub(crate) fn defers_acks(&self) -> bool {
        self.knows_disks || self.needs_replica
    }

    /// Whether this node or a peer is about to stop. Its drain must not wait for a replica that may
    /// never come, so its writes get an error instead.
    pub(crate) fn is_stopping(&self, node: Instance) -> bool {
        match node == self.me {
            true => self.is_leaving,
            false => self.is_peer_draining(node),
        }
    }
}
