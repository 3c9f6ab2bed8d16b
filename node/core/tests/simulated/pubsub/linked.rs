//! A node with a client and a link to a peer, whose messages the test defines.

use std::rc::Rc;

use zmesh_core::core::Sessions;
use zmesh_core::mesh::{ClientId, Instance, LinkEvent, Mesh, Time, Topology};
use zmesh_core::pubsub::{Limits, Router};
use zmesh_core::wire::Carried;

use super::plan::Plan;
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
pub(crate) fn linked() -> Node {
    zmesh_core::invariants::enable();
    let limits = Limits {
        connection_budget: 1 << 20,
        subscriptions: 1_000_000,
        ..Plan::direct().limits()
    };
    let mut node = Node {
        router: Router::new(ME, limits, Time::ZERO),
        sessions: Sessions::new(limits.node_budget),
        mesh: Mesh::new(ME),
        now: Time::ZERO,
    };
    node.set_topology(topology(), Time::ZERO);
    node.link_up(Time::ZERO);
    node.note_link(LinkEvent::Accepted, Time::ZERO);
    node.router
        .handle_accepted(&mut node.sessions, PEER, Time::ZERO);
    node.router.handle_client_opened(CLIENT);
    node
}

/// A router with its sessions and its mesh, which get their inputs as in a core.
pub(crate) struct Node {
    pub(crate) router: Router,
    pub(crate) sessions: Sessions,
    mesh: Mesh,
    now: Time,
}

impl Node {
    /// Passes the time and an input to the mesh, and the mesh to the sessions and the router.
    pub(crate) fn feed(&mut self, now: Time, input: impl FnOnce(&mut Mesh)) {
        let deadline = self.router.next_deadline().max(self.now);
        self.mesh.handle_deadline(deadline, now);
        self.now = now;
        input(&mut self.mesh);
        self.sessions.handle_mesh(&self.mesh);
        self.router.handle_mesh(&mut self.sessions, &self.mesh);
    }

    pub(crate) fn set_topology(&mut self, topology: Topology, now: Time) {
        self.feed(now, |it| it.handle_topology(&topology, now));
        self.router
            .handle_topology(&mut self.sessions, topology, now);
    }

    pub(crate) fn note_link(&mut self, event: LinkEvent, now: Time) {
        self.feed(now, |it| it.handle_link(PEER, event, now));
    }

    pub(crate) fn link_up(&mut self, now: Time) {
        self.note_link(LinkEvent::Up, now);
        self.router.handle_link_up(&mut self.sessions, PEER, now);
    }

    pub(crate) fn link_down(&mut self, now: Time) {
        self.note_link(LinkEvent::Down, now);
        self.router.handle_link_down(&mut self.sessions, PEER, now);
    }

    pub(crate) fn tick(&mut self, now: Time) {
        self.feed(now, |it| it.handle_timeout(now));
        self.router.handle_timeout(&mut self.sessions, now);
    }

    /// Passes a valid message of the peer.
    pub(crate) fn receive(&mut self, message: Carried, now: Time) {
        let (router, sessions) = (&mut self.router, &mut self.sessions);
        let slot = router
            .handle_sign_of_life(sessions, PEER, now)
            .expect("the peer is known");
        let arrival = sessions.receive(slot, message, &self.mesh, router.outputs_mut(), now);
        let handled = arrival.and_then(|it| router.handle_arrival(sessions, PEER, slot, it));
        assert_eq!(handled, Ok(()));
    }

    pub(crate) fn take_resend(&mut self) -> Option<Rc<Carried>> {
        self.sessions.take_resend(PEER, self.now)
    }

    pub(crate) fn take_message(&mut self) -> Option<Rc<Carried>> {
        self.router.take_message(&mut self.sessions, PEER)
    }
}
