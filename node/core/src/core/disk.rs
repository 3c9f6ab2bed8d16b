//! The calls with which the driver opens the disk, takes batches of changes to write, and reports
//! how each write went.

use super::{Batch, Core};
use crate::disk::Rows;
use crate::mesh::{Instance, Time};

impl Core {
    /// Tells the core that this node has a disk, and passes the rows that were read from it. Call
    /// it once, after the first `Input::Clock` and before the node meets other nodes.
    pub fn open_disk(&mut self, rows: Rows, now: Time) {
        self.enter(now);
        let has_data = rows.tasks() + rows.topics() > 0;
        self.base
            .absences
            .note_stored(rows.stored(), has_data, has_data && rows.was_alone());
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

    /// Whether this node has yet to merge the data from its disk into its copies in memory. Until
    /// then, it may not join the mesh.
    pub fn is_restoring(&self) -> bool {
        self.base.disk.is_restoring()
    }

    /// Since when the disk has been full, or else since when its current write has made no
    /// progress. `None` if the disk has room and is not writing.
    pub(crate) fn disk_failing_since(&self) -> Option<Time> {
        self.base.disk.failing_since()
    }

    /// Takes the next batch of changes to write to the disk. Call it after
    /// [`Output::Disk`](crate::output::Output::Disk).
    pub fn take_batch(&mut self, now: Time) -> Option<Batch> {
        self.enter(now);
        let base = &mut self.base;
        base.disk.take_batch(&base.context, &mut base.patterns)
    }

    /// Reports that the last batch did not fit on the disk, so the driver has written only [its
    /// erasures](Batch::take_erasures). `room_bytes` is the total disk space that this node can
    /// use. Returns the changes since that batch, which it must [absorb](Batch::absorb) before the
    /// driver retries the write.
    pub fn handle_full(&mut self, room_bytes: u64, now: Time) -> Option<Batch> {
        self.enter(now);
        self.base
            .disk
            .handle_full(&mut self.base.context, &mut self.base.patterns, room_bytes)
    }

    /// Notes that the write of the current batch has made progress, so that a slow disk is not
    /// mistaken for a hanging one.
    pub fn handle_disk_progress(&mut self, now: Time) {
        self.enter(now);
        self.base.disk.handle_progress(now);
    }

    /// Sets the total disk space that this node can use. Call it before [`Core::handle_synced`].
    pub fn handle_room(&mut self, room_bytes: u64) {
        self.base.disk.handle_room(room_bytes);
    }

    /// Tells how much of the `room_bytes` that this node can use is still free.
    pub fn handle_space(&mut self, room_bytes: u64, free_bytes: u64) {
        let base = &mut self.base;
        base.disk
            .handle_space(&mut base.context, &base.patterns, room_bytes, free_bytes);
    }

    /// The members whose news this node has awaited for unusually long, while it delivers nothing.
    pub fn overdue_news(&self, now: Time) -> Vec<Instance> {
        let mut members = self.mesh().overdue_news(now);
        members.extend(self.queues().overdue_senders());
        members.sort_unstable();
        members.dedup();
        members
    }

    /// The disk has synced the last batch.
    pub fn handle_synced(&mut self, now: Time) {
        self.enter(now);
        self.base
            .disk
            .handle_synced(&mut self.base.context, &mut self.base.patterns);
    }

    /// Sets whether the disk has lost data that it had synced. If so, a draining node does not
    /// count on the disk to preserve its data.
    pub fn handle_disk_loss(&mut self, is_lost: bool, now: Time) {
        self.enter(now);
        self.base.context.mesh.handle_disk_loss(is_lost);
        self.base.patterns.share_mesh(&mut self.base.context);
    }

    /// Whether the disk is full, and retrying the write has not helped.
    pub(crate) fn disk_stays_full(&self) -> bool {
        self.base.disk.stays_full()
    }

    /// Whether the disk is full, and was already full before this node restarted. In that case,
    /// there is no point in waiting for space to become free.
    pub(crate) fn is_disk_full_again(&self) -> bool {
        self.base.disk.is_full_again()
    }
}
