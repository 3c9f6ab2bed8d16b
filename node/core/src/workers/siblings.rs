//! Tracks the connections that a worker's socket has to other nodes.
//!
//! ZeroMQ sends the messages of a socket over its connections in turn. So a worker that is
//! connected to two nodes sends some replies to the node that did not deliver the request. Such a
//! reply shows that both connections belong to one socket. Nodes cannot learn that in another way,
//! because most sockets have no routing id.

use std::collections::BTreeMap;

use crate::mesh::{ClientId, Instance, WorkerId};

/// The connections that the socket of one local worker is known to have to other nodes.
#[derive(Debug, Default)]
pub(crate) struct Siblings {
    connections: BTreeMap<Instance, ClientId>,
    /// The node at which another connection of the worker's socket was most recently discovered.
    last: Option<Instance>,
}

impl Siblings {
    pub(crate) fn note(&mut self, (node, client): WorkerId) {
        self.connections.insert(node, client);
        self.last = Some(node);
    }

    /// The most recently discovered connection of the worker's socket to another node. If the
    /// worker reports a task or request that it did not get from this node, it probably got it over
    /// that connection.
    pub(crate) fn last(&self) -> Option<WorkerId> {
        let node = self.last?;
        Some((node, *self.connections.get(&node)?))
    }

    pub(crate) fn all(&self) -> Vec<WorkerId> {
        self.connections
            .iter()
            .map(|(node, client)| (*node, *client))
            .collect()
    }
}
