//! The clocks of a disk, and how long its node was down.
//!
//! In doubt, the shorter downtime is assumed: a late task does less harm than an early one, and an
//! expired value is gone for good.

use std::collections::BTreeMap;

use super::timers::{EARLIEST_WALL_MS, WALL_JUMP_MS, WALL_TOLERANCE_MS};
use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Instance, Mesh, PAUSE, Time};

/// How many running peers a disk's header names. They can later tell how long this node was down.
const MAX_WITNESSES: usize = 16;

/// A reading of the mesh's running time: a shared clock that advances while any member runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct MeshTime {
    pub(super) ms: u64,
    /// The part of the running time in which no member is known to have run.
    pub(super) paused_ms: u64,
}

impl MeshTime {
    pub(super) fn of(header: &Header) -> Self {
        Self {
            ms: header.mesh_ms,
            paused_ms: header.extension.as_ref().map_or(0, |it| it.paused_ms),
        }
    }

    pub(super) fn awake_ms(self) -> u64 {
        self.ms.saturating_sub(self.paused_ms)
    }
}

/// The source of the times that this node writes to its disk.
///
/// Invariant: elapsed time jumps only once, forwards, before the disk is merged. The stored wall
/// clock goes back only if a running member confirms it.
#[derive(Debug)]
pub(super) struct Clock {
    /// The clocks at the time `opened_at`.
    opened: Clocks,
    opened_at: Time,
    /// The wall clock of the disk's last write.
    stored_wall: u64,
    /// For how long the node has seemed paused since `opened_at`.
    paused: Time,
    /// The wall clock of each member, calculated back to the time `opened_at`.
    walls: BTreeMap<Instance, u64>,
}

impl Clock {
    pub(super) fn new(stored: Clocks, wall: Time, now: Time) -> Self {
        let opened = match stored == Clocks::default() {
            true => Clocks::new(wall),
            false => stored,
        };
        Self {
            opened,
            opened_at: now,
            stored_wall: opened.wall,
            paused: Time::ZERO,
            walls: BTreeMap::new(),
        }
    }

    pub(super) fn read(&self, wall: Time, now: Time) -> Clocks {
        let after = |ms: u64| ms.saturating_add(millis(now - self.opened_at));
        Clocks {
            wall: after(self.opened.wall).max(millis(wall)),
            running: after(self.opened.running),
            elapsed: after(self.opened.elapsed),
        }
    }

    pub(super) fn note_pause(&mut self, length: Time) {
        self.paused += length;
    }

    /// Whether this node's wall clock is earlier than the time stored on its disk. Such a clock is
    /// not sent to peers.
    pub(super) fn is_behind(&self, wall: Time, now: Time) -> bool {
        // Add the node's pauses before comparing. A seeming pause can be a jump of the monotonic
        // clock, which would make a correct wall clock look late.
        let wall = self.at_opening(millis(wall + self.paused), now);
        wall.saturating_add(WALL_TOLERANCE_MS) < self.stored_wall.min(self.opened.wall)
    }

    pub(super) fn note_wall(&mut self, mesh: &Mesh, peer: Instance, wall_ms: u64, now: Time) {
        self.walls.retain(|it, _| mesh.is_live(*it));
        self.walls.insert(peer, self.at_opening(wall_ms, now));
    }

    /// Replaces the stored wall clock by this node's, if the clock of a running peer agrees with
    /// it.
    pub(super) fn confirm(&mut self, peer: Instance, wall: Time, now: Time) {
        let (own, other) = (self.at_opening(millis(wall), now), self.walls.get(&peer));
        if other.is_some_and(|it| it.abs_diff(own) < WALL_TOLERANCE_MS) {
            self.opened.wall = own;
        }
    }

    /// Adds the node's downtime to the elapsed time. `mesh` is the running time of the mesh, and
    /// `heard` has the members that have reported it.
    pub(super) fn resume(
        &mut self,
        stored: &Header,
        mut heard: impl Iterator<Item = Instance>,
        mesh: MeshTime,
        wall: Time,
        now: Time,
    ) {
        let own = self.at_opening(millis(wall), now);
        let mut walls = Vec::from_iter(self.walls.values().copied());
        walls.sort_unstable();
        let others = walls.get(walls.len() / 2).copied().unwrap_or(own);
        let since = |wall: u64| wall.saturating_sub(self.stored_wall);
        let agreed_ms = match self.stored_wall {
            ..EARLIEST_WALL_MS => 0,
            _ => since(own.min(others)),
        };
        let ran = self.counted(MeshTime::of(stored), mesh, agreed_ms, now);
        // Cap the downtime by what the wall clocks show, because the mesh's running time jumps when
        // it meets an older mesh.
        let ran = ran.min(since(own.max(others)));
        let witnesses = stored.extension.as_ref().map(|it| &it.witnesses[..]);
        let down = match heard.any(|it| witnesses.unwrap_or_default().contains(&it.0)) {
            true => ran,
            false => ran.max(agreed_ms),
        };
        self.opened.elapsed = self.opened.elapsed.saturating_add(down);
        // If no peer has confirmed this node's wall clock, add the downtime to the stored wall
        // clock. Otherwise, the next start would count the same downtime again.
        if self.opened.wall == self.stored_wall {
            self.opened.wall = self.stored_wall.saturating_add(down);
        }
    }

    /// How many milliseconds the mesh has run between this disk's last write and its opening. A
    /// member cannot tell a pause from a jump of its clocks. So pauses count only within
    /// `agreed_ms`, the downtime that the wall clocks show.
    fn counted(&self, stored: MeshTime, mesh: MeshTime, agreed_ms: u64, now: Time) -> u64 {
        let ran = self.at_opening(mesh.ms, now).saturating_sub(stored.ms);
        let awake = self.at_opening(mesh.awake_ms(), now);
        let awake = awake.saturating_sub(stored.awake_ms());
        // Subtract `PAUSE`, because members may have had a shorter pause without noticing it.
        let certain = awake.saturating_sub(millis(PAUSE));
        ran.min(certain.max(agreed_ms))
    }

    fn at_opening(&self, ms: u64, now: Time) -> u64 {
        ms.saturating_sub(millis(now - self.opened_at))
    }
}

/// Whether the wall clock was set forward between two readings. Unless the disk learns that, the
/// next start counts the step as downtime.
pub(super) fn was_set(before: Clocks, after: Clocks) -> bool {
    let ran_ms = after.running.saturating_sub(before.running);
    after.wall.saturating_sub(before.wall) >= ran_ms.saturating_add(WALL_JUMP_MS)
}

/// The live peers that a disk's header names. They can later tell how long this node was down.
pub(super) fn witnesses(mesh: &Mesh) -> Vec<u64> {
    let mut all = Vec::from_iter(mesh.live().iter().map(|it| it.0));
    all.sort_unstable();
    all.truncate(MAX_WITNESSES);
    all
}
