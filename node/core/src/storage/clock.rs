//! The clock readings that a node stores on its disk, and the estimate of how long the node was
//! down.
//!
//! The downtime counts towards the delays of tasks and the expiry of values. In doubt, the shorter
//! estimate is used: a late task does less harm than an early one, and an expired value is gone for
//! good.

use std::collections::BTreeMap;

use super::timers::{EARLIEST_WALL_MS, WALL_JUMP_MS, WALL_TOLERANCE_MS};
use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Instance, Mesh, PAUSE, Time};

/// The maximum number of live peers that a disk's header lists. If one of them still runs when this
/// node restarts, its clock shows how long this node was down.
const MAX_WITNESSES: usize = 16;

/// A reading of the mesh's running time: a shared clock that advances while any member runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct MeshTime {
    pub(super) ms: u64,
    /// How much of `ms` has passed during pauses, in which no member is known to have run.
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

/// The source of the clock readings that this node writes to its disk.
///
/// Invariant: `Clocks::elapsed` jumps only once, when the node's downtime is added before the
/// stored data is merged. The wall-clock time on the disk goes back only if a running peer's clock
/// confirms the earlier time.
#[derive(Debug)]
pub(super) struct Clock {
    /// The clock readings at the moment when this process opened its disk (`opened_at`). Later
    /// readings add the time since then.
    opened: Clocks,
    opened_at: Time,
    /// The wall-clock time of the disk's last write before this process started, in milliseconds
    /// since 1970.
    stored_wall: u64,
    /// The total length of the pauses that this process has detected since it opened its disk. Some
    /// may really be jumps of the monotonic clock.
    paused: Time,
    /// What each peer's wall clock showed when this process opened its disk, in milliseconds. It is
    /// calculated from the peer's latest report.
    walls: BTreeMap<Instance, u64>,
}

impl Clock {
    /// Continues from the `stored` clocks, or starts new ones if the disk has none.
    pub(super) fn new(stored: Clocks, wall: Time, now: Time) -> Self {
        let opened = if stored == Clocks::default() {
            Clocks::new(wall)
        } else {
            stored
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

    /// Whether this node's wall clock is clearly earlier than the time stored on its disk. The
    /// clock is then probably wrong, so the node does not report it to peers.
    pub(super) fn is_behind(&self, wall: Time, now: Time) -> bool {
        // Add this node's pauses to `wall` before calculating back to when the disk was opened.
        // What seemed a pause can be a jump of the monotonic clock. Too much would then be
        // subtracted, and a correct wall clock would seem to be behind.
        let wall = self.at_opening(millis(wall + self.paused), now);
        wall.saturating_add(WALL_TOLERANCE_MS) < self.stored_wall.min(self.opened.wall)
    }

    pub(super) fn note_wall(&mut self, mesh: &Mesh, peer: Instance, wall_ms: u64, now: Time) {
        self.walls.retain(|it, _| mesh.is_live(*it));
        self.walls.insert(peer, self.at_opening(wall_ms, now));
    }

    /// Trusts this node's wall clock `wall` if the clock of `peer` agrees with it. The times
    /// written to the disk then follow `wall`, even if the disk had a later time.
    pub(super) fn confirm(&mut self, peer: Instance, wall: Time, now: Time) {
        let own = self.at_opening(millis(wall), now);
        let other = self.walls.get(&peer);
        if other.is_some_and(|it| it.abs_diff(own) < WALL_TOLERANCE_MS) {
            self.opened.wall = own;
        }
    }

    /// Estimates how long this node was down since it wrote the header `stored`, and adds that to
    /// the clock for delays and expiry. `mesh` is the current reading of the shared clock that
    /// advances while any member runs. `heard` has the peers that have reported that clock.
    pub(super) fn add_downtime(
        &mut self,
        stored: &Header,
        mut heard: impl Iterator<Item = Instance>,
        mesh: MeshTime,
        wall: Time,
        now: Time,
    ) {
        let own = self.at_opening(millis(wall), now);
        let mut walls: Vec<_> = self.walls.values().copied().collect();
        walls.sort_unstable();

        let others = walls.get(walls.len() / 2).copied().unwrap_or(own);
        let since = |wall: u64| wall.saturating_sub(self.stored_wall);
        let agreed_ms = match self.stored_wall {
            ..EARLIEST_WALL_MS => 0,
            _ => since(own.min(others)),
        };
        let ran = self.peer_uptime_ms(MeshTime::of(stored), mesh, agreed_ms, now);
        // Limit the estimated downtime to what the wall clocks show. The estimate comes from the
        // members' shared uptime clock, which jumps forward when they meet a mesh that has run for
        // longer.
        let ran = ran.min(since(own.max(others)));
        let witnesses = stored
            .extension
            .as_ref()
            .map_or(&[][..], |it| &it.witnesses);
        let has_witness = heard.any(|peer| witnesses.contains(&peer.0));
        let down = if has_witness { ran } else { ran.max(agreed_ms) };
        self.opened.elapsed = self.opened.elapsed.saturating_add(down);

        // Advance the wall-clock time for the disk by the downtime, so that the next start does not
        // count the same downtime again. This is needless if a peer has confirmed this node's wall
        // clock, because that has already updated the time.
        if self.opened.wall == self.stored_wall {
            self.opened.wall = self.stored_wall.saturating_add(down);
        }
    }

    /// For how many milliseconds other members have run while this node was down. `stored` and
    /// `mesh` are the readings of their shared uptime clock at the disk's last write and now.
    ///
    /// A member cannot tell a pause from a jump of its clock. So the members' pauses raise the
    /// result at most to `agreed_ms`, the downtime that the wall clocks show.
    fn peer_uptime_ms(&self, stored: MeshTime, mesh: MeshTime, agreed_ms: u64, now: Time) -> u64 {
        let ran = self.at_opening(mesh.ms, now).saturating_sub(stored.ms);
        let awake = self
            .at_opening(mesh.awake_ms(), now)
            .saturating_sub(stored.awake_ms());
        // Subtract `PAUSE`, the shortest pause that a node detects, to get the time for which the
        // members have certainly run. They may have had a shorter pause without noticing it.
        let certain = awake.saturating_sub(millis(PAUSE));
        ran.min(certain.max(agreed_ms))
    }

    fn at_opening(&self, ms: u64, now: Time) -> u64 {
        ms.saturating_sub(millis(now - self.opened_at))
    }
}

/// Whether the wall clock was set forward between two readings. If so, the new time must be written
/// to the disk, or the node's next start would mistake the jump for downtime.
pub(super) fn was_set(before: Clocks, after: Clocks) -> bool {
    let ran_ms = after.running.saturating_sub(before.running);
    after.wall.saturating_sub(before.wall) >= ran_ms.saturating_add(WALL_JUMP_MS)
}

/// The instance ids of the live peers to list in the disk's header. If one of them still runs when
/// this node restarts, its clock shows how long this node was down.
pub(super) fn witnesses(mesh: &Mesh) -> Vec<u64> {
    let mut all: Vec<_> = mesh.live().iter().map(|it| it.0).collect();
    all.sort_unstable();
    all.truncate(MAX_WITNESSES);
    all
}
