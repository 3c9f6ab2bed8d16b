//! Chooses the few links of a large mesh that never rest. They tell this node as quickly as in a
//! small mesh when it is cut off.

use std::collections::BTreeMap;

use super::dial::Dial;
use crate::mesh::{Instance, SMALL_MESH, Time};

/// How many dialed links stay awake. As many peers watch this node in turn, so a failure of some
/// hosts hardly ever silences all of them.
const WATCHED: usize = 5;

/// The peers whose links stay awake.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// Empty in a small mesh, where no link rests.
    peers: Vec<Instance>,
    /// Whether most of their links have failed at the last review.
    is_alarmed: bool,
}

impl Watch {
    /// Chooses the live members that follow `me` in the order of instances. Returns `true` if most
    /// of their links have just begun to fail, so that the resting links may be broken, too.
    pub(super) fn review(
        &mut self,
        me: Instance,
        dials: &BTreeMap<Instance, Dial>,
        now: Time,
    ) -> bool {
        self.peers.clear();
        if dials.values().filter(|it| it.is_alive()).count() >= SMALL_MESH {
            let ring = dials.range(me..).chain(dials.range(..me));
            let alive = ring.filter(|(_, dial)| dial.is_alive());
            self.peers.extend(alive.take(WATCHED).map(|it| *it.0));
        }

        let failing = self.peers.iter().filter(|it| !dials[*it].works(now));
        let was_alarmed = self.is_alarmed;
        self.is_alarmed = failing.count() > WATCHED / 2;
        self.is_alarmed && !was_alarmed
    }

    pub(super) fn may_rest(&self, peer: Instance) -> bool {
        !self.peers.is_empty() && !self.peers.contains(&peer)
    }
}
