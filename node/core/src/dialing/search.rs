//! The search for a relay: which members are asked, and when.

use zmesh_gossip::State;

use super::timers::{FIRST_RELAY_PAUSE, MAX_RELAY_PAUSE};
use crate::mesh::{Instance, Time};

/// How many members a round asks. The fastest becomes the relay.
const ROUND: usize = 3;

/// How many rounds of relays are tried for a peer that is reported dead. More are not needed: if
/// the report is wrong, the peer refutes it through any member that could be its relay.
const ROUNDS_IF_DEAD: u32 = 2;

/// The members that could relay a link.
#[derive(Clone, Copy)]
pub(super) struct Relays<'a> {
    /// Lists the members to which this node has a working direct link.
    pub(super) usable: &'a dyn Fn() -> Vec<Instance>,
    /// A relay that has worked before, and is therefore asked in every round.
    pub(super) proven: Option<Instance>,
    /// Where to begin in the list, so that different pairs use different relays.
    pub(super) offset: usize,
}

/// The rounds in which members are asked to relay a link.
///
/// Invariant: the members are asked in turn, so a relay is found even if only one member reaches
/// the peer.
#[derive(Debug)]
pub(super) struct Search {
    next_at: Time,
    pause: Time,
    rounds: u32,
    asked: usize,
}

impl Search {
    pub(super) fn new(now: Time) -> Self {
        Self {
            next_at: now + FIRST_RELAY_PAUSE,
            pause: FIRST_RELAY_PAUSE,
            rounds: 0,
            asked: 0,
        }
    }

    pub(super) fn has_asked(&self) -> bool {
        self.rounds > 0
    }

    pub(super) fn has_asked_all(&self, usable: &[Instance]) -> bool {
        self.asked >= usable.len()
    }

    /// Restarts the count of rounds, because the link has ended and earlier answers are outdated.
    /// The next round continues with the next members.
    pub(super) fn renew(&mut self, now: Time) {
        self.rounds = 0;
        self.hurry(now);
    }

    pub(super) fn end_head_start(&mut self, now: Time) {
        if !self.has_asked() {
            self.next_at = now;
        }
    }

    /// Brings the next round forward, because a relay may get through now.
    pub(super) fn hurry(&mut self, now: Time) {
        (self.next_at, self.pause) = (self.next_at.min(now + FIRST_RELAY_PAUSE), FIRST_RELAY_PAUSE);
    }

    pub(super) fn deadline(&self, peer: State) -> Time {
        match peer {
            State::Dead | State::Left if self.rounds >= ROUNDS_IF_DEAD => Time::MAX,
            _ => self.next_at,
        }
    }

    /// The members to ask now.
    pub(super) fn take_round(
        &mut self,
        peer: State,
        relays: Relays<'_>,
        now: Time,
    ) -> Vec<Instance> {
        if now < self.deadline(peer) {
            return Vec::new();
        }
        let usable = (relays.usable)();
        // Ask more members in each round, until all were asked. If gossip does not suspect the
        // peer, some member must reach it.
        let size = match peer == State::Alive && self.asked < usable.len() {
            true => ROUND.max(self.asked),
            false => ROUND,
        };
        let size = size.min(usable.len());
        let first = relays.offset + self.asked;
        let turns = (first..first + size).map(|it| usable[it % usable.len()]);
        (self.asked, self.rounds) = (self.asked + size, self.rounds.saturating_add(1));
        (self.next_at, self.pause) = (now + self.pause, MAX_RELAY_PAUSE.min(2 * self.pause));
        let proven = relays.proven.filter(|it| usable.contains(it));
        proven.into_iter().chain(turns).collect()
    }
}
