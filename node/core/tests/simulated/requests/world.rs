//! Three nodes with requesters and workers of one service.

use zmesh_core::core::{ClientKind, Core, Input, Limits};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_partition::Partition;

use crate::mesh::{Mesh, START};
use crate::support::{ring, wide_limits};

pub(super) const SERVICE: &str = "echo";
pub(super) const SECOND: Time = Time::from_secs(1);

/// A client and its node.
pub(super) type At = (u64, ClientId);
type Frames = Vec<Vec<u8>>;

/// The owner of [`SERVICE`], and two other nodes.
pub(super) struct World {
    pub(super) mesh: Mesh<Core>,
    pub(super) owner: u64,
    pub(super) here: u64,
    pub(super) there: u64,
    clients: u32,
}

impl World {
    pub(super) fn new() -> Self {
        Self::of_seed(0)
    }

    pub(super) fn of_seed(seed: u64) -> Self {
        Self::with(seed, wide_limits())
    }

    pub(super) fn with(seed: u64, limits: Limits) -> Self {
        let mut mesh = Mesh::of_seed(seed, 3, move |me| Core::new(me, limits, START));
        mesh.accept_links();
        (1..=3).for_each(|node| mesh.input(node, Input::Joined));
        mesh.pass(3 * SECOND);
        let row = Vec::from_iter(ring(&mesh.ids()).owners(Partition::of_topic(SERVICE.as_bytes())));
        Self {
            mesh,
            owner: row[0].0,
            here: row[1].0,
            there: row[2].0,
            clients: 0,
        }
    }

    pub(super) fn open(&mut self, node: u64, kind: ClientKind) -> At {
        self.clients += 1;
        self.mesh.open(node, ClientId(self.clients), kind);
        (node, ClientId(self.clients))
    }

    pub(super) fn dealer(&mut self, node: u64) -> At {
        self.open(node, ClientKind::Dealer)
    }

    pub(super) fn worker(&mut self, node: u64, credit: &str) -> At {
        let worker = self.dealer(node);
        self.send(worker, &["$zmesh.serve", SERVICE, credit]);
        self.mesh.carry_all();
        worker
    }

    pub(super) fn send(&mut self, (node, client): At, frames: &[impl AsRef<[u8]>]) {
        let frames = Vec::from_iter(frames.iter().map(AsRef::as_ref));
        self.mesh.send_frames(node, client, &frames);
    }

    /// The last frames of the messages that wait for a client.
    pub(super) fn bodies(&mut self, client: At) -> Vec<String> {
        self.mesh
            .read(client.0, client.1)
            .iter()
            .map(body)
            .collect()
    }

    /// Lets a worker reply to the requests that it has, and returns their bodies.
    pub(super) fn echo(&mut self, worker: At) -> Vec<String> {
        let mut requests = self.mesh.read(worker.0, worker.1);
        for request in &mut requests {
            if request[0] == b"MDPW02" {
                request[1] = vec![4];
            }
            self.send(worker, request);
        }
        requests.iter().map(body).collect()
    }

    /// Time passes while no link carries anything.
    pub(super) fn be_silent(&mut self, seconds: u32) {
        self.mesh.separated.extend(self.mesh.pairs());
        (0..10 * seconds).for_each(|_| self.mesh.wait(SECOND / 10));
    }

    pub(super) fn heal(&mut self) {
        self.mesh.separated.clear();
        self.mesh.pass(SECOND / 2);
    }

    /// The requests in flight, as the owner counts them.
    pub(super) fn outstanding(&mut self) -> u32 {
        self.mesh.carry_all();
        let services = self.mesh.nodes[&self.owner].services().list(1);
        services[0].workers.iter().map(|it| it.outstanding).sum()
    }
}

fn body(message: &Frames) -> String {
    String::from_utf8_lossy(&message[message.len() - 1]).into()
}
