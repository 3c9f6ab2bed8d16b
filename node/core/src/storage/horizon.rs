//! How far the members have forgotten finished ids, so that a node can tell which queues and
//! partitions on its disk are stale.
//!
//! The time up to which ids are forgotten is a *horizon*. It is measured in the running time of the
//! mesh: a clock that advances while any member runs, and of which each node adopts the highest
//! reading. The wall clock has no part in it.

use std::collections::BTreeMap;

use super::clock::MeshTime;
use super::timers::{DISK_NEWS_EVERY, NEVER_STALE_WITHIN};
use crate::disk::{Rows, Scope, millis};
use crate::mesh::{Pause, Time};

/// For how many queues and partitions the time of forgotten ids is tracked separately. This
/// suffices for all partitions, and three times as many queues.
const MAX_SCOPES: usize = 1 << 16;

/// The running time of the mesh, and for each queue or partition (*scope*) the time up to which its
/// finished ids may be forgotten (*horizon*). Nodes without a disk track these, too.
///
/// Invariant: no time goes back. The horizon of a scope is its own or the floor, whichever is
/// later, and never later than `latest_ms`.
#[derive(Debug, Default)]
pub(super) struct Horizon {
    /// A reading of the mesh's running time, and when it was taken; `None` until a disk is known.
    clock: Option<(u64, Time)>,
    /// The part of the running time in which no member is known to have run, or a clock has jumped.
    paused_ms: u64,
    scopes: BTreeMap<Scope, Forgotten>,
    floor_ms: u64,
    latest_ms: u64,
    /// The changed entries of `scopes` that the disk lacks; `None` if this node has no disk.
    unwritten: Option<BTreeMap<Scope, Option<u64>>>,
    /// Rises whenever this node itself forgets further finished ids. Peers get only the changes
    /// since the version that they know.
    version: u64,
    /// The value of `version` at the last announcement to the members.
    announced: u64,
    /// The earliest time at which the members are told about further forgotten ids.
    announce_at: Time,
    clock_told_at: Time,
}

#[derive(Clone, Copy, Debug, Default)]
struct Forgotten {
    ms: u64,
    /// The `Horizon::version` at which this node itself last raised `ms`.
    version: u64,
}

impl Horizon {
    /// Loads from this node's disk the mesh's running time, and the times up to which finished ids
    /// are forgotten.
    pub(super) fn open(&mut self, rows: &mut Rows, now: Time) {
        let (header, stored) = (&rows.header, std::mem::take(&mut rows.horizons));
        let floor = header.extension.as_ref().map(|it| it.floor_ms);
        self.adopt_clock(MeshTime::of(header), now);
        self.adopt(0, stored.into_iter().filter_map(|it| Some((it.0.0, it.1?))));
        self.adopt(floor.unwrap_or(header.forgotten_ms), []);
        self.unwritten = Some(BTreeMap::new());
    }

    /// The mesh's running time, and the latest time up to which any queue or partition has
    /// forgotten finished ids. Both are in milliseconds.
    pub(super) fn times(&self, now: Time) -> (u64, u64) {
        let (reading, at) = self.clock.unwrap_or((0, now));
        let clock = reading.saturating_add(millis(now.saturating_sub(at)));
        (clock, self.latest_ms)
    }

    pub(super) fn floor_ms(&self) -> u64 {
        self.floor_ms
    }

    pub(super) fn clock(&self, now: Time) -> MeshTime {
        MeshTime {
            ms: self.times(now).0,
            paused_ms: self.paused_ms,
        }
    }

    /// Advances the mesh's running time to a peer's or a disk's reading, if that is higher. The
    /// running time without pauses is raised in the same way.
    pub(super) fn adopt_clock(&mut self, other: MeshTime, now: Time) {
        let own = self.clock(now);
        if self.clock.is_none() || other.ms > own.ms {
            self.clock = Some((other.ms, now));
        }
        self.paused_ms = own.ms.max(other.ms) - own.awake_ms().max(other.awake_ms());
    }

    pub(super) fn note_pause(&mut self, length: Time) {
        self.paused_ms = self.paused_ms.saturating_add(millis(length));
    }

    /// Adopts a peer's or a disk's times up to which finished ids are forgotten, where they are
    /// later. `floor_ms` applies to all queues and partitions, and each entry of `scopes` to one.
    pub(super) fn adopt(&mut self, floor_ms: u64, scopes: impl IntoIterator<Item = (u64, u64)>) {
        self.floor_ms = self.floor_ms.max(floor_ms);
        self.latest_ms = self.latest_ms.max(floor_ms);
        for (scope, ms) in scopes {
            self.advance(Scope(scope), ms, 0);
        }
    }

    /// Notes that this node has forgotten ids of a queue or partition that were finished `age` ago.
    pub(super) fn note_forgotten(&mut self, scope: Scope, age: Time, now: Time) {
        let finished_at = self.times(now).0.saturating_sub(millis(age));
        self.advance(scope, finished_at, self.version + 1);
    }

    fn advance(&mut self, scope: Scope, ms: u64, version: u64) {
        if ms <= self.of(scope) {
            return;
        }
        let own = self.scopes.entry(scope).or_default();
        (own.ms, own.version) = (ms, own.version.max(version));
        (self.latest_ms, self.version) = (self.latest_ms.max(ms), self.version.max(version));
        if let Some(unwritten) = &mut self.unwritten {
            unwritten.insert(scope, Some(ms));
        }
        if self.scopes.len() > MAX_SCOPES {
            self.raise_floor();
        }
    }

    /// Saves memory by dropping the oldest quarter of `scopes`. Raises `floor_ms`, which applies to
    /// all queues and partitions, to cover the dropped times.
    fn raise_floor(&mut self) {
        let mut times = Vec::from_iter(self.scopes.values().map(|it| it.ms));
        self.floor_ms = self
            .floor_ms
            .max(*times.select_nth_unstable(MAX_SCOPES / 4).1);
        if let Some(unwritten) = &mut self.unwritten {
            let replaced = self.scopes.iter().filter(|it| it.1.ms <= self.floor_ms);
            unwritten.extend(replaced.map(|it| (*it.0, None)));
        }
        self.scopes.retain(|_, it| it.ms > self.floor_ms);
    }

    fn of(&self, scope: Scope) -> u64 {
        self.floor_ms
            .max(self.scopes.get(&scope).map_or(0, |it| it.ms))
    }

    pub(super) fn take_rows(&mut self) -> BTreeMap<Scope, Option<u64>> {
        self.unwritten
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Whether it is time to tell the members that this node has forgotten further finished ids.
    pub(super) fn take_news(&mut self, now: Time) -> bool {
        let is_due = self.version > self.announced && now >= self.announce_at;
        if is_due {
            (self.announced, self.announce_at) = (self.version, now + DISK_NEWS_EVERY);
        }
        is_due
    }

    /// Whether the members must get the running time now. It drifts, and can jump in a pause. A
    /// member that restarts without the latest reading could mistake the difference for downtime.
    pub(super) fn take_clock_due(&mut self, pause: Option<Pause>, now: Time) -> bool {
        let may_have_jumped = pause.is_some_and(|it| it.resumed_at > self.clock_told_at);
        let is_due = may_have_jumped || now >= self.clock_told_at + DISK_NEWS_EVERY;
        if is_due {
            self.clock_told_at = now;
        }
        is_due
    }

    /// The queues and partitions that have forgotten ids since the version `known` to a peer, each
    /// with the time up to which they are forgotten. Updates `known`.
    pub(super) fn tell(&self, known: &mut Option<u64>) -> Vec<(u64, u64)> {
        let known = known.replace(self.version);
        let new = self.scopes.iter().filter(|it| Some(it.1.version) > known);
        new.map(|(scope, it)| (scope.0, it.ms)).collect()
    }

    /// Takes the stale queues and partitions out of a disk's rows: those in which the mesh has
    /// forgotten ids that were finished after the disk's last write.
    pub(super) fn take_stale(&self, rows: &mut Rows, now: Time) -> Option<Rows> {
        let (written_ms, mut stale) = (rows.header.mesh_ms, Rows::default());
        if self.times(now).0.saturating_sub(written_ms) <= millis(NEVER_STALE_WITHIN) {
            return None;
        }
        stale.header.clocks = rows.header.clocks;
        for (name, queue) in &mut rows.queues {
            if !queue.tasks.is_empty() && self.of(Scope::of_queue(name)) > written_ms {
                let tasks = std::mem::take(&mut queue.tasks);
                stale.queues.entry(name.clone()).or_default().tasks = tasks;
            }
        }
        let partitions = std::mem::take(&mut rows.partitions).into_iter();
        (stale.partitions, rows.partitions) = partitions.partition(|(partition, it)| {
            !it.topics.is_empty() && self.of(Scope::of_partition(*partition)) > written_ms
        });
        (stale.tasks() + stale.topics() > 0).then_some(stale)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_horizon_goes_back_at_the_limit() {
        let (mut horizon, scopes) = (Horizon::default(), 1..2 * MAX_SCOPES as u64);
        horizon.adopt(0, scopes.clone().map(|it| (it, it)));
        assert!(horizon.scopes.len() <= MAX_SCOPES);
        assert!(scopes.into_iter().all(|it| horizon.of(Scope(it)) >= it));
    }
}
