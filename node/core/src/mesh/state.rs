//! The state of one peer: whether it is alive, linked, silent or cut off.

use std::collections::BTreeMap;

use zmesh_gossip::Standby;

use super::placement::Sites;
use super::{Instance, LinkEvent, Topology};

/// What gossip reports about a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Gossip has yet to learn of the process, or a newer process of its node has replaced it.
    #[default]
    Unknown,
    Alive,
    /// The process runs, and has announced that nobody can link to it.
    Unreachable,
    /// The process does not answer gossip's probes. It may still be running, but be cut off or
    /// paused.
    Dead,
    Left,
}

impl Standing {
    /// What gossip reports about each other process in `topology`: alive, unreachable, dead or
    /// left.
    pub(super) fn of_all(topology: &Topology, sites: &Sites) -> BTreeMap<Instance, Self> {
        let mut all: BTreeMap<_, _> = topology.left.iter().map(|it| (*it, Self::Left)).collect();
        all.extend(topology.dead.iter().map(|it| (*it, Self::Dead)));
        for peer in &topology.peers {
            let standing = match sites.standby(peer.instance) {
                Some(Standby::Unreachable) => Self::Unreachable,
                _ => Self::Alive,
            };
            all.insert(peer.instance, standing);
        }
        all
    }

    /// Whether gossip lists the process as its node's latest, and the process has not left the
    /// mesh. This includes a process that is reported dead.
    pub(crate) fn is_current(self) -> bool {
        !matches!(self, Self::Unknown | Self::Left)
    }
}

/// Whether bytes have lately arrived from a peer, on either link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Hearing {
    #[default]
    Never,
    Recent,
    Silent,
}

/// Whether the links to a peer have been silent or down for too long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Health {
    pub(super) hearing: Hearing,
    /// The link that this node dials has been down for `PEER_UNLINKED_AFTER`.
    pub(super) is_unlinked: bool,
    /// Either link has been down for `PEER_UNREACHABLE_AFTER`, or both have been silent that long.
    pub(super) is_broken: bool,
}

/// One peer: what gossip reports, which links are up, and how well they work.
///
/// Invariant: only the [`Mesh`](super::Mesh) changes this state, so all patterns see a peer alike.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerState {
    standing: Standing,
    is_up: bool,
    is_accepted: bool,
    /// The peer's address has refused a connection since a link last came up.
    is_refused: bool,
    /// Set if the peer's node has restarted, so that gossip no longer lists this process. It holds
    /// what gossip last reported about this process.
    replaced: Option<Standing>,
    health: Health,
}

impl PeerState {
    pub(super) fn with_standing(self, standing: Standing) -> Self {
        Self { standing, ..self }
    }

    /// Compares this state with the peer's `former` state. If gossip has stopped listing the peer,
    /// a restart has replaced its process. The result then keeps gossip's last report, which the
    /// session to that process still needs.
    pub(crate) fn after(self, former: Self) -> Self {
        let replaced = if self.standing != Standing::Unknown {
            None
        } else if former.standing.is_current() {
            Some(former.standing)
        } else {
            former.replaced
        };
        Self { replaced, ..self }
    }

    pub(crate) fn is_replaced(self) -> bool {
        self.replaced.is_some()
    }

    pub(super) fn set_health(&mut self, health: Health) {
        self.health = health;
    }

    /// Updates which of the two links are up, and whether the peer refuses connections.
    pub(super) fn handle(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Up => {
                self.is_up = true;
                self.is_refused = false;
            }
            LinkEvent::Down => self.is_up = false,
            LinkEvent::Refused => self.is_refused = true,
            LinkEvent::Accepted => {
                self.is_refused &= self.is_accepted;
                self.is_accepted = true;
            }
            LinkEvent::Closed => self.is_accepted = false,
            LinkEvent::Heard | LinkEvent::Received => {}
        }
    }

    pub(crate) fn standing(self) -> Standing {
        self.standing
    }

    /// Whether the link that this node dials is up.
    pub(crate) fn is_up(self) -> bool {
        self.is_up
    }

    /// Whether the link that the peer dials is up.
    pub(crate) fn is_accepted(self) -> bool {
        self.is_accepted
    }

    pub(crate) fn is_any_up(self) -> bool {
        self.is_up || self.is_accepted
    }

    /// Whether the peer's address refuses connections, and nothing shows that the peer still runs.
    pub(crate) fn is_closed(self) -> bool {
        self.is_refused && self.standing != Standing::Unreachable
    }

    /// Whether this node should still wait for the peer's acks and answers. It should not if the
    /// peer is reported dead, or has announced that nobody can link to it.
    pub(crate) fn is_awaited(self) -> bool {
        let standing = self.replaced.unwrap_or(self.standing);
        !matches!(standing, Standing::Dead | Standing::Unreachable)
    }

    /// Whether gossip reports the peer as dead or unreachable, and the links to it do not work
    /// either.
    pub(crate) fn is_absent(self) -> bool {
        let works = self.is_up && self.is_answering();
        !self.is_awaited() && !works
    }

    pub(super) fn is_reachable(self) -> bool {
        self.standing == Standing::Alive && !self.health.is_broken
    }

    pub(crate) fn is_linked(self) -> bool {
        let is_there = self.standing.is_current() || self.is_any_up();
        is_there && self.is_awaited() && !self.health.is_unlinked
    }

    pub(crate) fn is_answering(self) -> bool {
        self.is_accepted && self.health.hearing == Hearing::Recent
    }

    /// Whether the peer is silent, or counts as dead.
    pub(super) fn is_lost(self) -> bool {
        self.health.hearing == Hearing::Silent || !self.is_awaited()
    }

    pub(super) fn is_cut_off(self) -> bool {
        self.standing.is_current() && !self.is_closed() && self.is_lost()
    }

    /// The properties of this peer that the patterns depend on. The patterns are notified when one
    /// of them changes. They omit the raw state of the links, so a quick reconnect changes few.
    pub(super) fn visible_state(self) -> [bool; 6] {
        [
            self.is_awaited(),
            self.is_lost(),
            self.is_cut_off(),
            self.is_answering(),
            self.health.is_unlinked,
            self.health.is_broken,
        ]
    }
}
