//! Chooses the few links of a large mesh that never rest. They tell this node as quickly as in a
//! small mesh when it is cut off.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The peers that have answered during the alarm. Their links stay awake, too. Otherwise, this
    /// node would count as cut off although only the watched hosts have failed.
    substitutes: Vec<Instance>,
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
            let alive = dials
                .range(me..)
                .chain(dials.range(..me))
                .filter(|(_, dial)| dial.is_alive());
            self.peers
                .extend(alive.take(WATCHED).map(|(peer, _)| *peer));
        }

        let failing = self.peers.iter().filter(|it| !dials[*it].works(now));
        let was_alarmed = self.is_alarmed;
        self.is_alarmed = failing.count() > WATCHED / 2;
        self.is_alarmed && !was_alarmed
    }

    /// Chooses substitutes while the alarm lasts. The links to the peers in `ping_due` have not
    /// been pinged since the alarm began.
    pub(super) fn substitute(
        &mut self,
        me: Instance,
        dials: &BTreeMap<Instance, Dial>,
        ping_due: &BTreeSet<Instance>,
        now: Time,
    ) {
        if !self.is_alarmed {
            return self.substitutes.clear();
        }
        let works = |peer: &Instance| dials.get(peer).is_some_and(|it| it.works(now));
        self.substitutes.retain(works);
        for (peer, dial) in dials.range(me..).chain(dials.range(..me)) {
            let is_needed = self.substitutes.len() < WATCHED && self.may_rest(*peer);
            if is_needed && dial.is_resting() && !ping_due.contains(peer) {
                self.substitutes.push(*peer);
            }
        }
    }

    pub(super) fn may_rest(&self, peer: Instance) -> bool {
        !self.peers.is_empty() && !self.peers.contains(&peer) && !self.substitutes.contains(&peer)
    }
}
