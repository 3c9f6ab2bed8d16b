//! Holds acks back until the disk has the changes that they stand for.

/// What waits for the next batch, and for the one that is being written.
///
/// Invariant: what is added leaves only after the sync of a batch that was taken later.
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

    /// Both, to remove what nobody waits for any more.
    pub(crate) fn both_mut(&mut self) -> [&mut T; 2] {
        [&mut self.next, &mut self.writing]
    }

    /// The disk takes the next batch. It must have synced the one before.
    pub(crate) fn note_batch(&mut self) {
        self.writing = std::mem::take(&mut self.next);
    }

    /// The disk has synced its batch. Returns what has waited for that.
    pub(crate) fn take_synced(&mut self) -> T {
        std::mem::take(&mut self.writing)
    }
}
