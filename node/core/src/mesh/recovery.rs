//! Derives from the barriers to all peers whether this node has caught up with its mesh.

use std::collections::BTreeSet;

use super::barrier::Gap;
use super::contact::Contact;
use super::timers::{AGREEMENT_TIMEOUT, DATA_LOST_AFTER};
use super::{Awake, Coverage, Instance, Mesh, Ring, Standing, Time};

/// How far this node has caught up with its peers after a pause or a cut.
///
/// Invariant: `Mesh::review` recomputes all fields whenever the state of a peer changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Recovery {
    away: Option<Away>,
    /// Gossip reports some peers as alive, but the links to all of them are silent.
    is_isolated: bool,
    /// This node is or just was cut off from all live peers: each peer is silent, or has not yet
    /// answered the barrier that follows a cut or a pause.
    was_isolated: bool,
    awaits_agreement: bool,
    /// This node is catching up only because peers suspected it of being dead, not after a pause or
    /// a cut. All peers have answered its barrier and agreed, except peers that are flapping.
    awaits_only_flapping: bool,
    /// Some member is cut off from this node, or its messages may be old. The flag stays set until
    /// all live peers have answered this node's barriers and agreed.
    is_apart: bool,
    /// When `is_apart` last changed.
    changed_at: Time,
    /// How many members are cut off from this node, or have yet to answer its barrier after a
    /// stalled link, a cut or a pause.
    gaps: usize,
    /// When the number of members that are cut off from this node, or whose messages may be old,
    /// last rose.
    widened_at: Time,
}

/// Why this node must catch up with all its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AwayCause {
    Pause,
    /// Peers have suspected this node of being dead.
    Suspicion,
}

/// This node's wait to catch up after it was paused, suspected of being dead, or cut off. Other
/// nodes may have taken over its partitions meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Away {
    /// When this node stops waiting for its peers to answer its barriers and agree.
    until: Awake,
    is_pause: bool,
    /// Peers suspected this node of being dead, but it was neither paused nor cut off from all of
    /// them.
    is_only_suspicion: bool,
}

impl Mesh {
    /// Whether the messages that now arrive from `node` may have been delayed by a stalled link, a
    /// pause or a cut. That ends when `node` answers this node's barrier.
    pub fn is_old(&self, node: Instance) -> bool {
        self.gap_of(node).is_some()
    }

    pub(super) fn gap_of(&self, node: Instance) -> Option<Gap> {
        self.contacts.get(&node)?.barrier.gap()
    }

    pub(super) fn has_agreed(&self, node: Instance) -> bool {
        self.contacts
            .get(&node)
            .is_none_or(|it| it.barrier.is_agreed())
    }

    /// Whether the peer `node` is silent, counts as dead, or sends messages that may be old. Other
    /// nodes may then have taken over the partitions of that peer, or those of this node.
    pub fn is_apart_from(&self, node: Instance) -> bool {
        self.contacts.get(&node).is_some_and(Contact::is_apart)
    }

    /// Whether all live peers have confirmed that they have the same ring as this node, and have
    /// sent it the copies that it should store.
    pub fn is_agreed(&self) -> bool {
        !self.recovery.awaits_agreement
    }

    /// Whether this node has yet to catch up with its peers after it was paused, suspected of being
    /// dead, or cut off from all of them.
    pub fn was_away(&self) -> bool {
        self.recovery.away.is_some()
    }

    /// Whether this node was paused, suspected of being dead or cut off, and now waits for the
    /// barrier answer of a peer that may have taken over its queues. The wait ends within
    /// [`AGREEMENT_TIMEOUT`].
    pub(crate) fn is_catching_up(&self) -> bool {
        self.was_away() && !self.recovery.is_isolated && !self.recovery.awaits_only_flapping
    }

    /// Whether this node was paused, and has not yet caught up with its peers.
    pub fn was_paused(&self) -> bool {
        self.recovery.away.is_some_and(|it| it.is_pause)
    }

    /// Since when this node has been in contact and caught up with every member that may be
    /// running.
    pub fn whole_since(&self) -> Option<Time> {
        (!self.recovery.is_apart).then_some(self.recovery.changed_at)
    }

    /// Whether this node surely has all last values of the partitions that it owns. It is not sure
    /// while a member is cut off. After `DATA_LOST_AFTER`, that member's values count as lost and
    /// are ignored, unless this node has no live peer at all.
    pub(crate) fn is_complete(&self, now: Time) -> bool {
        let is_over = now >= self.recovery.widened_at + DATA_LOST_AFTER && !self.live.is_empty();
        let is_whole = self.whole_since().is_some() || is_over;
        is_whole && self.is_agreed() && self.coverage == Coverage::Complete
    }

    /// The peers to which this node must send a barrier as soon as the link has room.
    pub fn due_barriers(&self) -> impl Iterator<Item = Instance> {
        self.contacts
            .iter()
            .filter(|(_, contact)| contact.barrier.is_due())
            .map(|(peer, _)| *peer)
    }

    /// If a barrier must be sent to `peer`, counts it as sent, and returns the id that the peer's
    /// answer must repeat.
    pub fn take_barrier(&mut self, peer: Instance) -> Option<u64> {
        let contact = self
            .contacts
            .get_mut(&peer)
            .filter(|it| it.barrier.is_due())?;
        self.barriers += 1;
        contact.barrier.note_sent(self.barriers);
        Some(self.barriers)
    }

    /// Handles the answer of `peer` to the barrier with the id `number`. If that is the latest
    /// barrier, the peer's messages no longer count as old.
    pub fn handle_answer(&mut self, peer: Instance, number: u64, agrees: bool, now: Time) {
        if let Some(contact) = self.contacts.get_mut(&peer) {
            self.is_changed |= contact.barrier.gap().is_some();
            contact.barrier.handle_answer(number, agrees);
            self.review(now);
        }
    }

    /// Schedules a new barrier to `peer`, unless the peer has already answered and agreed. Call it
    /// for a new session, because the last barrier may have been lost with the previous session.
    pub(crate) fn repeat_barrier(&mut self, peer: Instance) {
        let contact = self.contacts.get_mut(&peer);
        if let Some(contact) = contact.filter(|it| !it.barrier.is_agreed()) {
            contact.barrier.raise(None);
        }
    }

    /// Schedules barriers for the change to the new `ring`. If this node may gain partitions, every
    /// peer gets one. If not, only the peers that have yet to agree to an earlier barrier get one.
    pub(super) fn note_ring(&mut self, ring: &Ring) {
        let old = &self.ring;
        let new = BTreeSet::from_iter(ring.members());
        let has_member_left = old.members().any(|it| !new.contains(&it));
        let enters_ring = new.contains(&self.me) && old.members().all(|it| it != self.me);
        let may_gain_partitions = has_member_left || enters_ring;
        let barriers = self.contacts.values_mut().map(|it| &mut it.barrier);
        for barrier in barriers.filter(|it| may_gain_partitions || !it.is_agreed()) {
            barrier.raise(None);
        }
        self.is_changed = true;
    }

    /// Starts to catch up by scheduling a barrier to every peer, because this node was paused or
    /// suspected of being dead. If only this node's outgoing packets were lost, the suspicion is
    /// its only sign that other nodes may have taken over its partitions.
    pub(super) fn note_away(&mut self, cause: AwayCause, now: Time) {
        let is_pause = cause == AwayCause::Pause;
        let now = self.awake_time(now);
        for contact in self.contacts.values_mut() {
            contact.barrier.raise(is_pause.then_some(Gap::Pause));
        }
        self.is_changed = true;
        self.recovery.away = Some(Away {
            until: now + AGREEMENT_TIMEOUT,
            is_pause: is_pause || self.was_paused(),
            is_only_suspicion: !is_pause
                && self.recovery.away.is_none_or(|it| it.is_only_suspicion),
        });
    }

    /// Recomputes whether this node is cut off from its peers, or still waits for their barrier
    /// answers after a cut or a pause.
    pub(super) fn review(&mut self, now: Time) {
        let before = self.recovery;
        let awake = self.awake_time(now);
        let live = self.contacts.values();
        let live = || {
            live.clone()
                .filter(|it| it.state().standing() == Standing::Alive)
        };
        // Resting links would show only seconds later that this node is cut off.
        let watched = || live().filter(|it| !it.is_presumed());
        let all = |is: fn(&Contact) -> bool| watched().next().is_some() && watched().all(is);
        let is_isolated = all(|it| it.state().is_lost());
        let was_isolated = all(|it| it.state().is_lost() || it.barrier.gap() >= Some(Gap::Cut));
        let awaits_agreement = live().any(|it| !it.barrier.is_agreed());
        let mut away = before
            .away
            .filter(|it| awaits_agreement && awake < it.until);
        let has_reconnected = before.is_isolated && awaits_agreement;
        let has_noticed_cut = was_isolated && !before.was_isolated;
        let follows_pause = away.is_some_and(|it| it.is_pause);

        // If this node is or just was cut off from all peers, restart the wait for their barrier
        // answers. Do not extend a wait after a pause, which must end even if no peer answers.
        if (is_isolated || has_reconnected || has_noticed_cut) && !follows_pause {
            away = Some(Away {
                until: awake + AGREEMENT_TIMEOUT,
                is_pause: false,
                is_only_suspicion: false,
            });
        }

        let gaps = self.current().filter(|it| self.has_gap_to(*it)).count();
        let is_recovering = awaits_agreement && (before.is_apart || away.is_some());
        let is_apart = gaps > 0 || is_recovering;
        let changed_at = if is_apart == before.is_apart {
            before.changed_at
        } else {
            now
        };
        self.recovery = Recovery {
            away,
            is_isolated,
            was_isolated,
            awaits_agreement,
            awaits_only_flapping: away.is_some_and(|it| it.is_only_suspicion)
                && self.have_steady_peers_agreed(),
            is_apart,
            changed_at,
            gaps,
            widened_at: if gaps > before.gaps {
                now
            } else {
                before.widened_at
            },
        };
        self.is_changed |= self.recovery.visible_state() != before.visible_state();
        self.review_news(now);
    }

    /// Whether all live peers that are not flapping have answered the barrier and agreed, and there
    /// is at least one. Flapping peers are left out: after each of their cuts, their gossip
    /// suspects this node before their links work again. They own no queue, so tasks need not wait
    /// for them.
    fn have_steady_peers_agreed(&self) -> bool {
        let is_owner = |peer| self.ring.members().any(|it| it == peer);
        let mut steady = self
            .live
            .iter()
            .copied()
            .filter(|it| !self.is_flapping(*it) || is_owner(*it));
        steady.clone().next().is_some() && steady.all(|it| self.has_agreed(it))
    }

    /// Whether the member `node` is cut off from this node, or its messages may be old. A member
    /// that is reported dead and that this node has never met counts, too, because it may only be
    /// cut off.
    fn has_gap_to(&self, node: Instance) -> bool {
        let Some(contact) = self.contacts.get(&node) else {
            return true;
        };

        contact.state().is_cut_off() || (self.is_live(node) && contact.is_apart())
    }
}

impl Recovery {
    /// The initial state. A new node behaves as if it had just been cut off from its peers, because
    /// it does not know what happened before it started.
    pub(super) fn at_start() -> Self {
        Self {
            is_apart: true,
            ..Self::default()
        }
    }

    fn visible_state(self) -> impl Eq {
        let is_pause = self.away.map(|it| it.is_pause);
        (
            is_pause,
            self.is_isolated,
            self.awaits_agreement,
            self.awaits_only_flapping,
            self.is_apart,
            self.widened_at,
        )
    }
}
