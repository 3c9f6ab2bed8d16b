//! Feeds the [`Absences`], and tells new members who is awaited.

use super::Core;
use crate::disk::millis;
use crate::mesh::{Absences, Instance, Time};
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
        let names = self.absences.give_up();
        self.review_absences();
        names
    }

    pub(super) fn take_not_returned(&mut self, names: &[String]) {
        self.absences.note_not_returned(names, self.context.now);
        self.review_absences();
        let mut peers = Vec::from_iter(self.mesh().live().iter().copied());
        peers.sort_unstable();
        peers.into_iter().for_each(|it| self.announce_absent(it));
    }

    pub(super) fn take_absent(&mut self, members: Vec<(String, u64)>) {
        for (name, left_ms) in members {
            self.absences
                .note_awaited(name, Time::from_millis(left_ms), self.context.now);
        }
        self.review_absences();
    }

    /// A peer may have started after the awaited members went.
    pub(super) fn announce_absent(&mut self, peer: Instance) {
        if self.absences.for_newcomers().next().is_some() {
            let (mesh, router) = (&self.context.mesh, &self.patterns.router);
            self.uninformed
                .retain(|it| mesh.is_live(*it) || router.has_member(*it));
            self.uninformed.insert(peer);
            self.context.outputs.push_back(Output::Link(peer));
        }
    }

    pub(super) fn next_absent(&mut self, peer: Instance) -> Option<Carried> {
        if !self.uninformed.contains(&peer) || !self.mesh().speaks_13(peer) {
            return None;
        }
        self.uninformed.remove(&peer);
        let left_ms = |until: Time| millis(until.saturating_sub(self.context.now));
        let awaited = self.absences.for_newcomers();
        let members = awaited.map(|(name, until)| (name.clone(), left_ms(until)));
        Some(Carried::Core(Message::Absent(members.collect())))
    }

    fn review_absences(&mut self) {
        self.absences
            .review(&mut self.context.mesh, self.context.now);
        self.patterns.share_mesh(&mut self.context);
    }
}
