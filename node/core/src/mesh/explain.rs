//! Names nodes and describes their state for the debug log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_gossip::Standby;

use super::{Instance, Mesh, Ring, Standing, Topology, name_in};
use crate::decisions::Wait;
use crate::text;

impl Mesh {
    /// Stores the records from which the peers' names are read. A peer that has gone keeps its
    /// name, because the core then decides the most about it.
    pub(super) fn note_records(&mut self, topology: &Topology) {
        let is_known = |peer: &Instance| {
            self.live.contains(peer) || topology.dead.contains(peer) || topology.left.contains(peer)
        };
        let mut records: BTreeMap<_, _> = self
            .records
            .iter()
            .filter(|(peer, _)| is_known(peer))
            .map(|(peer, it)| (*peer, it.clone()))
            .collect();
        for peer in &topology.peers {
            records.insert(peer.instance, peer.record.clone());
        }
        self.records = Arc::new(records);
    }

    /// The name of a node in the debug log.
    pub(crate) fn name_of(&self, node: Instance) -> String {
        if node == self.me {
            return "this node".into();
        }
        let record = self.records.get(&node).map_or(&[][..], |it| it);
        text::of(name_in(record, node).as_bytes())
    }

    /// The name of a node, followed by all that is known to be wrong with it.
    pub(crate) fn describe(&self, node: Instance) -> String {
        let name = self.name_of(node);
        let faults = self.faults_of(node);
        if faults.is_empty() {
            name
        } else {
            format!("{name} ({})", faults.join(", "))
        }
    }

    /// Short phrases for what is known to be wrong with a peer. Empty for this node itself.
    fn faults_of(&self, node: Instance) -> Vec<&'static str> {
        if node == self.me {
            return Vec::new();
        }
        let state = self.state_of(node);
        match state.standing() {
            Standing::Alive => {}
            Standing::Unknown => return vec!["not a member"],
            Standing::Unreachable => return vec!["nobody can link to it"],
            Standing::Dead => return vec!["reported dead"],
            Standing::Left => return vec!["has left"],
        }

        let standby = self.sites.standby(node);
        let has_failing_disk = standby == Some(Standby::DiskFailing);
        let all = [
            (!state.is_up(), "the link to it is down"),
            (!state.is_accepted(), "its link to this node is down"),
            (state.is_lost(), "silent"),
            (self.is_restoring(node), "loading its disk"),
            (self.is_disk_short(node), "its disk is nearly full"),
            (has_failing_disk, "its disk fails"),
            (standby == Some(Standby::Flapping), "flapping"),
            (self.is_peer_draining(node), "handing off its data"),
        ];
        all.into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, fault)| fault)
            .collect()
    }

    /// Says which nodes have entered and left the ring since the `former` one.
    pub(crate) fn describe_ring_change(&self, former: &Ring) -> String {
        let old = BTreeSet::from_iter(former.members());
        let new = BTreeSet::from_iter(self.ring.members());
        let mut parts = vec![format!("ring: its size is now {}", new.len())];
        for node in new.difference(&old) {
            parts.push(format!("{} enters", self.name_of(*node)));
        }
        for node in old.difference(&new) {
            parts.push(format!("{} is out", self.describe(*node)));
        }
        parts.join("; ")
    }

    /// Adds a wait for each live peer that has not agreed to this node's barrier.
    pub(crate) fn list_waits(&self, waits: &mut Vec<Wait>) {
        for (peer, contact) in &self.contacts {
            if contact.barrier.is_agreed() || !self.live.contains(peer) {
                continue;
            }
            let name = self.describe(*peer);
            waits.push(Wait::new(if contact.barrier.is_due() {
                format!("barrier: waits for room on the link to {name}")
            } else {
                format!("barrier: waits for {name} to agree")
            }));
        }
    }

    /// Why this node sends a barrier to `peer`.
    pub(crate) fn barrier_reason(&self, peer: Instance) -> &'static str {
        self.gap_of(peer)
            .map_or("both must confirm the ring", |gap| gap.describe())
    }
}
