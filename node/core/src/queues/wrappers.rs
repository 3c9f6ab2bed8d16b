//! Forwards the calls of the core's disk to [`Queues`].

use bytes::Bytes;

use super::{Cursor, Queues};
use crate::disk::{Clocks, MessageIdRow, QueueRows, RecentIds, Restored, Rows};
use crate::mesh::Time;

/// The inputs and outputs of the queues that concern the disk.
pub(crate) struct Stored<'a>(pub(crate) &'a mut Queues);

impl Stored<'_> {
    pub(crate) fn unsynced(queues: &Queues) -> Option<bool> {
        queues.unsynced()
    }

    pub(crate) fn open(&mut self) {
        self.0.open_disk()
    }

    pub(crate) fn keep_groups(&mut self, time: Time, now: Time) {
        self.0.keep_groups(time, now)
    }

    pub(crate) fn keeps_groups(&self, now: Time) -> Time {
        self.0.keeps_groups(now)
    }

    pub(crate) fn take_forgotten(&mut self) -> Option<Time> {
        self.0.take_forgotten()
    }

    pub(crate) fn restore(
        &mut self,
        queue: &Bytes,
        (stored, ids): (QueueRows, Vec<MessageIdRow>),
        clocks: Clocks,
        now: Time,
    ) {
        self.0.restore(queue, (stored, ids), clocks, now)
    }

    pub(crate) fn take_changes(&mut self, batch: &mut Rows, recent: &mut RecentIds, now: Time) {
        self.0.take_changes(batch, recent, now)
    }

    pub(crate) fn handle_synced(&mut self, now: Time) {
        self.0.handle_synced(now)
    }
}

/// The operations on the queues for backups.
pub(crate) struct Backup<'a>(pub(crate) &'a mut Queues);

impl Backup<'_> {
    pub(crate) fn is_settled(&self) -> bool {
        self.0.is_settled()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.owned_tasks()
    }

    pub(crate) fn read(
        &self,
        after: &Cursor,
        bytes: usize,
        page: &mut Rows,
        now: Time,
    ) -> Option<Cursor> {
        self.0.read_backup(after, bytes, page, now)
    }

    pub(crate) fn add(
        &mut self,
        (queue, stored): (&Bytes, QueueRows),
        (clocks, again): (Clocks, bool),
        restored: &mut Restored,
        now: Time,
    ) -> Option<u64> {
        self.0
            .add_backup((queue, stored), (clocks, again), restored, now)
    }
}

pub(crate) fn held_bytes(queues: &Queues) -> usize {
    queues.held_bytes()
}
