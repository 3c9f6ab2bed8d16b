//! Decides when a node whose disk was full can own data again.
//!
//! The node's hand-off frees the disk, but the same data would fill it again. So the disk must have
//! grown, or the data of the mesh must have shrunk.

use std::collections::BTreeMap;

use super::timers::SHORTAGE_CONFIRMED_AFTER;
use crate::mesh::{Instance, Mesh, Time};

/// A full disk must gain at least this much space to count as grown. A single pusher would fill a
/// smaller gain at once.
const MIN_GROWTH_BYTES: u64 = 4 << 20;

/// The state of a node from when its disk is full until it can own data again.
///
/// Invariant: `peak_bytes` is the highest sum of `held` so far.
#[derive(Debug)]
pub(super) struct Shortage {
    since: Time,
    /// When the disk first and last reported that the batch does not fit.
    refusals: (Time, Time),
    /// The space that the node had when its disk was full.
    full_at_bytes: u64,
    /// The space that the node has on its disk now.
    room_bytes: u64,
    /// The bytes of tasks and values at the other members.
    held: BTreeMap<Instance, u64>,
    peak_bytes: u64,
}

impl Shortage {
    pub(super) fn new(since: Time, room_bytes: u64, now: Time) -> Self {
        Self {
            since,
            refusals: (now, now),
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
        self.refusals.1 = now;
    }

    /// Whether the disk has refused its batch for long enough to count as staying full. An early
    /// retry may still succeed by compacting the database.
    pub(super) fn is_confirmed(&self) -> bool {
        self.refusals.1 >= self.refusals.0 + SHORTAGE_CONFIRMED_AFTER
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
        // Less data in the mesh helps only if that data has filled the disk, rather than other
        // files.
        let was_backlog = self.peak_bytes >= self.full_at_bytes / 4;
        has_grown(self.full_at_bytes, self.room_bytes)
            || was_backlog && self.held_bytes() < self.peak_bytes / 3
    }

    fn held_bytes(&self) -> u64 {
        self.held.values().copied().fold(0, u64::saturating_add)
    }
}

/// Whether a disk has clearly more room than when it was full.
pub(super) fn has_grown(full_at_bytes: u64, room_bytes: u64) -> bool {
    room_bytes.saturating_sub(full_at_bytes) >= MIN_GROWTH_BYTES.max(full_at_bytes / 4)
}
