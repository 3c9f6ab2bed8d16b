//! The idempotency keys of acked messages, so that a resent one changes no value.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::copies::{KEY_LIFETIME, KeyOrder, MOST_KEYS};
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::values::budget::Budget;
use crate::wire::values::Id;
use crate::wire::{PartitionId, Stamp};

/// An attempt to publish an acked message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) stamp: Stamp,
    pub(super) id: Id,
    /// The stamp of the entry that this attempt has overwritten, if that entry was not retained for
    /// a merge. Otherwise 0.
    pub(super) displaced: Stamp,
    /// When the attempt was stored.
    pub(super) at: Time,
}

/// The first attempt to publish each message, by partition and idempotency key.
#[derive(Debug, Default)]
pub(super) struct Keys {
    attempts: HashMap<PartitionId, HashMap<u128, Attempt, FixedState>, FixedState>,
    order: KeyOrder<(PartitionId, u128)>,
    /// Until when no key expires, because a copy with other attempts may still arrive.
    held_until: Option<Time>,
    /// The idempotency keys that are not written yet; `None` if this node has no disk.
    pub(super) new: Option<BTreeSet<(PartitionId, u128)>>,
}

/// The result of comparing an attempt with the known attempt for the same idempotency key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noted {
    /// Whether the attempt is now the one that is stored for its key.
    pub(super) is_new: bool,
    /// The later one of two attempts for one message.
    pub(super) resend: Option<Attempt>,
}

impl Keys {
    /// Returns the first attempt to publish with this idempotency key, and stores `attempt` as the
    /// first if the key is new. A known attempt wins regardless of stamps, because subscribers may
    /// have got it.
    pub(super) fn admit(&mut self, partition: PartitionId, key: u128, attempt: Attempt) -> Attempt {
        let known = self.get(partition, key).copied();
        let known = known.filter(|it| attempt.at < it.at + KEY_LIFETIME);
        if known.is_none() {
            self.note(partition, key, attempt);
        }
        known.unwrap_or(attempt)
    }

    /// Merges an attempt to publish with this idempotency key. Of two attempts, the one with the
    /// earlier stamp counts as the original, and the other as a resend.
    pub(super) fn note(&mut self, partition: PartitionId, key: u128, attempt: Attempt) -> Noted {
        let attempts = self.attempts.entry(partition).or_default();
        let rank = |it: &Attempt| (it.stamp, it.id);
        let (is_new, resend) = match attempts.get(&key) {
            None => (true, None),
            // Attempts this far apart are different messages, because a publisher may reuse an
            // expired key. Remember the newer one.
            Some(known) if known.at.abs_diff(attempt.at) >= KEY_LIFETIME => {
                (attempt.at > known.at, None)
            }
            Some(known) if rank(known) == rank(&attempt) => (false, None),
            Some(known) if rank(known) < rank(&attempt) => (false, Some(attempt)),
            Some(known) => (true, Some(*known)),
        };
        if is_new {
            attempts.insert(key, attempt);
            if let Some(new) = self.new.as_mut().filter(|it| it.len() < MOST_KEYS) {
                new.insert((partition, key));
            }
            self.order.push(attempt.at, (partition, key));
            if self.order.len() > MOST_KEYS {
                self.forget_oldest(Time::MAX);
            }
        }
        Noted { is_new, resend }
    }

    /// The first attempt of a message.
    pub(super) fn get(&self, partition: PartitionId, key: u128) -> Option<&Attempt> {
        self.attempts.get(&partition)?.get(&key)
    }

    /// The keys of a partition.
    pub(super) fn of(&self, partition: PartitionId) -> impl Iterator<Item = (u128, Attempt)> {
        let all = self.attempts.get(&partition).into_iter().flatten();
        all.map(|(key, attempt)| (*key, *attempt))
    }

    /// Forgets the keys of a partition.
    pub(super) fn forget(&mut self, partition: PartitionId) {
        self.attempts.remove(&partition);
    }

    /// Suspends the expiry of idempotency keys. They are needed after a network partition, to find
    /// the messages that were published on both sides.
    pub(super) fn hold(&mut self, clock: Time) {
        self.held_until = Some(clock + KEY_LIFETIME);
    }

    pub(super) fn are_held(&self) -> bool {
        self.held_until.is_some()
    }

    /// Whether a later merge may find resends among the entries of a partition.
    pub(super) fn may_have_resends(&self, partition: PartitionId) -> bool {
        self.are_held() && self.attempts.contains_key(&partition)
    }

    /// Forgets old keys, as far as the budget allows.
    pub(super) fn expire(&mut self, budget: &mut Budget, now: Time) {
        let clock = super::clock(now);
        self.held_until.take_if(|at| *at <= clock);
        while !self.are_held() && budget.allows(now) && self.forget_oldest(clock - KEY_LIFETIME) {
            budget.spend(1);
        }
    }

    /// Forgets the oldest key. Returns `false` if no key was stored by the time `until`.
    fn forget_oldest(&mut self, until: Time) -> bool {
        let Some((at, (partition, key))) = self.order.pop(until) else {
            return false;
        };
        if let Some(attempts) = self.attempts.get_mut(&partition)
            && attempts.get(&key).is_some_and(|it| it.at == at)
        {
            attempts.remove(&key);
            attempts.shrink();
            if attempts.is_empty() {
                self.attempts.remove(&partition);
            }
        }
        true
    }
}
