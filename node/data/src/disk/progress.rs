//! Distinguishes a busy disk from a disk that hangs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use tokio::sync::watch;

/// Long work is synced and reported in parts of this size. A small cloud disk needs 0.1 s per part.
pub(super) const PART_BYTES: usize = 4 << 20;

/// The progress of a disk's work. All clones share the same state.
///
/// Invariant: after a failure, no part counts until a batch succeeds. Otherwise, a batch that
/// always fails near its end would make progress for ever.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    part_at: watch::Sender<Option<Instant>>,
    has_failed: AtomicBool,
    written_bytes: AtomicU64,
}

impl Progress {
    /// Records that the disk has synced or read a part.
    pub(super) fn note_part(&self) {
        if !self.0.has_failed.load(Relaxed) {
            self.0.part_at.send_replace(Some(Instant::now()));
        }
    }

    /// Watches the time at which the disk last completed a part.
    pub(super) fn parts(&self) -> watch::Receiver<Option<Instant>> {
        self.0.part_at.subscribe()
    }

    pub(super) fn set_failed(&self, has_failed: bool) {
        self.0.has_failed.store(has_failed, Relaxed);
    }

    pub(super) fn note_written(&self, bytes: usize) {
        self.0.written_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// The bytes that were written since the last call.
    pub(super) fn take_written(&self) -> u64 {
        self.0.written_bytes.swap(0, Relaxed)
    }
}
