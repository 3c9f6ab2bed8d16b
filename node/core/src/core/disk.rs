//! This node's disk. It is one more copy: it is merged, never believed.

mod groups;
mod horizon;
mod members;
mod recent;
mod start;
mod storage;

use std::collections::BTreeSet;

use self::horizon::Horizon;
pub use self::start::START_WAIT;
pub use self::storage::Batch;
use self::storage::Storage;
use super::{Context, Patterns};
use crate::disk::{Rows, millis};
use crate::mesh::{Instance, Time, Topology};
use crate::output::Output;
use crate::queues::Queues;
use crate::values::Kept;
use crate::wire::Carried;
use crate::wire::pubsub::{DiskStatus, Message};

/// This node's disk, if it has one, and the status that members exchange about their disks.
///
/// Invariant: once a disk is known in the mesh, a status is due in every new session, and for all
/// members when this node has merged its disk.
#[derive(Debug, Default)]
pub(super) struct Disk {
    storage: Option<Box<Storage>>,
    horizon: Horizon,
    /// The peers that must get this node's status.
    due: BTreeSet<Instance>,
}

impl Disk {
    pub(super) fn open(&mut self, context: &mut Context, patterns: &mut Patterns, rows: Rows) {
        let (header, now) = (&rows.header, context.now);
        self.horizon.adopt(header.mesh_ms, header.forgotten_ms, now);
        self.storage = Some(Box::new(Storage::new(rows, patterns.kept.wall(now), now)));
        patterns.queues.open_disk();
        patterns.kept.open_disk();
        context.mesh.handle_disk(context.mesh.me(), true, now);
        patterns.share_mesh(context);
    }

    pub(super) fn is_restoring(&self) -> bool {
        self.storage.as_ref().is_some_and(|it| it.is_restoring())
    }

    pub(super) fn missing_members(&self) -> Vec<String> {
        let storage = self.storage.as_ref();
        storage.map_or_else(Vec::new, |it| it.missing_members())
    }

    pub(super) fn syncing_since(&self) -> Option<Time> {
        self.storage.as_ref()?.syncing_since()
    }

    pub(super) fn is_drained(&self, context: &Context, patterns: &Patterns) -> bool {
        let storage = self.storage.as_ref();
        storage.is_none_or(|it| it.is_drained(context, patterns))
    }

    pub(super) fn next_deadline(&self, patterns: &Patterns, now: Time) -> Option<Time> {
        self.storage.as_ref()?.next_deadline(patterns, now)
    }

    pub(super) fn poll_output(&mut self, patterns: &Patterns, now: Time) -> Option<Output> {
        self.storage.as_mut()?.poll_output(patterns, now)
    }

    pub(super) fn take_batch(
        &mut self,
        context: &Context,
        patterns: &mut Patterns,
    ) -> Option<Batch> {
        let storage = self.storage.as_mut()?;
        storage.take_batch(context, patterns, &self.horizon)
    }

    pub(super) fn handle_synced(&mut self, patterns: &mut Patterns, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.handle_synced(patterns, now);
        }
    }

    /// Does everything whose time has come.
    pub(super) fn handle_timeout(&mut self, context: &mut Context, patterns: &mut Patterns) {
        let now = context.now;
        let ages = [
            patterns.queues.take_forgotten(),
            patterns.kept.take_forgotten(now),
        ];
        if let Some(age) = ages.into_iter().flatten().min() {
            self.horizon.note_forgotten(age, now);
        }
        if self.horizon.take_news(now) {
            self.announce(context, patterns);
        }
        let Some(storage) = &mut self.storage else {
            return;
        };
        let was_restoring = storage.is_restoring();
        storage.handle_timeout(context, patterns, &self.horizon);
        if was_restoring && !storage.is_restoring() {
            self.announce(context, patterns);
        }
    }

    pub(super) fn handle_topology(&mut self, kept: &Kept, topology: &Topology, now: Time) {
        if let Some(storage) = &mut self.storage {
            storage.handle_topology(topology, kept.wall(now), now);
        }
    }

    pub(super) fn handle_leaving(&mut self) {
        if let Some(storage) = &mut self.storage {
            storage.handle_leaving();
        }
    }

    /// Sends this node's status to all members.
    pub(super) fn announce(&mut self, context: &mut Context, patterns: &Patterns) {
        let mut peers = Vec::from_iter(context.mesh.live().iter().copied());
        peers.sort_unstable();
        for peer in peers {
            self.handle_session(context, patterns, peer);
        }
    }

    /// A peer may lack this node's status. Without disks and restored groups, nodes send none.
    pub(super) fn handle_session(
        &mut self,
        context: &mut Context,
        patterns: &Patterns,
        peer: Instance,
    ) {
        let (mesh, router) = (&context.mesh, &patterns.router);
        if mesh.knows_disks() || !patterns.queues.keeps_groups(context.now).is_zero() {
            self.due
                .retain(|it| mesh.is_live(*it) || router.has_member(*it));
            self.due.insert(peer);
            context.outputs.push_back(Output::Link(peer));
        }
    }

    /// This node's status, if it is due. It must go before all acks, which mean more with a disk.
    pub(super) fn take_status(
        &mut self,
        context: &Context,
        queues: &Queues,
        peer: Instance,
    ) -> Option<Carried> {
        if !self.due.contains(&peer) || !context.mesh.speaks_12(peer) {
            return None;
        }
        self.due.remove(&peer);
        let (mesh_ms, forgotten_ms) = self.horizon.times(context.now);
        Some(Carried::Core(Message::Disk(DiskStatus {
            has_disk: self.storage.is_some(),
            is_restoring: self.is_restoring(),
            mesh_ms,
            forgotten_ms,
            keeps_groups_ms: millis(queues.keeps_groups(context.now)),
        })))
    }

    pub(super) fn handle_status(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        from: Instance,
        status: DiskStatus,
    ) {
        let (is_first, now) = (!context.mesh.knows_disks(), context.now);
        self.horizon.adopt(status.mesh_ms, status.forgotten_ms, now);
        let time = Time::from_millis(status.keeps_groups_ms);
        patterns.queues.keep_groups(time, now);
        context.mesh.handle_disk(from, status.has_disk, now);
        patterns.share_mesh(context);
        if let Some(storage) = &mut self.storage {
            storage.note_status(from, status.is_restoring, now);
        }
        if is_first {
            self.handle_session(context, patterns, from);
            self.announce(context, patterns);
        }
    }
}
