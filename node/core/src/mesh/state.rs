//! The state of one peer, from which all answers about it derive.

use std::collections::BTreeMap;

use zmesh_gossip::Standby;

use super::placement::Sites;
use super::{Instance, LinkEvent, Topology};

/// What gossip reports about a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Nothing: gossip has yet to learn of it, or another process has replaced it.
    #[default]
    Unknown,
    Alive,
    /// It runs, and has announced that nobody can link to it.
    Unreachable,
    /// It does not answer. The report may be wrong.
    Dead,
    Left,
}

impl Standing {
    /// The standing of each process in a view.
    pub(super) fn of_all(topology: &Topology, sites: &Sites) -> BTreeMap<Instance, Self> {
        let mut all = BTreeMap::from_iter(topology.left.iter().map(|it| (*it, Self::Left)));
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

    /// Whether it is the current process of a node that has not left.
    pub(crate) fn is_current(self) -> bool {
        !matches!(self, Self::Unknown | Self::Left)
    }
}

/// What has arrived from a peer on either link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Hearing {
    #[default]
    Never,
    Recent,
    Silent,
}

/// What follows from the timers of a peer's links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Health {
    pub(super) hearing: Hearing,
    /// The link that this node dials has been down for long.
    pub(super) is_unlinked: bool,
    /// Either link has been down for even longer, or both have been silent.
    pub(super) is_broken: bool,
}

/// One peer: what gossip reports, which links are up, and how well they work.
///
/// Invariant: only the [`Mesh`](super::Mesh) changes it, so all patterns get the same answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerState {
    standing: Standing,
    is_up: bool,
    is_accepted: bool,
    /// Its address has refused a connection since a link last came up.
    is_refused: bool,
    /// Its last standing, if gossip has known it and has since replaced it by another process.
    replaced: Option<Standing>,
    health: Health,
}

impl PeerState {
    pub(super) fn with_standing(self, standing: Standing) -> Self {
        Self { standing, ..self }
    }

    /// The same, for a peer that was in the `former` state. The mesh forgets a replaced process,
    /// but its session may last.
    pub(crate) fn after(self, former: Self) -> Self {
        let last = former
            .standing
            .is_current()
            .then_some(former.standing)
            .or(former.replaced);
        Self {
            replaced: last.filter(|_| self.standing == Standing::Unknown),
            ..self
        }
    }

    pub(crate) fn is_replaced(self) -> bool {
        self.replaced.is_some()
    }

    pub(super) fn set_health(&mut self, health: Health) {
        self.health = health;
    }

    pub(super) fn handle(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Up => (self.is_up, self.is_refused) = (true, false),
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

    /// Whether its address refuses connections, without a sign that it runs all the same.
    pub(crate) fn is_closed(self) -> bool {
        self.is_refused && self.standing != Standing::Unreachable
    }

    /// Whether operations wait for it. All other peers count as dead.
    pub(crate) fn is_awaited(self) -> bool {
        let standing = self.replaced.unwrap_or(self.standing);
        !matches!(standing, Standing::Dead | Standing::Unreachable)
    }

    /// Whether it counts as dead, and its links do not disprove that.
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

    /// Whether it is silent, or counts as dead.
    pub(super) fn is_lost(self) -> bool {
        self.health.hearing == Hearing::Silent || !self.is_awaited()
    }

    pub(super) fn is_cut_off(self) -> bool {
        self.standing.is_current() && !self.is_closed() && self.is_lost()
    }

    /// The answers that patterns react to. A link that is replaced at once changes few of them.
    pub(super) fn answers(self) -> [bool; 6] {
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
