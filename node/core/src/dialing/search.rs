//! The search for a relay to a peer: through which members this node tries to connect, and when.

use zmesh_gossip::State;

use super::timers::{FIRST_RELAY_PAUSE, MAX_RELAY_PAUSE};
use crate::mesh::{Instance, Time};

/// How many members are tried at once in a round of the search for a relay. The first one to reach
/// the peer becomes the relay.
const ROUND: usize = 3;

/// Later rounds grow to this size. So one search leaves slots for the others.
const LARGEST_ROUND: usize = 24;

/// How many rounds the search for a relay has if gossip reports the peer as dead. More are not
/// needed: if any member could reach the peer, the peer would refute its death through that member,
/// and the search would resume.
const ROUNDS_IF_DEAD: u32 = 2;

/// The members that could relay a link.
#[derive(Clone, Copy)]
pub(super) struct Relays<'a> {
    /// Lists the members to which this node has a working direct link.
    pub(super) usable: &'a dyn Fn() -> Vec<Instance>,
    /// A member that has relayed a link before, and is therefore tried in every round of the search
    /// for a relay.
    pub(super) proven: Option<Instance>,
    /// The index in the list of usable members at which the search for a relay begins. It differs
    /// between pairs of nodes, so that they do not all use the same relay.
    pub(super) offset: usize,
}

/// The search for a member that can relay the link to one peer. It tries a few members in each
/// round.
///
/// Invariant: the rounds rotate through all members, so a relay is found even if only one member
/// reaches the peer.
#[derive(Debug)]
pub(super) struct Search {
    next_at: Time,
    pause: Time,
    rounds: u32,
    asked: usize,
    /// The proven relay that this search has last tried.
    proven: Option<Instance>,
}

impl Search {
    pub(super) fn new(now: Time) -> Self {
        Self {
            next_at: now + FIRST_RELAY_PAUSE,
            pause: FIRST_RELAY_PAUSE,
            rounds: 0,
            asked: 0,
            proven: None,
        }
    }

    pub(super) fn has_asked(&self) -> bool {
        self.rounds > 0
    }

    pub(super) fn has_asked_all(&self, usable: &[Instance]) -> bool {
        self.asked >= usable.len()
    }

    /// Restarts the count of this relay search's rounds, because the link to the peer has just
    /// ended, so earlier results are outdated. The rotation through the members continues where it
    /// was.
    pub(super) fn renew(&mut self, now: Time) {
        self.rounds = 0;
        self.hurry(now);
    }

    pub(super) fn end_head_start(&mut self, now: Time) {
        if !self.has_asked() {
            self.next_at = now;
        }
    }

    /// Shortens the wait for the next round of this relay search. Call it when a change suggests
    /// that a relay may reach the peer now.
    pub(super) fn hurry(&mut self, now: Time) {
        self.next_at = self.next_at.min(now + FIRST_RELAY_PAUSE);
        self.pause = FIRST_RELAY_PAUSE;
    }

    /// Delays a round that is due, because earlier attempts have not begun yet. Returns only a
    /// relay that has proven itself since the last round, which may spare those attempts.
    pub(super) fn postpone(&mut self, peer: State, relays: Relays<'_>, now: Time) -> Vec<Instance> {
        if now < self.deadline(peer) {
            return Vec::new();
        }
        self.next_at = now + FIRST_RELAY_PAUSE;
        let is_new = self.proven != relays.proven;
        self.proven = relays.proven;

        if let Some(relay) = relays.proven
            && is_new
            && self.has_asked()
            && (relays.usable)().contains(&relay)
        {
            vec![relay]
        } else {
            Vec::new()
        }
    }

    pub(super) fn deadline(&self, peer: State) -> Time {
        match peer {
            State::Dead | State::Left if self.rounds >= ROUNDS_IF_DEAD => Time::MAX,
            _ => self.next_at,
        }
    }

    /// Returns the members to try as relays now, and schedules the next round. Empty if no round is
    /// due.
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
        // While gossip considers the peer alive, try ever more relays per round, until all members
        // were tried. Some member must be able to reach a peer that is alive.
        let size = if peer == State::Alive && self.asked < usable.len() {
            self.asked.clamp(ROUND, LARGEST_ROUND)
        } else {
            ROUND
        };
        let size = size.min(usable.len());
        let first = relays.offset + self.asked;
        let turns = (first..first + size).map(|it| usable[it % usable.len()]);
        self.asked += size;
        self.rounds = self.rounds.saturating_add(1);
        self.next_at = now + self.pause;
        self.pause = MAX_RELAY_PAUSE.min(2 * self.pause);
        self.proven = relays.proven;
        let proven = relays.proven.filter(|it| usable.contains(it));
        proven.into_iter().chain(turns).collect()
    }
}
