//! What changes when a mesh has many members.

use std::collections::BTreeSet;

use super::{Instance, Mesh};

/// A mesh with more members than this is *large*. Its idle links rest, its attempts to connect are
/// limited, and its nodes repeat their clock readings only to a few peers.
pub(crate) const SMALL_MESH: usize = 20;

impl Mesh {
    /// The live peers that get this node's periodic clock readings. In a large mesh, these are
    /// 1, 2, 4 and so on places ahead in the order of instances. Each node adopts the highest
    /// reading, so it reaches all of 250 members within seven steps, and the other links can rest.
    pub(crate) fn clock_followers(&self) -> BTreeSet<Instance> {
        let live: BTreeSet<_> = self.live.iter().copied().collect();
        if live.len() < SMALL_MESH {
            return live;
        }
        let chosen = live
            .range(self.me..)
            .chain(live.range(..self.me))
            .zip(1usize..)
            .filter(|(_, place)| place.is_power_of_two());
        chosen.map(|(peer, _)| *peer).collect()
    }
}
