//! The members that the disk remembers, so that the node can wait for them at its next start.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

use super::timers::MEMBER_REMEMBERED_FOR;
use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Absences, Evidence, Instance, Mesh, Topology};

/// The maximum number of members that a disk remembers.
const MAX_MEMBERS: usize = 1024;

/// The other members that the disk remembers, by name, so that the next start can wait for them.
///
/// Invariant: each live member is remembered, unless it has drained or the list has reached
/// [`MAX_MEMBERS`].
#[derive(Debug)]
pub(super) struct Members {
    /// The name of each member, with the running time at which it was last alive.
    remembered: BTreeMap<String, u64>,
    live: BTreeMap<String, Instance>,
    with_disks: BTreeSet<String>,
    /// The last process of each remembered member that this process has seen alive.
    met: BTreeMap<String, Instance>,
    evidence: Evidence,
    /// The members of which the last batch has stated that other disks have all their acked data.
    vouched: BTreeSet<String>,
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
            // After the loss of a disk, only the members' names are known, so they count as just
            // seen.
            remembered.values_mut().for_each(|at| *at = clocks.running);
        }
        let disks = stored.extension.iter().flat_map(|it| &it.disks);
        Self {
            remembered,
            with_disks: disks.cloned().collect(),
            live: BTreeMap::new(),
            met: BTreeMap::new(),
            evidence: Evidence::default(),
            vouched: BTreeSet::new(),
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
        self.met.extend(live.clone());
        self.live = live;
        true
    }

    /// Takes over what `absences` knows about the members' data, and forgets the members that the
    /// next start need not wait for. Returns whether the disk's header must be rewritten.
    pub(super) fn note_evidence(&mut self, absences: &mut Absences) -> bool {
        absences.retain_vouched(|it| self.contains(it) || self.is_live(it));
        let (count, is_new) = (self.remembered.len(), self.evidence != *absences.evidence());
        if is_new {
            self.evidence = absences.evidence().clone();
        }
        if absences.is_superseded() {
            self.remembered.retain(|it, _| self.met.contains_key(it));
        }
        self.forget_retired();
        is_new || self.remembered.len() < count
    }

    fn forget_retired(&mut self) {
        for (name, process) in &self.evidence.retired {
            if self.met.get(name) == Some(&Instance(*process)) {
                self.remembered.remove(name);
            }
        }
    }

    /// The facts about the members' data to store in a batch. A further member is stated to have
    /// all its acked data on other disks only if the batch has all pending changes (`is_whole`).
    /// Until then, this disk may lack that member's replicas.
    pub(super) fn take_evidence(&mut self, is_whole: bool) -> Evidence {
        let mut evidence = self.evidence.clone();
        evidence
            .vouched
            .retain(|it| is_whole || self.vouched.contains(it));
        self.vouched.clone_from(&evidence.vouched);
        evidence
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

    /// The remembered members that have disks.
    pub(super) fn disks(&self) -> BTreeSet<String> {
        self.with_disks.clone()
    }

    /// The remembered members for the disk's header, each with the time when it was last alive.
    pub(super) fn for_header(&mut self, clocks: Clocks) -> BTreeMap<String, u64> {
        self.remember(clocks);
        self.remembered.clone()
    }

    fn remember(&mut self, clocks: Clocks) {
        let members = &mut self.remembered;
        members.retain(|_, at| clocks.running < at.saturating_add(millis(MEMBER_REMEMBERED_FOR)));
        for name in self.live.keys() {
            if members.len() < MAX_MEMBERS || members.contains_key(name) {
                members.insert(name.clone(), clocks.running);
            }
        }
        self.forget_retired();
        let is_known = |it: &String| self.remembered.contains_key(it) || self.live.contains_key(it);
        self.with_disks.retain(is_known);
        self.met.retain(|it, _| is_known(it));
    }
}
