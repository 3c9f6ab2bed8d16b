//! Decides when a node whose disk was full can own data again.
//!
//! Such a node hands its data off to other nodes, which frees its disk. But the same data would
//! fill the disk again if the node took it back. So the disk must first have grown, or the mesh's
//! data must have shrunk.

use std::collections::BTreeMap;

use super::timers::SHORTAGE_CONFIRMED_AFTER;
use crate::mesh::{Instance, Mesh, Time};

/// A full disk must gain at least this much space before that lets its node own data again. A
/// single client that pushes tasks would fill a smaller gain at once.
const MIN_GROWTH_BYTES: u64 = 4 << 20;

/// Moves leave this much of a disk free for new data, but no more than a quarter of its room.
const SPARE_BYTES: u64 = 64 << 20;

/// The state of a node from when its disk is full until it can own data again.
///
/// Invariant: `peak_bytes` is the highest total size of tasks and values that the peers have
/// reported in this period.
#[derive(Debug)]
pub(super) struct Shortage {
    since: Time,
    /// When the driver first reported that a batch does not fit on the disk.
    first_refusal_at: Time,
    /// When it last reported that.
    last_refusal_at: Time,
    /// The total disk space, used and free, that was available to this node when the disk became
    /// full.
    full_at_bytes: u64,
    /// The total disk space, used and free, that is available to this node now.
    room_bytes: u64,
    /// For each peer, how many bytes of tasks and values it has last reported to have.
    held: BTreeMap<Instance, u64>,
    peak_bytes: u64,
}

impl Shortage {
    pub(super) fn new(since: Time, room_bytes: u64, now: Time) -> Self {
        Self {
            since,
            first_refusal_at: now,
            last_refusal_at: now,
            full_at_bytes: room_bytes,
            room_bytes,
            held: BTreeMap::new(),
            peak_bytes: 0,
        }
    }

    pub(super) fn since(&self) -> Time {
        self.since
    }

    pub(super) fn note_refusal(&mut self, now: Time) {
        self.last_refusal_at = now;
    }

    /// Whether writes have failed for lack of space for so long that the disk counts as staying
    /// full. The first failure does not prove that, because a retry may succeed after the database
    /// is compacted.
    pub(super) fn is_confirmed(&self) -> bool {
        self.last_refusal_at >= self.first_refusal_at + SHORTAGE_CONFIRMED_AFTER
    }

    pub(super) fn full_at_bytes(&self) -> u64 {
        self.full_at_bytes
    }

    pub(super) fn note_room(&mut self, bytes: u64) {
        self.room_bytes = bytes;
    }

    pub(super) fn note_held(&mut self, mesh: &Mesh, peer: Instance, bytes: u64) {
        self.held.retain(|it, _| mesh.is_live(*it));
        self.held.insert(peer, bytes);
        self.peak_bytes = self.peak_bytes.max(self.held_bytes());
    }

    pub(super) fn is_over(&self) -> bool {
        // Check whether the mesh's data was large enough to be what filled this disk. Only then may
        // a drop in that data end the shortage: it does not help if other files have filled the
        // disk.
        let was_backlog = self.peak_bytes >= self.full_at_bytes / 4;
        let has_data_shrunk = was_backlog && self.held_bytes() < self.peak_bytes / 3;
        has_grown(self.full_at_bytes, self.room_bytes) || has_data_shrunk
    }

    fn held_bytes(&self) -> u64 {
        self.held.values().copied().fold(0, u64::saturating_add)
    }
}

/// Whether a disk has clearly more room than when it was full.
pub(super) fn has_grown(full_at_bytes: u64, room_bytes: u64) -> bool {
    room_bytes.saturating_sub(full_at_bytes) >= MIN_GROWTH_BYTES.max(full_at_bytes / 4)
}

/// Whether a disk is so full that no backlog may move there. A file that is over twice as large as
/// the data that it holds has room within.
pub(super) fn is_near(room_bytes: u64, free_bytes: u64, held_bytes: impl FnOnce() -> u64) -> bool {
    let spare = SPARE_BYTES.min(room_bytes / 4);
    free_bytes < spare && 2 * held_bytes() + spare > room_bytes
}
