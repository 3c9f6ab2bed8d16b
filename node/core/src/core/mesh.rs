//! Updates the [`Mesh`](crate::mesh::Mesh) when members or links change, and passes the result to
//! the other parts of the core.

use std::sync::Arc;

use super::Core;
use crate::mesh::{Awake, Instance, LinkEvent, PAUSE, Time, Topology};
use crate::wire::Carried;
use crate::wire::rules::RuleNotes;

impl Core {
    /// Advances the core's time to `now`, before an input is handled. If the gap since the last
    /// input reveals that this node was paused, tells all parts of the core.
    pub(crate) fn enter(&mut self, now: Time) {
        self.base.share_clock(now);
        let before = std::mem::replace(&mut self.base.context.now, now);
        if now.saturating_sub(before) >= PAUSE {
            self.base.disk.note_pause(now - before);
            let deadline = self.next_deadline().max(before);
            self.base.context.mesh.handle_deadline(deadline, now);
            self.base.patterns.share_mesh(&mut self.base.context);
        }
    }

    /// The time of the core's latest input, on the clock that stops while this node is paused.
    pub(crate) fn awake_time(&self) -> Awake {
        self.base.context.mesh.awake_time(self.base.context.now)
    }

    pub(super) fn handle_link_event(&mut self, peer: Instance, event: LinkEvent) {
        // Record the link's new state, and pass even a brief change to the sessions and the router.
        // Queues, services and values learn only of lasting changes, through `share_mesh`.
        let now = self.base.context.now;
        let has_changed = self.base.context.mesh.change_link(peer, event, now);
        if has_changed {
            self.base.patterns.share_links(&mut self.base.context);
        }
        self.base.patterns.share_mesh(&mut self.base.context);
    }

    pub(super) fn handle_min_copies(&mut self, copies: u8) {
        self.base.context.mesh.handle_min_copies(copies);
        self.base
            .rules
            .handle_min_copies(self.base.context.mesh.me(), copies);
        self.base.clients.announce_state(&self.base.context.mesh);
    }

    /// Applies gossip's new view of the members to all parts of the core, including the ring and
    /// the rules that the members gossip.
    pub(super) fn handle_topology(&mut self, topology: Topology) {
        let context = &mut self.base.context;
        let patterns = &mut self.base.patterns;
        self.base.rules.handle_record(&topology.record);

        let gossiped = self.base.rules.read_gossiped(&topology);
        self.base
            .disk
            .handle_topology(&patterns.values, &topology, context.now);

        let before = context.mesh.live().clone();
        let former_ring = Arc::clone(context.mesh.ring());
        self.base
            .absences
            .handle_topology(&mut context.mesh, &topology, context.now);
        self.base
            .clients
            .notices_mut()
            .handle_record(&topology.record);
        self.base.clients.announce_state(&context.mesh);
        if former_ring.digest() != context.mesh.ring().digest() {
            let decisions = &mut context.decisions;
            decisions.note(|| context.mesh.describe_ring_change(&former_ring));
        }

        let live = context.mesh.live();
        let mut returned: Vec<Instance> = live
            .difference(&before)
            .copied()
            .filter(|it| context.sessions.has_member(*it))
            .collect();
        returned.sort_unstable();

        // Drop the unacked requests and tasks for each newly dead peer, because they go to other
        // nodes now. If the peer is alive after all, it must not get them late.
        for gone in before.difference(live) {
            for message in context.sessions.unacked_by(*gone) {
                if let Carried::Queue(message) = message {
                    patterns.queues.note_lost(*gone, message);
                }
            }
            context.sessions.discard_requests_and_copies(*gone);
        }

        patterns.share_links(context);
        patterns
            .router
            .handle_topology(&mut context.sessions, topology, context.now);
        patterns.share_mesh(context);

        // Resend this node's state to each peer that was considered dead and is live again, as for
        // a new session. Requests and tasks for that peer were dropped meanwhile.
        for peer in returned {
            self.begin_session(peer);
        }
        self.review_absences();
        self.review_barriers();
        self.review_acquaintances();
        for (rules, positions) in gossiped {
            let mut notes = RuleNotes::default();
            notes.positions.push(positions);
            self.handle_member_rules(rules.version.instance, vec![rules], notes);
        }
        self.review_rules();
    }
}
