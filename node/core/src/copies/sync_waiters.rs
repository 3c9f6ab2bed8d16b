//! Holds acks back until the disk has synced the changes that they confirm.

/// The acks that wait for the disk's next batch, and those that wait for the batch being written.
///
/// Invariant: an ack is released only when the disk has synced a batch that began after the ack was
/// added.
#[derive(Debug, Default)]
pub(crate) struct SyncWaiters<T> {
    next: T,
    writing: T,
}

impl<T: Default> SyncWaiters<T> {
    pub(crate) fn next(&self) -> &T {
        &self.next
    }

    pub(crate) fn next_mut(&mut self) -> &mut T {
        &mut self.next
    }

    pub(crate) fn writing(&self) -> &T {
        &self.writing
    }

    /// The acks that wait for the disk's next batch, and those that wait for the batch being
    /// written. The caller uses this to remove acks that no node needs any more.
    pub(crate) fn both_mut(&mut self) -> [&mut T; 2] {
        [&mut self.next, &mut self.writing]
    }

    /// Assigns all waiting acks to the batch that the disk now begins to write. The previous batch
    /// must already be synced.
    pub(crate) fn note_batch(&mut self) {
        self.writing = std::mem::take(&mut self.next);
    }

    /// Takes the acks that have waited for the batch being written. Call it when the disk has
    /// synced that batch.
    pub(crate) fn take_synced(&mut self) -> T {
        std::mem::take(&mut self.writing)
    }
}
