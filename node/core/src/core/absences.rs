//! Feeds the [`Absences`], and tells the peers who is awaited.

use super::Core;
use crate::mesh::{Absences, Copies, Doubts, Holdings, Instance, Time};
use crate::output::Output;
use crate::wire::Carried;
use crate::wire::pubsub::Message;

impl Core {
    /// The members whose data may be missing.
    pub fn absences(&self) -> &Absences {
        &self.absences
    }

    /// Gossip has started without an answer from any of these seeds. Call it before each topology.
    pub fn handle_silent_seeds(&mut self, seeds: &[String], now: Time) {
        self.absences.note_silent_seeds(seeds, now);
    }

    /// Counts the data of the awaited members as lost, and returns their names. If they return all
    /// the same, their copies are merged.
    pub fn accept_loss(&mut self, now: Time) -> Vec<String> {
        self.enter(now);
        let names = self.absences.give_up(&self.context.mesh, now);
        self.patterns.kept.accept_loss();
        self.review_absences();
        names
    }

    /// Judges the copies of a process that is dead or unreachable.
    pub fn copies_of(&self, node: Instance) -> Copies {
        self.absences.copies_of(self.mesh(), node)
    }

    /// Whether data may be missing without this member, and no operator has accepted that.
    pub fn is_loss_open(&self, name: &str) -> bool {
        self.absences.is_loss_open(self.mesh(), name)
    }

    /// Whether this node names a member as absent, or would wait for it at its next start.
    pub fn remembers(&self, name: &str) -> bool {
        self.absences.disks().contains(name) || self.disk.remembers(name)
    }

    /// An operator has removed a member that has gone. This may be repeated.
    pub fn forget_member(&mut self, name: &str, now: Time) {
        self.enter(now);
        self.disk.forget_member(name, now);
        if self.absences.forget_member(name) {
            self.review_absences();
        }
    }

    /// Whether the disk may still have a forgotten member.
    pub fn is_forgetting(&self) -> bool {
        self.disk.is_forgetting()
    }

    pub(super) fn take_not_returned(&mut self, names: &[String]) {
        self.absences.note_not_returned(names, self.context.now);
        self.review_absences();
    }

    pub(super) fn take_absent(&mut self, from: Instance, doubts: Doubts) {
        if !self.patterns.kept.has_joined() {
            self.absences.note_doubts_at_start(&doubts);
        }
        self.absences.note_doubts(from, doubts, self.context.now);
        self.review_absences();
    }

    pub(super) fn announce_changes(&mut self) {
        if self.absences.take_changed() {
            let mut peers = Vec::from_iter(self.mesh().live().iter().copied());
            peers.sort_unstable();
            peers.into_iter().for_each(|it| self.announce_absent(it));
        }
    }

    /// A peer may have started after the awaited members went.
    pub(super) fn announce_absent(&mut self, peer: Instance) {
        if self.absences.doubts(self.context.now).is_some() {
            let (mesh, router) = (&self.context.mesh, &self.patterns.router);
            self.uninformed
                .retain(|it| mesh.is_live(*it) || router.has_member(*it));
            self.uninformed.insert(peer);
            self.context.outputs.push_back(Output::Link(peer));
        }
    }

    pub(super) fn next_absent(&mut self, peer: Instance) -> Option<Carried> {
        if !self.uninformed.remove(&peer) {
            return None;
        }
        let doubts = self.absences.doubts(self.context.now)?;
        Some(Carried::Core(Message::Absent(doubts)))
    }

    pub(super) fn check_exposure(&mut self, has_lost_member: bool) {
        let (mesh, all) = (&self.context.mesh, &self.patterns);
        let holdings = Holdings {
            has_lost_member,
            is_restoring: self.is_restoring(),
            writes: all.queues.committed() + all.kept.own_records(),
        };
        let has_only_copies = || all.queues.has_only_copies() || all.kept.has_only_copies();
        if self
            .absences
            .check_exposure(mesh, holdings, has_only_copies)
        {
            self.review_absences();
        }
    }

    pub(super) fn check_overdue(&mut self) {
        let nodes = self.patterns.kept.overdue();
        if self.absences.note_overdue(&nodes, self.awake_time()) {
            self.review_absences();
        }
    }

    fn review_absences(&mut self) {
        self.absences
            .review(&mut self.context.mesh, self.context.now);
        self.announce_changes();
        self.patterns.share_mesh(&mut self.context);
    }
}
