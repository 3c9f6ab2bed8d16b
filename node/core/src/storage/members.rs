//! The members that the disk remembers, so that the node can wait for them at its next start.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Instance, Mesh, Time, Topology};

/// How long a member is remembered after it was last alive, and how many are.
const MEMBER_TIME: Time = Time::from_secs(3600);
const MAX_MEMBERS: usize = 1024;

/// If this node stops sooner after another has left, the whole mesh may be stopping. The other may
/// then be the first to start again, and store data alone.
const RETIRED_AFTER: Time = Time::from_secs(10);

/// Other members, by name.
///
/// Invariant: no live member is missing, and none is added to [`MAX_MEMBERS`] remembered ones.
#[derive(Debug)]
pub(super) struct Members {
    /// Each with the running time at which it was last alive.
    remembered: BTreeMap<String, u64>,
    live: BTreeMap<String, Instance>,
    with_disks: BTreeSet<String>,
    /// Those that have just drained, each with the running time at which it counts as retired.
    left: BTreeMap<String, u64>,
    erasure: Erasure,
}

/// How far the removal of a forgotten member from the disk has come.
#[derive(Debug, PartialEq, Eq)]
enum Erasure {
    Due,
    InBatch,
    Synced,
}

impl Members {
    pub(super) fn new(stored: &Header, clocks: Clocks) -> Self {
        let mut remembered = stored.members.clone();
        if stored.clocks == Clocks::default() {
            // The members of a lost disk have no times.
            remembered.values_mut().for_each(|at| *at = clocks.running);
        }
        let disks = stored.extension.iter().flat_map(|it| &it.disks);
        Self {
            remembered,
            with_disks: disks.cloned().collect(),
            live: BTreeMap::new(),
            left: BTreeMap::new(),
            erasure: Erasure::Synced,
        }
    }

    pub(super) fn is_live(&self, name: &str) -> bool {
        self.live.contains_key(name)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.remembered.contains_key(name)
    }

    /// Forgets a member that has gone. Returns whether it was remembered.
    pub(super) fn forget(&mut self, name: &str) -> bool {
        let is_forgotten = !self.is_live(name) && self.remembered.remove(name).is_some();
        if is_forgotten {
            self.erasure = Erasure::Due;
        }
        is_forgotten
    }

    pub(super) fn is_forgetting(&self) -> bool {
        self.erasure != Erasure::Synced
    }

    pub(super) fn note_batch(&mut self) {
        if self.erasure == Erasure::Due {
            self.erasure = Erasure::InBatch;
        }
    }

    pub(super) fn handle_synced(&mut self) {
        if self.erasure == Erasure::InBatch {
            self.erasure = Erasure::Synced;
        }
    }

    /// Returns whether the live members have changed.
    pub(super) fn set_live(&mut self, topology: &Topology, clocks: Clocks) -> bool {
        let peers = topology.peers.iter();
        let names =
            peers.filter_map(|it| Some((Member::decode(&it.record).ok()?.name, it.instance)));
        let live = BTreeMap::from_iter(names);
        if live == self.live {
            return false;
        }
        self.remember(clocks);
        let retired_at = clocks.running.saturating_add(millis(RETIRED_AFTER));
        let before = std::mem::replace(&mut self.live, live).into_iter();
        let left = before.filter(|it| topology.left.contains(&it.1));
        self.left.extend(left.map(|it| (it.0, retired_at)));
        self.left.retain(|name, _| !self.live.contains_key(name));
        true
    }

    /// Forgets the members that have handed their data to other disks. Returns whether it has.
    pub(super) fn forget_retired(&mut self, mesh: &Mesh, is_leaving: bool, clocks: Clocks) -> bool {
        let count = self.remembered.len();
        self.left.retain(|name, at| {
            let may_retire = !is_leaving && mesh.live().iter().all(|it| mesh.has_disk(*it));
            if may_retire && clocks.running >= *at {
                self.remembered.remove(name);
            }
            clocks.running < *at
        });
        self.remembered.len() < count
    }

    /// Notes which live members have disks. Returns whether there is a new one.
    pub(super) fn note_disks(&mut self, mesh: &Mesh) -> bool {
        let mut has_new = false;
        for (name, node) in &self.live {
            if !mesh.has_disk(*node) {
                self.with_disks.remove(name);
            } else if !self.with_disks.contains(name) {
                has_new |= self.with_disks.insert(name.clone());
            }
        }
        has_new
    }

    /// See [`crate::disk::Extension::disks`].
    pub(super) fn disks(&self) -> BTreeSet<String> {
        self.with_disks.clone()
    }

    /// The members for a header with these clocks.
    pub(super) fn for_header(&mut self, clocks: Clocks) -> BTreeMap<String, u64> {
        self.remember(clocks);
        self.remembered.clone()
    }

    fn remember(&mut self, clocks: Clocks) {
        let members = &mut self.remembered;
        members.retain(|_, at| clocks.running < at.saturating_add(millis(MEMBER_TIME)));
        for name in self.live.keys() {
            if members.len() < MAX_MEMBERS || members.contains_key(name) {
                members.insert(name.clone(), clocks.running);
            }
        }
        self.with_disks
            .retain(|it| members.contains_key(it) || self.live.contains_key(it));
    }
}
