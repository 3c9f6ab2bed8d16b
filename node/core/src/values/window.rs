//! Flow control for the copies of partitions that this node sends to one peer. More may be sent
//! each time that the peer has synced a batch to its disk.

use super::timers::WINDOW_TIMEOUT;
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::wire::SyncSeq;

/// How many bytes of partition copies this node may send to a peer before the peer confirms a sync:
/// about 5000 small values. The limit is doubled for copies for which a client's read or write
/// waits.
const WINDOW_BYTES: usize = 2 << 20;

/// Each time that this many bytes of partition copies are sent, the receiver is asked to sync its
/// disk. So the disk already writes while more data arrives.
const SPAN_BYTES: usize = WINDOW_BYTES / 4;

/// Limits the bytes of partition copies that this node has sent to one peer, and that the peer has
/// not yet synced. It only sets the pace: separate acks tell when the data is safe.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The unanswered requests that ask the peer to sync its disk. Each comes with the bytes of
    /// partition copies that were sent since the request before it.
    syncing: Vec<(SyncSeq, usize)>,
    /// The bytes of partition copies sent to the peer since it was last asked to sync its disk.
    unrequested_bytes: usize,
    /// When the peer was last asked to sync its disk, or last answered such a request.
    active_at: Time,
}

impl Window {
    pub(super) fn has_room(&self, is_hurried: bool) -> bool {
        let syncing: usize = self.syncing.iter().map(|(_, bytes)| bytes).sum();
        let limit = if is_hurried {
            2 * WINDOW_BYTES
        } else {
            WINDOW_BYTES
        };
        syncing + self.unrequested_bytes < limit
    }

    /// Counts the `bytes` of a sent piece of a copy against the window. After every [`SPAN_BYTES`],
    /// it calls `sync`, which must ask the peer to sync its disk and return the number of that
    /// request.
    pub(super) fn add(&mut self, bytes: usize, now: Time, sync: impl FnOnce() -> SyncSeq) {
        invariant("a piece is sent only into an open window", || {
            self.has_room(true)
        });
        // Count the piece as half a window at most. So even a huge message leaves room for urgent
        // copies of partitions, for which a client's read or write waits.
        self.unrequested_bytes += bytes.min(WINDOW_BYTES / 2);
        if self.unrequested_bytes >= SPAN_BYTES {
            self.syncing
                .push((sync(), std::mem::take(&mut self.unrequested_bytes)));
            self.active_at = now;
        }
    }

    /// Notes that the peer has answered `request` to sync its disk. The bytes sent before that
    /// request no longer count against the window.
    pub(super) fn handle_synced(&mut self, request: SyncSeq, now: Time) {
        self.active_at = now;
        self.syncing.retain(|(number, _)| *number > request);
    }

    /// Reopens the window without the peer's confirmation that it has synced the sent data. Does so
    /// only if that confirmation is overdue, or cannot arrive because no peer can reach this node
    /// (`is_unreachable`).
    pub(super) fn check(&mut self, is_unreachable: bool, now: Time) {
        if is_unreachable || now >= self.active_at + WINDOW_TIMEOUT {
            self.syncing.clear();
        }
    }
}
