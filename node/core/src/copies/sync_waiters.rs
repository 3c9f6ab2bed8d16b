//! Holds acks back until the disk has the changes that they stand for.

/// The acks that wait for the disk's next batch, and those that wait for the batch being written.
///
/// Invariant: an ack leaves only after the sync of a batch that began after the ack was added.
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

    /// The waiters of both batches, so that the caller can remove acks that no node needs any more.
    pub(crate) fn both_mut(&mut self) -> [&mut T; 2] {
        [&mut self.next, &mut self.writing]
    }

    /// The disk begins to write a batch with all changes so far. The previous batch must be synced.
    pub(crate) fn note_batch(&mut self) {
        self.writing = std::mem::take(&mut self.next);
    }

    /// The disk has synced its batch. Returns the acks that have waited for this sync.
    pub(crate) fn take_synced(&mut self) -> T {
        std::mem::take(&mut self.writing)
    }
}
