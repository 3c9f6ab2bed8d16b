//! How much a queue may accept from pushers.

use super::store::Store;

/// How much a queue may accept from pushers now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// Tasks of the queue, and their bytes.
    pub(super) tasks: usize,
    pub(super) bytes: usize,
    /// Free bytes of the whole node.
    pub(super) free: usize,
    /// Bytes that each queue may always have, so that queues without workers do not stop others.
    pub(super) share: usize,
}

impl Capacity {
    pub(super) fn is_full(&self, store: &Store) -> bool {
        let (tasks, bytes) = store.open();
        let is_over_share = self.free == 0 && bytes >= self.share;
        tasks >= self.tasks || bytes >= self.bytes || is_over_share
    }

    pub(super) fn take(&mut self, bytes: usize) {
        self.free = self.free.saturating_sub(bytes);
    }
}
