//! Limits the copies that are on their way to one node. Each batch of its disk makes room for more.

use super::timers::WINDOW_TIMEOUT;
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::wire::SyncSeq;

/// How many bytes of copies may be on their way to one node: about 5000 small values. Copies for
/// which an operation waits may use as much again.
const WINDOW_BYTES: usize = 2 << 20;

/// The receiver is asked to sync after this many bytes, so that its disk writes while further
/// pieces arrive.
const SPAN_BYTES: usize = WINDOW_BYTES / 4;

/// The flow control for copies to one node. It only sets the pace: safety rests on receipts and
/// acks.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// Each unanswered request to sync, with the bytes sent between the previous request and it.
    closed: Vec<(SyncSeq, usize)>,
    /// The bytes sent since the last request to sync.
    open: usize,
    /// When a request to sync was last sent or answered.
    active_at: Time,
}

impl Window {
    pub(super) fn has_room(&self, is_hurried: bool) -> bool {
        let closed: usize = self.closed.iter().map(|it| it.1).sum();
        closed + self.open < WINDOW_BYTES * (1 + usize::from(is_hurried))
    }

    /// A piece was sent. `sync` sends a request to sync, and returns its number.
    pub(super) fn add(&mut self, bytes: usize, now: Time, sync: impl FnOnce() -> SyncSeq) {
        invariant("a piece is sent only into an open window", || {
            self.has_room(true)
        });
        // Count a piece as half a window at most, so that one large message leaves room for the
        // copies that operations wait for.
        self.open += bytes.min(WINDOW_BYTES / 2);
        if self.open >= SPAN_BYTES {
            self.closed.push((sync(), std::mem::take(&mut self.open)));
            self.active_at = now;
        }
    }

    /// Frees the room of the pieces sent before this request to sync, which the receiver has
    /// answered.
    pub(super) fn handle_synced(&mut self, request: SyncSeq, now: Time) {
        self.active_at = now;
        self.closed.retain(|it| it.0 > request);
    }

    /// Stops waiting for the answers to requests to sync, so that more pieces can go. Does so if
    /// they are overdue, or if no peer can reach this node (`is_unreachable`).
    pub(super) fn check(&mut self, is_unreachable: bool, now: Time) {
        if is_unreachable || now >= self.active_at + WINDOW_TIMEOUT {
            self.closed.clear();
        }
    }
}
