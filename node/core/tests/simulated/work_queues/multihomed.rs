//! Workers whose socket is connected to two nodes. ZeroMQ may send their messages over either
//! connection.

use zmesh_core::mesh::ClientId;

use super::world::{Client, World};

impl World {
    /// Connects a worker to two nodes.
    pub(super) fn add_multihomed_worker(&mut self) {
        let pair = [self.add_worker(), self.add_worker()];
        for (client, twin) in [(pair[0], pair[1]), (pair[1], pair[0])] {
            if let Some(client) = self.clients.get_mut(&client) {
                client.twin = Some(twin);
            }
        }
    }

    /// Ends the connections of a node. Programs with another connection continue.
    pub(super) fn end_connections(&mut self, node: u64) {
        let here = self.clients.iter().filter(|(_, it)| it.node == node);
        let here: Vec<u32> = here.map(|(id, _)| *id).collect();
        let ended: Vec<Client> = here
            .iter()
            .filter_map(|id| self.clients.remove(id))
            .collect();
        for client in ended {
            let twin = client.twin.and_then(|twin| self.clients.get_mut(&twin));
            if let Some(twin) = twin {
                twin.twin = None;
                // The program still completes the tasks that it got over this connection.
                twin.in_flight.extend(client.in_flight);
            }
        }
    }

    /// Checks that no node believes that a worker has a task, when all are done.
    pub(crate) fn check_idle(&self) {
        for (id, client) in &self.clients {
            if let Some(queues) = self.mesh.nodes.get(&client.node) {
                assert_eq!(
                    queues.in_flight_of(ClientId(*id)),
                    0,
                    "client {id} has nothing"
                );
            }
        }
    }
}
