//! Limits the connection attempts of a node in a large mesh.
//!
//! Links of an overloaded node look broken. Without a limit, it would dial each peer through each
//! other member, and those handshakes would keep it overloaded.

use std::collections::{BTreeMap, BTreeSet};

use super::attempts::Attempt;
use super::timers::{OVERLOAD_LAG, OVERLOAD_LASTS, SLOT_TAKEN_FOR, STARVATION_LAG};
use crate::mesh::{SMALL_MESH, Time};
use crate::peers::TICK;

/// The limits of a node that is not overloaded. With a round trip of 100 ms, they let a new node
/// open 250 links within 2 s.
const USUAL: Limits = Limits {
    direct: 64,
    relayed: 32,
};

const OVERLOADED: Limits = Limits {
    direct: 8,
    relayed: 2,
};

/// How urgently a link is needed. The most urgent variant comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// Messages wait for a live peer.
    Backlog,
    #[default]
    Idle,
    /// The peer is reported dead.
    Dead,
}

/// The numbers of slots.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// How many direct attempts may be under way at a time.
    pub(super) direct: usize,
    /// How many attempts through relays may begin in a second. They keep their slots if they fail,
    /// because overloaded relays decline at once.
    pub(super) relayed: usize,
}

/// Knows the size of the mesh, and notices by the lateness of its ticks that this node is
/// overloaded.
#[derive(Debug, Default)]
pub(super) struct Load {
    is_large: bool,
    ticked_at: Option<Time>,
    overloaded_until: Time,
    starved_until: Time,
}

impl Load {
    /// Notes how many other nodes this one dials. Two processes of one node count once.
    pub(super) fn set_nodes(&mut self, nodes: usize) {
        self.is_large = nodes >= SMALL_MESH;
    }

    pub(super) fn note_tick(&mut self, now: Time) {
        let before = self.ticked_at.replace(now).unwrap_or(now);
        let lag = now.saturating_sub(before + TICK);
        if lag >= OVERLOAD_LAG {
            self.overloaded_until = now + OVERLOAD_LASTS;
        }
        if lag >= STARVATION_LAG {
            self.starved_until = now + OVERLOAD_LASTS;
        }
    }

    /// Whether this node's load alone can make its attempts fail.
    pub(super) fn is_starved(&self, now: Time) -> bool {
        self.is_large && now < self.starved_until
    }

    /// The current limits on connection attempts. A small mesh has none.
    pub(super) fn limits(&self, now: Time) -> Option<Limits> {
        if !self.is_large {
            None
        } else if now < self.overloaded_until {
            Some(OVERLOADED)
        } else {
            Some(USUAL)
        }
    }
}

/// Lets a limited number of attempts begin. Each takes a slot until it is released, and for at most
/// [`SLOT_TAKEN_FOR`], so silent hosts hold nobody up for long.
///
/// Invariant: no attempt begins while `limit` slots are taken.
#[derive(Debug, Default)]
pub(super) struct Slots {
    limit: usize,
    waiting: BTreeSet<Attempt>,
    /// The attempts that have begun, each with the time at which its slot is free again.
    taken: BTreeMap<Attempt, Time>,
}

impl Slots {
    pub(super) fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    pub(super) fn add(&mut self, attempt: Attempt) {
        self.waiting.insert(attempt);
    }

    pub(super) fn is_waiting(&self, attempt: Attempt) -> bool {
        self.waiting.contains(&attempt)
    }

    /// Returns whether the attempt was still waiting.
    pub(super) fn cancel(&mut self, attempt: Attempt) -> bool {
        self.waiting.remove(&attempt)
    }

    pub(super) fn release(&mut self, attempt: Attempt) {
        self.taken.remove(&attempt);
    }

    /// The next attempt that may begin now: the oldest one of those with the lowest `rank`.
    pub(super) fn admit<R: Ord>(
        &mut self,
        rank: impl Fn(Attempt) -> R,
        now: Time,
    ) -> Option<Attempt> {
        if self.waiting.is_empty() {
            return None;
        }
        self.taken.retain(|_, until| now < *until);
        if self.taken.len() >= self.limit {
            return None;
        }
        let attempt = *self.waiting.iter().min_by_key(|it| rank(**it))?;
        self.waiting.remove(&attempt);
        self.taken.insert(attempt, now + SLOT_TAKEN_FOR);
        Some(attempt)
    }

    /// When the next slot is free, if an attempt waits for one.
    pub(super) fn deadline(&self) -> Time {
        if self.waiting.is_empty() {
            Time::MAX
        } else {
            self.taken.values().copied().min().unwrap_or(Time::MAX)
        }
    }
}
