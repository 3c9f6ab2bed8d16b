//! The members that the disk remembers, so that the node can wait for them at its next start.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

use super::timers::MEMBER_REMEMBERED_FOR;
use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Absences, Evidence, Instance, Mesh, Topology};

/// The maximum number of other nodes whose names a node stores on its disk, to wait for them at its
/// next start.
const MAX_MEMBERS: usize = 1024;

/// The other members that the disk remembers, by name, so that the next start can wait for them.
///
/// Invariant: each live member is remembered, unless it has drained or the list has reached
/// [`MAX_MEMBERS`].
#[derive(Debug)]
pub(super) struct Members {
    /// The name of each member stored on the disk, with the time when it was last seen alive. The
    /// time is in milliseconds of `Clocks::running`, which stops while this node is down.
    remembered: BTreeMap<String, u64>,
    live: BTreeMap<String, Instance>,
    with_disks: BTreeSet<String>,
    /// For each member's name, the latest instance that this node has seen alive since its own
    /// start.
    met: BTreeMap<String, Instance>,
    evidence: Evidence,
    /// The members whose acked data is all on other nodes' disks, too, according to the last batch
    /// for this node's disk.
    vouched: BTreeSet<String>,
}

impl Members {
    pub(super) fn new(stored: &Header, clocks: Clocks) -> Self {
        let mut remembered = stored.members.clone();
        if stored.clocks == Clocks::default() {
            // Treat all listed members as seen just now, so that they do not expire at once. A
            // header without clocks means that the database was lost, and only the members' names
            // have survived.
            for at in remembered.values_mut() {
                *at = clocks.running;
            }
        }

        let disks = stored.extension.iter().flat_map(|it| &it.disks);
        Self {
            remembered,
            with_disks: disks.cloned().collect(),
            live: BTreeMap::new(),
            met: BTreeMap::new(),
            evidence: Evidence::default(),
            vouched: BTreeSet::new(),
        }
    }

    pub(super) fn is_live(&self, name: &str) -> bool {
        self.live.contains_key(name)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.remembered.contains_key(name)
    }

    /// Removes a member from the list on the disk, so that the next start does not wait for it.
    /// Returns `false` and does nothing if the member is live or not listed.
    pub(super) fn forget(&mut self, name: &str) -> bool {
        !self.is_live(name) && self.remembered.remove(name).is_some()
    }

    /// Updates the set of live peers from `topology`. Returns whether it has changed.
    pub(super) fn set_live(&mut self, topology: &Topology, clocks: Clocks) -> bool {
        let names = topology
            .peers
            .iter()
            .filter_map(|it| Some((Member::decode(&it.record).ok()?.name, it.instance)));
        let live = BTreeMap::from_iter(names);
        if live == self.live {
            return false;
        }
        self.update_remembered(clocks);
        self.met.extend(live.clone());
        self.live = live;
        true
    }

    /// Copies from `absences` the facts to store on the disk, such as which members have drained,
    /// and whose acked data is also on other disks. Forgets the members that this node need not
    /// wait for at its next start. Returns whether the disk's header must be rewritten.
    pub(super) fn note_evidence(&mut self, absences: &mut Absences) -> bool {
        absences.retain_vouched(|it| self.contains(it) || self.is_live(it));
        let count = self.remembered.len();
        let is_new = self.evidence != *absences.evidence();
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

    /// Returns the facts about other members for the next batch's header, including the list of
    /// members whose acked data is all on other disks, too. That list may grow only if the batch
    /// has all unwritten changes (`is_whole`). Until then, this disk may lack the replicas of a
    /// newly listed member's data.
    pub(super) fn take_evidence(&mut self, is_whole: bool) -> Evidence {
        let mut evidence = self.evidence.clone();
        evidence
            .vouched
            .retain(|it| is_whole || self.vouched.contains(it));
        self.vouched.clone_from(&evidence.vouched);
        evidence
    }

    /// Records which live members have disks. Returns whether any of them was not known to have one
    /// before.
    pub(super) fn note_disks(&mut self, mesh: &Mesh) -> bool {
        let mut has_new = false;
        for (name, node) in &self.live {
            if !mesh.has_disk(*node) {
                self.with_disks.remove(name);
            } else if !self.with_disks.contains(name) {
                self.with_disks.insert(name.clone());
                has_new = true;
            }
        }
        has_new
    }

    /// The names of the other members that are known to have a disk, to store in this disk's
    /// header.
    pub(super) fn disks(&self) -> BTreeSet<String> {
        self.with_disks.clone()
    }

    /// Updates and returns the members to list in the disk's header, each with the time when it was
    /// last seen alive. This node waits for them at its next start.
    pub(super) fn for_header(&mut self, clocks: Clocks) -> BTreeMap<String, u64> {
        self.update_remembered(clocks);
        self.remembered.clone()
    }

    fn update_remembered(&mut self, clocks: Clocks) {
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
