//! Feeds the [`Mesh`](crate::mesh::Mesh), and passes its changes to the parts of the core.

use super::Core;
use crate::mesh::{Awake, Instance, LinkEvent, PAUSE, Time, Topology};
use crate::wire::Carried;
use crate::wire::rules::RuleNotes;

impl Core {
    /// Sets the time of an input. After a pause, the parts learn of it before anything else.
    pub(crate) fn enter(&mut self, now: Time) {
        let start = self.patterns.kept.clock_start();
        self.patterns.router.set_clock(start, now);
        let before = std::mem::replace(&mut self.context.now, now);
        if now.saturating_sub(before) >= PAUSE {
            self.disk.note_pause(now - before);
            let deadline = self.next_deadline().max(before);
            self.context.mesh.handle_deadline(deadline, now);
            self.patterns.share_mesh(&mut self.context);
        }
    }

    /// The time of the last input, without this node's pauses.
    pub(crate) fn awake_time(&self) -> Awake {
        self.context.mesh.awake_time(self.context.now)
    }

    pub(super) fn take_link_event(&mut self, peer: Instance, event: LinkEvent) {
        // Sessions follow each change of a link, and the other patterns only lasting ones.
        if self.context.mesh.change_link(peer, event, self.context.now) {
            self.patterns.router.handle_mesh(&self.context.mesh);
        }
        self.patterns.share_mesh(&mut self.context);
    }

    pub(super) fn take_min_copies(&mut self, copies: u8) {
        self.context.mesh.handle_min_copies(copies);
        self.rules.handle_min_copies(self.context.mesh.me(), copies);
        let notices = self.clients.notices_mut();
        notices.handle_mesh(&mut self.patterns.services, &self.context.mesh);
    }

    pub(super) fn take_topology(&mut self, topology: Topology) {
        let (context, patterns) = (&mut self.context, &mut self.patterns);
        self.rules.handle_record(&topology.record);
        let gossiped = self.rules.read_gossiped(&topology);
        self.disk
            .handle_topology(&patterns.kept, &topology, context.now);
        let before = context.mesh.live().clone();
        self.absences
            .handle_topology(&mut context.mesh, &topology, context.now);
        let notices = self.clients.notices_mut();
        notices.handle_record(&topology.record);
        notices.handle_mesh(&mut patterns.services, &context.mesh);
        let live = context.mesh.live();
        let returned = live.difference(&before).copied();
        let returned = returned.filter(|it| patterns.router.has_member(*it));
        let mut returned: Vec<Instance> = returned.collect();
        returned.sort_unstable();
        // Other nodes get these requests and tasks instead. If the nodes are alive after all, they
        // must not get them late.
        for gone in before.difference(live) {
            for message in patterns.router.peers().unacked_by(*gone) {
                if let Carried::Queue(message) = message {
                    patterns.queues.note_lost(*gone, message);
                }
            }
            patterns.router.sessions().forget_others(*gone);
        }
        patterns.router.handle_mesh(&context.mesh);
        patterns.router.handle_topology(topology, context.now);
        patterns.share_mesh(context);
        // They got no requests and tasks while they were considered dead.
        returned.into_iter().for_each(|it| self.begin_session(it));
        self.review_absences();
        self.review_barriers();
        for (rules, positions) in gossiped {
            let mut notes = RuleNotes::default();
            notes.positions.push(positions);
            self.take_member_rules(rules.version.instance, vec![rules], notes);
        }
        self.review_rules();
    }
}
