//! Feeds the [`Mesh`](crate::mesh::Mesh), and passes its changes to the parts of the core.

use std::collections::HashSet;

use super::Core;
use crate::mesh::{Instance, LinkEvent, PAUSE, Time, Topology};

impl Core {
    /// Sets the time of an input. After a pause, the parts learn of it before anything else.
    pub(super) fn enter(&mut self, now: Time) {
        let before = std::mem::replace(&mut self.now, now);
        if now.saturating_sub(before) >= PAUSE {
            self.mesh.handle_deadline(self.next_deadline(), now);
            self.share_mesh();
        }
    }

    pub(super) fn take_link_event(&mut self, peer: Instance, event: LinkEvent) {
        self.mesh.handle_link(peer, event, self.now);
        self.share_mesh();
    }

    pub(super) fn take_topology(&mut self, topology: Topology) {
        let before = self.mesh.live().clone();
        self.mesh.handle_topology(&topology, self.now);
        let live: &HashSet<Instance> = self.mesh.live();
        // With a node of an earlier version, new messages are not kept.
        self.router.handle_keeping(self.mesh.all_keep());
        self.services.handle_keeping(self.mesh.all_keep());
        let returned = live.difference(&before).copied();
        let returned = returned.filter(|it| self.router.queries().has_member(*it));
        let mut returned: Vec<Instance> = returned.collect();
        returned.sort_unstable();
        self.router.handle_mesh(&self.mesh);
        self.router.handle_topology(topology, self.now);
        // Other nodes get these requests and tasks instead. If the nodes are alive after all, they
        // must not get them late.
        let gone = before.difference(live);
        gone.for_each(|it| self.router.forget_others(*it));
        self.share_mesh();
        // They got no requests and tasks while they were considered dead.
        returned.into_iter().for_each(|it| self.begin_session(it));
    }

    /// Passes the mesh to all parts, if it has changed.
    pub(super) fn share_mesh(&mut self) {
        if !self.mesh.take_changed() {
            return;
        }
        let (mesh, now) = (&self.mesh, self.now);
        self.services.handle_mesh(mesh, now);
        self.router.handle_mesh(mesh);
        self.queues.handle_mesh(mesh, now);
        self.kept.handle_mesh(mesh, now);
    }
}
