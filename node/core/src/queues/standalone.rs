//! Inputs for a driver that runs [`Queues`] without a [`Core`](crate::core::Core). The queues then
//! feed a [`Mesh`] of their own.

use std::collections::HashSet;
use std::sync::Arc;

use super::Queues;
use crate::mesh::{Instance, LinkEvent, Mesh, Ring, Time};

impl Queues {
    /// The other nodes or the ring have changed.
    pub fn handle_topology(&mut self, live: HashSet<Instance>, ring: Arc<Ring>, now: Time) {
        self.feed_mesh(now, |mesh| mesh.handle_members(live, ring, now));
    }

    /// The links to a node are up.
    pub fn handle_linked(&mut self, peer: Instance) {
        let now = self.context.now;
        self.feed_mesh(now, |mesh| {
            mesh.handle_link(peer, LinkEvent::Up, now);
            mesh.handle_link(peer, LinkEvent::Accepted, now);
        });
    }

    /// The link to a node has ended.
    pub fn handle_link_down(&mut self, peer: Instance, now: Time) {
        self.feed_mesh(now, |mesh| mesh.handle_link(peer, LinkEvent::Down, now));
    }

    /// Sets the time of an input, and passes it to the queues' own mesh, if they have one.
    pub(super) fn feed_mesh(&mut self, now: Time, input: impl FnOnce(&mut Mesh)) {
        self.context.now = now;
        let Some(mut mesh) = self.own_mesh.take() else {
            return;
        };
        mesh.handle_deadline(self.next_deadline().unwrap_or(now), now);
        input(&mut mesh);
        if mesh.take_changed() {
            self.take_mesh(&mesh);
        }
        self.own_mesh = Some(mesh);
    }
}
