//! Feeds the [`Absences`], and passes their records between the nodes.

use super::Core;
use crate::mesh::{Absences, Attestation, Copies, Holdings, Instance, Record, Time};
use crate::output::Output;
use crate::wire::pubsub::Message;
use crate::wire::{Carried, Trailing};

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
        let mut names = self.absences.accept_loss(&self.context.mesh);
        names.extend(self.accept_loss_of_edges());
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
        self.absences.disks().contains(name)
            || self.absences.unreturned().contains(name)
            || self.disk.remembers(name)
    }

    /// An operator has removed a member that has gone. This may be repeated.
    pub fn forget_member(&mut self, name: &str, now: Time) {
        self.enter(now);
        self.disk.forget_member(name, now);
        self.absences.forget_member(name);
        self.review_absences();
    }

    /// Whether the disk may still have a forgotten member.
    pub fn is_forgetting(&self) -> bool {
        self.disk.is_forgetting()
    }

    pub(super) fn next_records(&mut self, peer: Instance) -> Option<Carried> {
        let (mesh, now) = (&self.context.mesh, self.context.now);
        let records = self.absences.take_records(mesh, peer, now)?;
        let attestation = Trailing(Vec::from_iter(self.absences.attestation_for(peer)));
        Some(Carried::Core(Message::Partners(records, attestation)))
    }

    pub(super) fn take_records(
        &mut self,
        peer: Instance,
        records: Vec<(Record, u64)>,
        attestation: Option<Attestation>,
    ) {
        if let Some(it) = &attestation {
            self.rules.handle_min_copies(peer, it.min_copies);
        }
        let (mesh, now) = (&self.context.mesh, self.context.now);
        self.absences
            .handle_records(mesh, peer, records, attestation, now);
        self.review_absences();
    }

    /// Whether this node has its first queue or value, and has yet to state that.
    pub(super) fn is_newly_used(&self) -> bool {
        self.absences.is_unused()
            && (self.queues().sizes().next().is_some() || self.kept().stats().topics > 0)
    }

    /// Renews this node's statement, and judges the coverage. The patterns must know the mesh.
    pub(super) fn review_absences(&mut self) {
        if self.is_newly_used() {
            self.absences.note_use();
        }
        let (is_restoring, context, all) = (self.is_restoring(), &mut self.context, &self.patterns);
        let (mesh, now) = (&context.mesh, context.now);
        let holdings = Holdings {
            writes: all.queues.committed() + all.kept.own_records(),
            sources: all.kept.only_sources().collect(),
            overdue: all.kept.overdue(),
        };
        let is_settled = || {
            let has_only_copies = || all.queues.has_only_copies() || all.kept.has_only_copies();
            let is_placed = all.kept.has_claimed() && all.queues.is_settled();
            !is_restoring && is_placed && !(mesh.has_successor() && has_only_copies())
        };
        self.absences.state(mesh, holdings, is_settled, now);
        self.absences.review(&mut context.mesh, now);
        self.disk.note_evidence(&mut self.absences, now);
        let emptied = self.absences.review_emptied(&context.mesh).into_iter();
        context.outputs.extend(emptied.map(Output::MemberEmptied));
        if std::mem::replace(&mut self.announced, self.absences.changes()) != self.announced {
            let peers = context.mesh.current().map(Output::Link);
            context.outputs.extend(peers);
        }
        self.patterns.share_mesh(context);
    }
}
