//! Tracks up to which time the members have forgotten the ids of finished tasks and values. That
//! time is the *horizon* of a queue or partition. A starting node must not merge data from a disk
//! that was last written before it, because finished tasks or deleted values could return.
//!
//! Horizons do not use the wall clock, but the mesh's *running time*: a shared uptime clock that
//! advances while any member runs. Each node adopts the highest reading that it hears of.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::MeshTime;
use super::timers::{DISK_NEWS_EVERY, NEVER_STALE_WITHIN};
use crate::disk::{Rows, Scope, millis};
use crate::mesh::{Instance, Mesh, Time};

/// For how many queues and partitions a node records separately up to which time their finished ids
/// are forgotten. This suffices for all partitions, and three times as many queues.
const MAX_SCOPES: usize = 1 << 16;

/// For each queue or partition, the time up to which members may have forgotten its finished ids
/// (its *horizon*). A disk that was last written before then could bring finished tasks back. The
/// times are on a shared clock that advances while any member runs. Nodes without a disk track
/// them, too.
///
/// Invariant: neither that clock nor a horizon goes back. A horizon is the later of its entry in
/// `scopes` and `floor_ms`, and never later than `latest_ms`.
#[derive(Debug, Default)]
pub(super) struct Horizon {
    /// A reading in milliseconds of the shared clock that advances while any member runs, and the
    /// local time of that reading. `None` until this node has got one from its disk or a peer.
    clock: Option<(u64, Time)>,
    /// How much of the time on the members' shared uptime clock comes from jumps of a clock, or
    /// from pauses in which no member is known to have run.
    paused_ms: u64,
    scopes: BTreeMap<Scope, Forgotten>,
    floor_ms: u64,
    latest_ms: u64,
    /// The changes of `scopes` that are not yet written to the disk, where an inner `None` erases
    /// an entry. The field is `None` if this node has no disk.
    unwritten: Option<BTreeMap<Scope, Option<u64>>>,
    /// A counter that rises whenever this node itself forgets more ids of finished tasks or values.
    /// A peer is sent only the entries of `scopes` that have changed since the version that it last
    /// got.
    version: u64,
    /// The value of `version` when this node last told all peers up to which times it has forgotten
    /// finished ids.
    announced: u64,
    /// The earliest time at which this node may again tell its peers that it has forgotten more
    /// finished ids. This limits the rate of those messages.
    announce_at: Time,
    clock_sent_at: Time,
}

#[derive(Clone, Copy, Debug, Default)]
struct Forgotten {
    ms: u64,
    /// The value of `Horizon::version` when this node itself last forgot finished ids of this queue
    /// or partition. It is 0 if the entry came only from peers or the disk.
    version: u64,
}

impl Horizon {
    /// Loads from the disk's rows the reading of the members' shared uptime clock, and for each
    /// queue and partition the time up to which its finished ids are forgotten.
    pub(super) fn open(&mut self, rows: &mut Rows, now: Time) {
        let header = &rows.header;
        let stored = std::mem::take(&mut rows.horizons);
        let floor = header.extension.as_ref().map(|it| it.floor_ms);
        self.adopt_clock(MeshTime::of(header), now);
        let scopes = stored
            .into_iter()
            .filter_map(|(Scope(scope), ms)| Some((scope, ms?)));
        self.adopt(0, scopes);
        self.adopt(floor.unwrap_or(header.forgotten_ms), []);
        self.unwritten = Some(BTreeMap::new());
    }

    /// Returns two times in milliseconds, on the shared clock that advances while any member runs:
    /// the current time, and the latest time up to which any queue or partition has forgotten its
    /// finished ids.
    pub(super) fn times(&self, now: Time) -> (u64, u64) {
        let (reading, at) = self.clock.unwrap_or((0, now));
        let clock = reading.saturating_add(millis(now.saturating_sub(at)));
        (clock, self.latest_ms)
    }

    pub(super) fn floor_ms(&self) -> u64 {
        self.floor_ms
    }

    pub(super) fn clock(&self, now: Time) -> MeshTime {
        let (ms, _) = self.times(now);
        MeshTime {
            ms,
            paused_ms: self.paused_ms,
        }
    }

    /// Advances this node's reading of the members' shared uptime clock to `other`, from a peer or
    /// the disk, if that is higher. The uptime without pauses also becomes the higher of the two.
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

    /// Merges what a peer or the disk says about the times up to which finished ids are forgotten.
    /// The later time wins. `floor_ms` applies to all queues and partitions. Each entry of `scopes`
    /// has the id of one queue or partition, and its time.
    pub(super) fn adopt(&mut self, floor_ms: u64, scopes: impl IntoIterator<Item = (u64, u64)>) {
        self.floor_ms = self.floor_ms.max(floor_ms);
        self.latest_ms = self.latest_ms.max(floor_ms);
        for (scope, ms) in scopes {
            self.advance(Scope(scope), ms, 0);
        }
    }

    /// Records that this node has forgotten finished ids of the queue or partition `scope`. The
    /// newest of them was finished `age` ago.
    pub(super) fn note_forgotten(&mut self, scope: Scope, age: Time, now: Time) {
        let finished_at = self.clock(now).ms.saturating_sub(millis(age));
        self.advance(scope, finished_at, self.version + 1);
    }

    fn advance(&mut self, scope: Scope, ms: u64, version: u64) {
        if ms <= self.of(scope) {
            return;
        }
        let own = self.scopes.entry(scope).or_default();
        own.ms = ms;
        own.version = own.version.max(version);
        self.latest_ms = self.latest_ms.max(ms);
        self.version = self.version.max(version);
        if let Some(unwritten) = &mut self.unwritten {
            unwritten.insert(scope, Some(ms));
        }
        if self.scopes.len() > MAX_SCOPES {
            self.raise_floor();
        }
    }

    /// Saves memory by dropping the quarter of `scopes` with the oldest times. Raises `floor_ms`,
    /// the time up to which all queues and partitions count as having forgotten their finished ids,
    /// to the latest dropped time.
    fn raise_floor(&mut self) {
        let mut times: Vec<_> = self.scopes.values().map(|it| it.ms).collect();
        let (_, &mut quartile, _) = times.select_nth_unstable(MAX_SCOPES / 4);
        self.floor_ms = self.floor_ms.max(quartile);
        if let Some(unwritten) = &mut self.unwritten {
            let replaced = self.scopes.iter().filter(|(_, it)| it.ms <= self.floor_ms);
            unwritten.extend(replaced.map(|(scope, _)| (*scope, None)));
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

    /// Whether it is time to tell the peers that this node has forgotten more ids of finished tasks
    /// or values. If so, the peers count as told.
    pub(super) fn take_announcement_due(&mut self, now: Time) -> bool {
        let is_due = self.version > self.announced && now >= self.announce_at;
        if is_due {
            self.announced = self.version;
            self.announce_at = now + DISK_NEWS_EVERY;
        }
        is_due
    }

    /// The peers that must be sent this node's reading of the shared uptime clock now:
    /// periodically, because readings drift apart, and after a pause, in which it can jump. A peer
    /// that restarts with an outdated reading could mistake the difference for its own downtime.
    pub(super) fn take_clock_due(&mut self, mesh: &Mesh, now: Time) -> BTreeSet<Instance> {
        let may_have_jumped = mesh
            .pause()
            .is_some_and(|it| it.resumed_at > self.clock_sent_at);
        if !may_have_jumped && now < self.clock_sent_at + DISK_NEWS_EVERY {
            return BTreeSet::new();
        }
        self.clock_sent_at = now;
        if may_have_jumped {
            mesh.live().iter().copied().collect()
        } else {
            mesh.clock_followers()
        }
    }

    /// Lists queues and partitions for a peer, each with the time up to which its finished ids are
    /// forgotten. `known` is the version of this list that the peer last got, and only this node's
    /// later changes are included. Sets `known` to the current version.
    pub(super) fn changes_since(&self, known: &mut Option<u64>) -> Vec<(u64, u64)> {
        let known = known.replace(self.version);
        self.scopes
            .iter()
            .filter(|(_, it)| known.is_none_or(|known| it.version > known))
            .map(|(scope, it)| (scope.0, it.ms))
            .collect()
    }

    /// Removes and returns the stored tasks and values that are too old to merge. A queue or
    /// partition is too old if the mesh has forgotten ids in it that were finished after the disk's
    /// last write. Merging it could bring back finished tasks or deleted values.
    pub(super) fn take_stale(&self, rows: &mut Rows, now: Time) -> Option<Rows> {
        let written_ms = rows.header.mesh_ms;
        let mut stale = Rows::default();
        if self.clock(now).ms.saturating_sub(written_ms) <= millis(NEVER_STALE_WITHIN) {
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
        (stale.partitions, rows.partitions) = partitions.partition(|(partition, stored)| {
            !stored.topics.is_empty() && self.of(Scope::of_partition(*partition)) > written_ms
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
