//! When a peer last sent something, and whether its process has ended.

use super::{PeerState, Standing};
use crate::mesh::{Instance, Time, Topology};
use crate::pubsub::named::RECHECK_AFTER;

impl PeerState {
    /// This node did not run for this long, as a stopped process or a suspended machine. This time
    /// does not count as silence of the peer.
    pub(crate) fn excuse(&mut self, late: Time, now: Time) {
        for since in [
            &mut self.progress_at,
            &mut self.received_at,
            &mut self.taken_at,
        ] {
            *since = (*since + late).min(now);
        }
    }

    /// It has sent something. Returns whether it was silent before.
    pub(crate) fn note_received(&mut self, now: Time) -> bool {
        let is_back = now.saturating_sub(self.received_at) >= RECHECK_AFTER;
        if is_back {
            self.returned_at = now;
        }
        self.received_at = now;
        is_back
    }

    /// Whether its process has probably ended: there is no session, or no link and its address
    /// refuses connections.
    pub(crate) fn has_gone(&self) -> bool {
        self.ended || self.refused && !self.up && !self.accepted
    }

    /// Whether its process has ended. A reported death may be wrong, so it only counts if the
    /// process's address refuses connections.
    pub(crate) fn is_gone(&self) -> bool {
        match self.standing {
            Standing::Alive => false,
            Standing::Dead | Standing::Unknown(_) => self.refused,
            Standing::Gone => true,
        }
    }
}

impl Topology {
    /// The standing of a process. `before` is its previous one.
    pub(crate) fn standing_of(&self, instance: Instance, before: Standing, now: Time) -> Standing {
        if self.peers.iter().any(|peer| peer.instance == instance) {
            Standing::Alive
        } else if self.dead.contains(&instance) {
            Standing::Dead
        } else if self.left.contains(&instance) {
            Standing::Gone
        } else {
            match before {
                // Another process has replaced it. When two meshes meet, this may be an older one
                // for a moment.
                Standing::Alive | Standing::Dead => Standing::Unknown(now),
                other => other,
            }
        }
    }
}
