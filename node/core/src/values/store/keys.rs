//! Remembers the idempotency keys of published values, so that a message which its publisher
//! resends is not stored as a new value.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::copies::{KEY_LIFETIME, KeyOrder, MOST_KEYS};
use crate::memory::Shrink;
use crate::mesh::Time;
use crate::values::budget::Budget;
use crate::wire::values::Id;
use crate::wire::{PartitionId, Stamp};

/// One attempt to publish a message with an idempotency key: the original or a resend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) stamp: Stamp,
    pub(super) id: Id,
    /// The stamp of the topic's message that this attempt to publish has overwritten. It is 0 if
    /// nothing was overwritten, or if the topic has retained the overwritten message.
    pub(super) displaced: Stamp,
    /// When the message of this attempt to publish was stored. The lifetime of its idempotency key
    /// counts from then.
    pub(super) at: Time,
}

impl Attempt {
    pub(super) fn has_expired(&self, clock: Time) -> bool {
        clock >= self.at + KEY_LIFETIME
    }
}

/// The first attempt to publish each message, by partition and idempotency key.
#[derive(Debug, Default)]
pub(super) struct Keys {
    attempts: HashMap<PartitionId, HashMap<u128, Attempt, FixedState>, FixedState>,
    order: KeyOrder<(PartitionId, u128)>,
    /// No idempotency key expires before this time. The keys are needed to recognize resent
    /// messages in the copies of nodes that were cut off.
    held_until: Option<Time>,
    /// Expired keys are held only while there are at most this many keys, if memory is limited.
    pub(super) most_held: Option<usize>,
    /// The idempotency keys that are not yet written to the disk; `None` if this node has no disk.
    pub(super) new: Option<BTreeSet<(PartitionId, u128)>>,
}

/// The result of [`Keys::note`], which compares two attempts to publish with the same idempotency
/// key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noted {
    /// Whether the attempt that was passed to [`Keys::note`] has been stored as the first attempt
    /// to publish with its idempotency key.
    pub(super) is_new: bool,
    /// If the same message was published twice: the attempt with the later stamp, which counts as
    /// the resend.
    pub(super) resend: Option<Attempt>,
}

impl Keys {
    /// Returns the first attempt to publish with this idempotency key. If the key is new or
    /// expired, `attempt` is stored as the first. A stored attempt stays the first even if its
    /// stamp is higher, because subscribers may already have its message.
    pub(super) fn admit(&mut self, partition: PartitionId, key: u128, attempt: Attempt) -> Attempt {
        let known = self.get(partition, key).copied();
        let known = known.filter(|it| !it.has_expired(attempt.at));
        if known.is_none() {
            self.note(partition, key, attempt);
        }
        known.unwrap_or(attempt)
    }

    /// Stores an attempt to publish under its idempotency key. If the key already has an attempt,
    /// the one with the earlier stamp is stored, and the other is returned as the resend.
    pub(super) fn note(&mut self, partition: PartitionId, key: u128, attempt: Attempt) -> Noted {
        let attempts = self.attempts.entry(partition).or_default();
        let rank = |it: &Attempt| (it.stamp, it.id);
        let (is_new, resend) = match attempts.get(&key) {
            None => (true, None),
            // If the two attempts are a key's lifetime apart, store the newer one and report no
            // resend. They are different messages, because a publisher may reuse an expired
            // idempotency key.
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

    /// The first attempt to publish a message with this idempotency key, if the key is known.
    pub(super) fn get(&self, partition: PartitionId, key: u128) -> Option<&Attempt> {
        self.attempts.get(&partition)?.get(&key)
    }

    /// The idempotency keys of a partition, each with the first attempt to publish its message.
    pub(super) fn of(&self, partition: PartitionId) -> impl Iterator<Item = (u128, Attempt)> {
        let all = self.attempts.get(&partition).into_iter().flatten();
        all.map(|(key, attempt)| (*key, *attempt))
    }

    /// Forgets the idempotency keys of a partition.
    pub(super) fn forget(&mut self, partition: PartitionId) {
        self.attempts.remove(&partition);
    }

    /// Suspends the expiry of all idempotency keys for [`KEY_LIFETIME`] from the time `clock`.
    /// After a network partition, the keys reveal which messages were published on both sides.
    pub(super) fn hold(&mut self, clock: Time) {
        self.held_until = Some(clock + KEY_LIFETIME);
    }

    pub(super) fn are_held(&self) -> bool {
        self.held_until.is_some()
    }

    /// Whether a merge with another node's copy may reveal that some messages of `partition` are
    /// resends. That is so if the partition has idempotency keys, and nodes are or were recently
    /// cut off.
    pub(super) fn may_have_resends(&self, partition: PartitionId) -> bool {
        self.are_held() && self.attempts.contains_key(&partition)
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    fn holds_expired(&self) -> bool {
        self.are_held() && self.most_held.is_none_or(|most| self.len() <= most)
    }

    /// Forgets expired idempotency keys, unless their expiry is suspended and they fit into memory.
    /// Stops when the work `budget` is used up.
    pub(super) fn expire(&mut self, budget: &mut Budget, now: Time) {
        let clock = super::clock(now);
        self.held_until.take_if(|at| *at <= clock);
        while !self.holds_expired()
            && budget.allows(now)
            && self.forget_oldest(clock - KEY_LIFETIME)
        {
            budget.spend(1);
        }
    }

    /// Forgets the oldest idempotency key, if it was stored at or before `until`. Returns `false`
    /// if there is no such key.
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
