//! Unchanged programs that are slow, leave requests unanswered, or wait while other nodes die.

mod bursts;
mod callers;
mod drains;
mod durable;
mod pullers;
mod routers;
mod starts;
mod third_nodes;

use zmesh_core::core::{ClientKind, Core};
use zmesh_core::mesh::ClientId;
use zmesh_core::output::Output;
use zmesh_partition::Partition;

use crate::endpoints::joined;
use crate::mesh::Mesh;
use crate::support::ring;

/// The name of the service or queue.
const NAME: &str = "resize";

type At = (u64, ClientId);

/// The owner of [`NAME`], the next owner, and a node for each side.
struct World {
    mesh: Mesh<Core>,
    owner: u64,
    successor: u64,
    near: u64,
    far: u64,
    clients: u32,
}

impl World {
    fn new(seed: u64) -> Self {
        Self::of(joined(seed, 4, 10))
    }

    fn of(mesh: Mesh<Core>) -> Self {
        let mut left = mesh.ids();
        let [owner, successor, near, far] = [(); 4].map(|()| {
            let owner = ring(&left).owner(Partition::of_topic(NAME.as_bytes()));
            left.take(&owner.unwrap().0).unwrap()
        });
        Self {
            mesh,
            owner,
            successor,
            near,
            far,
            clients: 0,
        }
    }

    fn open(&mut self, node: u64, kind: ClientKind) -> At {
        self.clients += 1;
        self.mesh.open(node, ClientId(self.clients), kind);
        self.mesh.carry_all();
        (node, ClientId(self.clients))
    }

    fn requester(&mut self, errors: bool) -> At {
        let service = NAME.into();
        self.open(self.near, ClientKind::Requester { service, errors })
    }

    fn rep(&mut self, node: u64) -> At {
        self.open(node, ClientKind::Rep(NAME.into()))
    }

    fn send(&mut self, (node, client): At, frames: &[&str]) {
        let frames = Vec::from_iter(frames.iter().map(|it| it.as_bytes()));
        self.mesh.send_frames(node, client, &frames);
        self.mesh.carry_all();
    }

    /// The last frame of each message that waits for a client.
    fn read(&mut self, (node, client): At) -> Vec<String> {
        let messages = self.mesh.read(node, client).into_iter();
        messages
            .map(|mut it| String::from_utf8(it.pop().unwrap()).unwrap())
            .collect()
    }

    fn is_closed(&self, (node, client): At) -> bool {
        self.mesh
            .outputs
            .contains(&(node, Output::CloseClient(client)))
    }
}
