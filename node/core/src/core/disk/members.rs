//! The members that the disk remembers, so that the node can wait for them at its next start.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

use crate::disk::{Clocks, Header, millis};
use crate::mesh::{Time, Topology};

/// How long a member is remembered after it was last alive, and how many are.
const MEMBER_TIME: Time = Time::from_secs(3600);
const MAX_MEMBERS: usize = 1024;

/// Other members, by name.
///
/// Invariant: no live member is missing, and none is added to [`MAX_MEMBERS`] remembered ones.
#[derive(Debug)]
pub(super) struct Members {
    /// Each with the running time at which it was last alive.
    remembered: BTreeMap<String, u64>,
    live: BTreeSet<String>,
}

impl Members {
    pub(super) fn new(stored: &Header, clocks: Clocks) -> Self {
        let mut remembered = stored.members.clone();
        if stored.clocks == Clocks::default() {
            // The members of a lost disk have no times.
            remembered.values_mut().for_each(|at| *at = clocks.running);
        }
        Self {
            remembered,
            live: BTreeSet::new(),
        }
    }

    pub(super) fn is_live(&self, name: &str) -> bool {
        self.live.contains(name)
    }

    /// Returns whether the live members have changed.
    pub(super) fn set_live(&mut self, topology: &Topology, clocks: Clocks) -> bool {
        let peers = topology.peers.iter();
        let names = peers.filter_map(|it| Member::decode(&it.record).ok());
        let live: BTreeSet<String> = names.map(|it| it.name).collect();
        if live == self.live {
            return false;
        }
        self.remember(clocks);
        self.live = live;
        true
    }

    /// The members for a header with these clocks.
    pub(super) fn for_header(&mut self, clocks: Clocks) -> BTreeMap<String, u64> {
        self.remember(clocks);
        self.remembered.clone()
    }

    fn remember(&mut self, clocks: Clocks) {
        let members = &mut self.remembered;
        members.retain(|_, at| clocks.running < at.saturating_add(millis(MEMBER_TIME)));
        for name in &self.live {
            if members.len() < MAX_MEMBERS || members.contains_key(name) {
                members.insert(name.clone(), clocks.running);
            }
        }
    }
}
