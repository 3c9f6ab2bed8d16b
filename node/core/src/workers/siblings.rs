//! The other connections of a client's socket.
//!
//! ZeroMQ sends the messages of a socket over its connections in turn. So a worker that is
//! connected to two nodes sends some replies to the wrong one. Such a reply shows that both
//! connections belong to one socket. There is no other sign, because most sockets have no routing
//! id.

use std::collections::BTreeMap;

use crate::mesh::{ClientId, Instance, WorkerId};

/// The known other connections of one client's socket.
#[derive(Debug, Default)]
pub(crate) struct Siblings {
    connections: BTreeMap<Instance, ClientId>,
    /// The node of the connection that was noted last.
    last: Option<Instance>,
}

impl Siblings {
    pub(crate) fn note(&mut self, (node, client): WorkerId) {
        self.connections.insert(node, client);
        self.last = Some(node);
    }

    /// The socket's most recently discovered other connection. The next report for work that this
    /// connection does not have probably belongs there.
    pub(crate) fn last(&self) -> Option<WorkerId> {
        let node = self.last?;
        Some((node, *self.connections.get(&node)?))
    }

    pub(crate) fn all(&self) -> Vec<WorkerId> {
        let connections = self.connections.iter();
        connections.map(|(node, client)| (*node, *client)).collect()
    }
}
