//! Keeps the [`Absences`] up to date, which judge whether data may be missing. Exchanges with the
//! peers each process's statement of who has its copies.

use super::Core;
use crate::mesh::{Absences, Attestation, Copies, Holdings, Instance, Record, Time};
use crate::output::Output;
use crate::wire::mesh::Message;
use crate::wire::{Carried, Trailing};

impl Core {
    /// What this node knows about absent members, and whether data may be missing without them.
    pub fn absences(&self) -> &Absences {
        &self.base.absences
    }

    /// Notes that none of these seed addresses answered when gossip started, so the data of their
    /// nodes may be missing. Call it before each `Input::Topology`.
    pub fn handle_silent_seeds(&mut self, seeds: &[String], now: Time) {
        self.base.absences.note_silent_seeds(seeds, now);
    }

    /// Notes whether some seed has not been a member since this node's start. Call it after each
    /// `Input::Topology`.
    pub fn handle_lacking_seed(&mut self, lacks_seed: bool) {
        self.base.absences.note_lacking_seed(lacks_seed);
    }

    /// Stops waiting for the absent members whose data may be missing, and returns their names. If
    /// such a member returns later, its copies are still merged.
    pub fn accept_loss(&mut self, now: Time) -> Vec<String> {
        self.enter(now);
        if !self.base.absences.outdated().is_empty() {
            self.base.disk.begin_erasure(now);
        }
        let mut names = self.base.absences.accept_loss(&self.base.context.mesh);
        names.extend(self.edges.accept_loss(&mut self.base));
        self.base.patterns.values.accept_loss();
        self.base.disk.accept_loss(now);
        self.review_absences();
        names
    }

    /// Judges whether other nodes have copies of the data of a dead or unreachable process.
    pub fn copies_of(&self, node: Instance) -> Copies {
        self.base.absences.copies_of(self.mesh(), node)
    }

    /// Whether data may be missing because the member `name` is absent, and no operator has
    /// accepted that loss.
    pub fn is_loss_open(&self, name: &str) -> bool {
        self.base.absences.is_loss_open(self.mesh(), name)
    }

    /// Whether this node still counts on the member `name`: it reports that member as absent, or
    /// would wait for it when this node restarts.
    pub fn remembers(&self, name: &str) -> bool {
        self.base.absences.disks().contains(name)
            || self.base.absences.unreturned().contains(name)
            || self.base.disk.remembers(name)
    }

    /// Forgets an absent member that an operator has removed. Repeating the call is harmless.
    pub fn forget_member(&mut self, name: &str, now: Time) {
        self.enter(now);
        self.base.disk.forget_member(name, now);
        self.base.absences.forget_member(name);
        self.review_absences();
    }

    /// Whether this node's disk may still list a member that an operator has removed, or remember
    /// a loss that an operator has accepted.
    pub fn is_forgetting(&self) -> bool {
        self.base.disk.is_forgetting()
    }

    pub(super) fn next_records(&mut self, peer: Instance) -> Option<Carried> {
        let mesh = &self.base.context.mesh;
        let now = self.base.context.now;
        let records = self.base.absences.take_records(mesh, peer, now)?;
        let attestation = Trailing(Vec::from_iter(self.base.absences.attestation_for(peer)));
        let follows_loss = self.base.absences.follows_loss(peer);
        let follows_loss = Trailing(Vec::from_iter(follows_loss.then_some(true)));
        let message = Message::Partners(records, attestation, follows_loss);
        Some(Carried::Mesh(message))
    }

    pub(super) fn handle_records(
        &mut self,
        peer: Instance,
        records: Vec<(Record, u64)>,
        attestation: Option<Attestation>,
    ) {
        if let Some(attestation) = &attestation {
            self.base
                .rules
                .handle_min_copies(peer, attestation.min_copies);
        }
        let mesh = &self.base.context.mesh;
        let now = self.base.context.now;
        self.base
            .absences
            .handle_records(mesh, peer, records, attestation, now);
        self.review_absences();
    }

    /// Whether this node now has a queue or a last value, but still tells the other members that it
    /// has never had data.
    pub(super) fn is_newly_used(&self) -> bool {
        self.base.absences.is_unused()
            && (self.queues().owner().sizes().next().is_some() || self.values().stats().topics > 0)
    }

    /// Renews this node's statement of who has its copies, and judges whether data may be missing.
    /// Any change of the `Mesh` must have been passed to the patterns first.
    pub(super) fn review_absences(&mut self) {
        if self.is_newly_used() {
            self.base.absences.note_use();
        }

        let is_restoring = self.is_restoring();
        let context = &mut self.base.context;
        let patterns = &self.base.patterns;
        let mesh = &context.mesh;
        let now = context.now;
        let holdings = Holdings {
            writes: patterns.queues.pushes().committed() + patterns.values.own_records(),
            sources: patterns.values.only_sources().collect(),
            overdue: patterns.values.overdue(),
        };
        let is_settled = || {
            let has_only_copies =
                || patterns.queues.owner().has_only_copies() || patterns.values.has_only_copies();
            let is_placed = patterns.values.has_claimed() && patterns.queues.is_settled();
            !is_restoring && is_placed && !(mesh.has_successor() && has_only_copies())
        };
        self.base
            .absences
            .renew_statement(mesh, holdings, is_settled, now);
        self.base.absences.review(&mut context.mesh, now);
        self.base.disk.note_evidence(&mut self.base.absences, now);

        let emptied = self.base.absences.review_emptied(&context.mesh).into_iter();
        context.outputs.extend(emptied.map(Output::MemberEmptied));
        let changes = self.base.absences.changes();
        if self.announced_absence_changes != changes {
            self.announced_absence_changes = changes;
            let peers = context.mesh.current().map(Output::Link);
            context.outputs.extend(peers);
        }
        self.base.patterns.share_mesh(context);
    }
}
