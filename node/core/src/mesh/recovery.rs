//! Derives from the barriers to all peers whether this node has caught up with its mesh.

use std::collections::BTreeSet;

use super::barrier::Gap;
use super::contact::Contact;
use super::timers::{AGREEMENT_TIMEOUT, DATA_LOST_AFTER};
use super::{Awake, Coverage, Instance, Mesh, Ring, Standing, Time};

/// How far this node has caught up with its peers after a pause or a cut.
///
/// Invariant: `Mesh::review` renews all fields after each change of a contact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Recovery {
    away: Option<Away>,
    /// No live peer answers.
    is_isolated: bool,
    /// Each live peer is silent, or its messages from before a cut or a pause are still arriving.
    was_isolated: bool,
    has_dissent: bool,
    /// This node was suspected, but not paused or cut off, and all peers except flapping ones have
    /// agreed at its barrier.
    awaits_only_flapping: bool,
    /// A member is cut off or its messages may be old, or the members have not all agreed since.
    is_apart: bool,
    /// When `is_apart` last changed.
    changed_at: Time,
    /// How many members are cut off, or send messages that may be old.
    gaps: usize,
    /// When the number of `gaps` last rose.
    widened_at: Time,
}

/// This node was paused, suspected or cut off, so other nodes may have taken over its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Away {
    /// When this node stops waiting for its peers to agree.
    until: Awake,
    is_pause: bool,
    /// This node was suspected, but neither paused nor cut off from all peers.
    is_only_suspicion: bool,
}

impl Mesh {
    /// Whether a message from a node may have waited during a stall, a pause or a cut.
    pub fn is_old(&self, node: Instance) -> bool {
        self.gap_of(node).is_some()
    }

    pub(super) fn gap_of(&self, node: Instance) -> Option<Gap> {
        self.contacts.get(&node)?.barrier.gap()
    }

    pub(super) fn has_agreed(&self, node: Instance) -> bool {
        (self.contacts.get(&node)).is_none_or(|it| it.barrier.is_agreed())
    }

    /// Whether a node is silent, counts as dead, or sends messages that may be old. Other nodes may
    /// then have acted in place of that node or of this node.
    pub fn is_apart_from(&self, node: Instance) -> bool {
        self.contacts.get(&node).is_some_and(Contact::is_apart)
    }

    /// Whether all live members have this node's ring, and have sent the copies that belong here.
    pub fn is_agreed(&self) -> bool {
        !self.recovery.has_dissent
    }

    /// Whether this node was paused, suspected or cut off from all others, and has not caught up.
    pub fn was_away(&self) -> bool {
        self.recovery.away.is_some()
    }

    /// Whether this node was away, and waits for a peer that may have taken over its queues. The
    /// wait ends within [`AGREEMENT_TIMEOUT`].
    pub(crate) fn is_catching_up(&self) -> bool {
        self.was_away() && !self.recovery.is_isolated && !self.recovery.awaits_only_flapping
    }

    /// Whether this node was paused, and has not caught up.
    pub fn was_paused(&self) -> bool {
        self.recovery.away.is_some_and(|it| it.is_pause)
    }

    /// Since when this node has been in contact and caught up with every member that may be
    /// running.
    pub fn whole_since(&self) -> Option<Time> {
        (!self.recovery.is_apart).then_some(self.recovery.changed_at)
    }

    /// Whether this node surely has all values of the partitions that it owns. A member that has
    /// been cut off for long counts as lost, unless this node has no live peer at all.
    pub(crate) fn is_complete(&self, now: Time) -> bool {
        let is_over = now >= self.recovery.widened_at + DATA_LOST_AFTER && !self.live.is_empty();
        let is_whole = self.whole_since().is_some() || is_over;
        is_whole && self.is_agreed() && self.coverage == Coverage::Complete
    }

    /// The peers whose barriers wait for their links.
    pub fn due_barriers(&self) -> impl Iterator<Item = Instance> {
        let due = self.contacts.iter().filter(|it| it.1.barrier.is_due());
        due.map(|it| *it.0)
    }

    /// The number of the barrier to send to a peer now, if one is due.
    pub fn take_barrier(&mut self, peer: Instance) -> Option<u64> {
        let contact = self.contacts.get_mut(&peer);
        let contact = contact.filter(|it| it.barrier.is_due())?;
        self.barriers += 1;
        contact.barrier.note_sent(self.barriers);
        Some(self.barriers)
    }

    /// A peer has answered a barrier.
    pub fn handle_answer(&mut self, peer: Instance, number: u64, agrees: bool, now: Time) {
        if let Some(contact) = self.contacts.get_mut(&peer) {
            self.is_changed |= contact.barrier.gap().is_some();
            contact.barrier.handle_answer(number, agrees);
            self.review(now);
        }
    }

    /// Sends a new barrier to a peer that has not agreed yet, because the last barrier may have
    /// been lost with the previous session.
    pub(crate) fn repeat_barrier(&mut self, peer: Instance) {
        let contact = self.contacts.get_mut(&peer);
        if let Some(contact) = contact.filter(|it| !it.barrier.is_agreed()) {
            contact.barrier.raise(None);
        }
    }

    /// Makes barriers due before the ring changes: to all peers if this node may gain partitions,
    /// and otherwise only to peers that have not agreed yet.
    pub(super) fn note_ring(&mut self, ring: &Ring) {
        let (old, new) = (&self.ring, BTreeSet::from_iter(ring.members()));
        let gains = old.members().any(|it| !new.contains(&it))
            || new.contains(&self.me) && old.members().all(|it| it != self.me);
        let barriers = self.contacts.values_mut().map(|it| &mut it.barrier);
        for barrier in barriers.filter(|it| gains || !it.is_agreed()) {
            barrier.raise(None);
        }
        self.is_changed = true;
    }

    /// Begins to catch up, because this node was paused or suspected. If only its outgoing packets
    /// are lost, a suspicion is the only sign that other nodes may have taken over.
    pub(super) fn note_away(&mut self, is_pause: bool, now: Time) {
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

    pub(super) fn review(&mut self, now: Time) {
        let (before, awake) = (self.recovery, self.awake_time(now));
        let live = self.contacts.values();
        let live = || {
            live.clone()
                .filter(|it| it.state().standing() == Standing::Alive)
        };
        let all = |is: fn(&Contact) -> bool| !self.live.is_empty() && live().all(is);
        let is_isolated = all(|it| it.state().is_lost());
        let was_isolated = all(|it| it.state().is_lost() || it.barrier.gap() >= Some(Gap::Cut));
        let has_dissent = live().any(|it| !it.barrier.is_agreed());
        let mut away = before.away.filter(|it| has_dissent && awake < it.until);
        if is_isolated
            || before.is_isolated && has_dissent
            || (was_isolated && !before.was_isolated)
        {
            let (until, is_pause) = (
                awake + AGREEMENT_TIMEOUT,
                away.is_some_and(|it| it.is_pause),
            );
            // Restart the wait for the peers, but keep the deadline of a wait after a pause. That
            // wait must end even if no peer ever answers.
            away = Some(away.filter(|_| is_pause).unwrap_or(Away {
                until,
                is_pause,
                is_only_suspicion: false,
            }));
        }
        let gaps = self.current().filter(|it| self.has_gap_to(*it)).count();
        let is_apart = gaps > 0 || has_dissent && (before.is_apart || away.is_some());
        let changed_at = match is_apart == before.is_apart {
            true => before.changed_at,
            false => now,
        };
        self.recovery = Recovery {
            away,
            is_isolated,
            was_isolated,
            has_dissent,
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
        self.is_changed |= self.recovery.answers() != before.answers();
    }

    /// Whether there are live peers that are not on standby for flapping, and all of them have
    /// agreed. A flapping peer brings suspicions back from each of its cuts, before its links work.
    /// It owns no queue, so deliveries need not wait for it.
    fn have_steady_peers_agreed(&self) -> bool {
        let is_owner = |peer| self.ring.members().any(|it| it == peer);
        let live = self.live.iter().copied();
        let mut steady = live.filter(|it| !self.is_flapping(*it) || is_owner(*it));
        steady.clone().next().is_some() && steady.all(|it| self.has_agreed(it))
    }

    /// Whether a member is cut off, or its messages may be old. A dead member that this node has
    /// never met counts, too, because its death looks like a cut.
    fn has_gap_to(&self, node: Instance) -> bool {
        let contact = self.contacts.get(&node);
        contact.is_none_or(|it| it.state().is_cut_off() || self.is_live(node) && it.is_apart())
    }
}

impl Recovery {
    /// The initial state. A new node counts as apart, because it knows nothing of earlier times.
    pub(super) fn at_start() -> Self {
        Self {
            is_apart: true,
            ..Self::default()
        }
    }

    fn answers(self) -> impl Eq {
        let is_pause = self.away.map(|it| it.is_pause);
        (
            is_pause,
            self.is_isolated,
            self.has_dissent,
            self.awaits_only_flapping,
            self.is_apart,
            self.widened_at,
        )
    }
}
