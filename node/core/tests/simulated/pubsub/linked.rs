//! A node with a client and a link to a peer, whose messages the test defines.

use zmesh_core::mesh::{ClientId, Instance, LinkEvent, Mesh, Time, Topology};
use zmesh_core::pubsub::{Limits, Router};

use super::plan::Plan;
use crate::mesh::{Driven, Part};
use crate::support;

pub(crate) const CLIENT: ClientId = ClientId(1);
pub(crate) const PEER: Instance = Instance(2);
const ME: Instance = Instance(1);

/// Both nodes are alive, and each owns half of the topics.
pub(crate) fn topology() -> Topology {
    let both = [ME.0, PEER.0].into();
    support::topology(ME.0, &both, &both)
}

/// A core with a linked peer, and with high limits.
pub(crate) fn linked() -> Driven<Router> {
    let limits = Limits {
        connection_budget: 1 << 20,
        subscriptions: 1_000_000,
        ..Plan::direct().limits()
    };
    let mut router = Driven::new(ME, Router::new(ME, limits, Time::ZERO));
    router.set_topology(topology(), Time::ZERO);
    router.link_up(Time::ZERO);
    router.note_link(LinkEvent::Accepted, Time::ZERO);
    router.handle_accepted(PEER, Time::ZERO);
    router.handle_client_opened(CLIENT);
    router
}

impl Part for Router {
    fn deadline(&self) -> Option<Time> {
        Some(self.next_deadline())
    }

    fn take_mesh(&mut self, mesh: &Mesh, _: Time) {
        self.handle_mesh(mesh);
    }
}

/// The inputs that a core passes to both its mesh and its router.
impl Driven<Router> {
    pub(crate) fn set_topology(&mut self, topology: Topology, now: Time) {
        self.share(now, |it| it.handle_topology(&topology, now));
        self.handle_topology(topology, now);
    }

    pub(crate) fn note_link(&mut self, event: LinkEvent, now: Time) {
        self.share(now, |it| it.handle_link(PEER, event, now));
    }

    /// The router gets each change of the mesh.
    fn share(&mut self, now: Time, input: impl FnOnce(&mut Mesh)) {
        let mut mesh = Mesh::new(ME);
        self.feed(now, |it| {
            input(it);
            mesh.clone_from(it);
        });
        self.handle_mesh(&mesh);
    }

    pub(crate) fn link_up(&mut self, now: Time) {
        self.note_link(LinkEvent::Up, now);
        self.handle_link_up(PEER, now);
    }

    pub(crate) fn link_down(&mut self, now: Time) {
        self.note_link(LinkEvent::Down, now);
        self.handle_link_down(PEER, now);
    }

    pub(crate) fn tick(&mut self, now: Time) {
        self.feed(now, |it| it.handle_timeout(now));
        self.handle_timeout(now);
    }
}
