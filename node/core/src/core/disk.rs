//! The calls with which the driver opens the disk, takes batches, and reports their outcome.

use super::{Batch, Core};
use crate::disk::Rows;
use crate::mesh::Time;

impl Core {
    /// Gives the node a disk with these rows. Call it once, after the first [`Input::Clock`] and
    /// before the node meets others.
    pub fn open_disk(&mut self, rows: Rows, now: Time) {
        self.enter(now);
        let has_data = rows.tasks() + rows.topics() > 0;
        (self.base.absences).note_stored(rows.stored(), has_data, has_data && rows.was_alone());
        self.base
            .absences
            .note_evidence(rows.evidence(), self.base.context.mesh.me());
        let rules = rows.header.extension.as_ref().map(|it| it.rules.clone());
        self.base
            .disk
            .open(&mut self.base.context, &mut self.base.patterns, rows);
        if let Some(rules) = rules.filter(|it| !it.is_empty()) {
            self.restore_rules(&rules);
        }
    }

    /// Whether the node may not join yet, because it has not merged its disk.
    pub fn is_restoring(&self) -> bool {
        self.base.disk.is_restoring()
    }

    /// Since when the disk has had a batch without making progress, or has lacked room.
    pub(crate) fn disk_failing_since(&self) -> Option<Time> {
        self.base.disk.failing_since()
    }

    /// The next batch, after [`Output::Disk`](crate::output::Output::Disk).
    pub fn take_batch(&mut self, now: Time) -> Option<Batch> {
        self.enter(now);
        self.base
            .disk
            .take_batch(&self.base.context, &mut self.base.patterns)
    }

    /// The last batch does not fit on the disk, where this node can use `room_bytes` in all. The
    /// driver has written only [its erasures](Batch::take_erasures). Returns the newer changes,
    /// which the batch must [absorb](Batch::absorb) before the next attempt.
    pub fn handle_full(&mut self, room_bytes: u64, now: Time) -> Option<Batch> {
        self.enter(now);
        self.base
            .disk
            .handle_full(&mut self.base.context, &mut self.base.patterns, room_bytes)
    }

    /// The disk has made progress with the last batch, so the disk does not count as hanging.
    pub fn handle_disk_progress(&mut self, now: Time) {
        self.enter(now);
        self.base.disk.handle_progress(now);
    }

    /// Sets the total disk space that this node can use. Call it before [`Core::handle_synced`].
    pub fn handle_room(&mut self, room_bytes: u64) {
        self.base.disk.handle_room(room_bytes);
    }

    /// The disk has synced the last batch.
    pub fn handle_synced(&mut self, now: Time) {
        self.enter(now);
        self.base
            .disk
            .handle_synced(&mut self.base.context, &mut self.base.patterns);
    }

    /// Sets whether the disk has lost synced data. If so, a drain does not rely on the disk.
    pub fn handle_disk_loss(&mut self, is_lost: bool, now: Time) {
        self.enter(now);
        self.base.context.mesh.handle_disk_loss(is_lost);
        self.base.patterns.share_mesh(&mut self.base.context);
    }

    /// Whether the disk is full, and retries have not helped.
    pub(crate) fn disk_stays_full(&self) -> bool {
        self.base.disk.stays_full()
    }

    /// Whether the disk is full, as it was before this node restarted. Waiting will not help then.
    pub(crate) fn is_disk_full_again(&self) -> bool {
        self.base.disk.is_full_again()
    }
}
