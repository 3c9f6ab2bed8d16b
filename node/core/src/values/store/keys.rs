//! Remembers the idempotency keys of published values, so that a message which its publisher
//! resends is not stored as a new value.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::copies::{KEY_LIFETIME, KeyOrder, MAX_KEYS};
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
///
/// Invariant: `oldest` has one entry for each of the `partitions`, and `len` counts their orders.
#[derive(Debug, Default)]
pub(super) struct Keys {
    partitions: HashMap<PartitionId, PartitionKeys, FixedState>,
    /// When the oldest key of each partition was stored.
    oldest: BTreeSet<(Time, PartitionId)>,
    len: usize,
    /// No idempotency key expires before this time. The keys are needed to recognize resent
    /// messages in the copies of nodes that were cut off.
    held_until: Option<Time>,
    /// Expired keys are held only while there are at most this many keys, if memory is limited.
    pub(super) most_held: Option<usize>,
    /// The idempotency keys that are not yet written to the disk; `None` if this node has no disk.
    pub(super) new: Option<BTreeSet<(PartitionId, u128)>>,
}

/// Each partition has its own order, so that nothing of it remains when it moves to another node.
#[derive(Debug, Default)]
struct PartitionKeys {
    attempts: HashMap<u128, Attempt, FixedState>,
    order: KeyOrder<u128>,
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
        if let Some(known) = self.get(partition, key)
            && !known.has_expired(attempt.at)
        {
            return *known;
        }
        self.note(partition, key, attempt);
        attempt
    }

    /// Stores an attempt to publish under its idempotency key. If the key already has an attempt,
    /// the one with the earlier stamp is stored, and the other is returned as the resend.
    pub(super) fn note(&mut self, partition: PartitionId, key: u128, attempt: Attempt) -> Noted {
        let rank = |it: &Attempt| (it.stamp, it.id);
        let (is_new, resend) = match self.get(partition, key) {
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
            self.insert(partition, key, attempt);
            if let Some(new) = self.new.as_mut().filter(|it| it.len() < MAX_KEYS) {
                new.insert((partition, key));
            }
            if self.len > MAX_KEYS {
                self.forget_oldest(Time::MAX);
            }
        }

        Noted { is_new, resend }
    }

    /// Whether to merge another copy's key. An expired key that does not fit is left out. It would
    /// be removed soon anyway, but a whole disk can be merged before that happens.
    pub(super) fn has_room_for(
        &self,
        partition: PartitionId,
        key: u128,
        attempt: &Attempt,
        clock: Time,
    ) -> bool {
        self.most_held.is_none_or(|most| self.len < most)
            || !attempt.has_expired(clock)
            || self.get(partition, key).is_some()
    }

    fn insert(&mut self, partition: PartitionId, key: u128, attempt: Attempt) {
        let keys = self.partitions.entry(partition).or_default();
        let oldest = keys.order.oldest();
        if oldest.is_none_or(|it| attempt.at < it) {
            if let Some(at) = oldest {
                self.oldest.remove(&(at, partition));
            }
            self.oldest.insert((attempt.at, partition));
        }

        keys.attempts.insert(key, attempt);
        self.len -= keys.order.len();
        keys.order.push(attempt.at, key);
        self.len += keys.order.len();
    }

    /// The first attempt to publish a message with this idempotency key, if the key is known.
    pub(super) fn get(&self, partition: PartitionId, key: u128) -> Option<&Attempt> {
        self.partitions.get(&partition)?.attempts.get(&key)
    }

    /// The idempotency keys of a partition, each with the first attempt to publish its message.
    pub(super) fn of(&self, partition: PartitionId) -> impl Iterator<Item = (u128, Attempt)> {
        self.partitions
            .get(&partition)
            .into_iter()
            .flat_map(|it| &it.attempts)
            .map(|(key, attempt)| (*key, *attempt))
    }

    /// Forgets the idempotency keys of a partition.
    pub(super) fn forget(&mut self, partition: PartitionId) {
        if let Some(keys) = self.partitions.remove(&partition)
            && let Some(at) = keys.order.oldest()
        {
            self.oldest.remove(&(at, partition));
            self.len -= keys.order.len();
        }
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
        self.are_held() && self.partitions.contains_key(&partition)
    }

    pub(super) fn len(&self) -> usize {
        self.len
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
        let Some(&(at, partition)) = self.oldest.first().filter(|(at, _)| *at <= until) else {
            return false;
        };
        self.oldest.pop_first();
        self.len -= 1;

        let keys = self.partitions.get_mut(&partition).expect("it is listed");
        let (_, key) = keys
            .order
            .pop(at)
            .expect("it is listed with its oldest key");
        if keys.attempts.get(&key).is_some_and(|it| it.at == at) {
            keys.attempts.remove(&key);
            keys.attempts.shrink();
        }
        match keys.order.oldest() {
            Some(next) => {
                self.oldest.insert((next, partition));
            }
            None => {
                self.partitions.remove(&partition);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Instance;
    use crate::wire::MessageSeq;

    fn note(keys: &mut Keys, partition: PartitionId, seconds: impl IntoIterator<Item = u64>) {
        for second in seconds {
            let attempt = Attempt {
                stamp: Stamp::new(second),
                id: (Instance(1), MessageSeq::new(second)),
                displaced: Stamp::ZERO,
                at: Time::from_secs(second),
            };
            keys.note(partition, second.into(), attempt);
        }
    }

    #[test]
    fn the_keys_of_a_partition_that_leaves_and_returns_count_once() {
        let (mut keys, partition) = (Keys::default(), PartitionId::of_topic(b"a"));
        note(&mut keys, partition, 1..=10);
        keys.forget(partition);
        assert_eq!(keys.len(), 0);
        note(&mut keys, partition, 1..=10);
        assert_eq!(keys.len(), 10);
    }

    #[test]
    fn the_oldest_keys_of_all_partitions_go_first() {
        let mut keys = Keys::default();
        let [one, other] = [b"a", b"b"].map(|it| PartitionId::of_topic(it));
        note(&mut keys, one, [5, 1, 4]);
        note(&mut keys, other, [3, 6, 2]);
        for second in 1..=6 {
            let has = |keys: &Keys| {
                [one, other]
                    .iter()
                    .any(|it| keys.get(*it, second).is_some())
            };
            assert!(has(&keys) && keys.forget_oldest(Time::MAX) && !has(&keys));
        }
        assert!(keys.len() == 0 && keys.partitions.is_empty() && keys.oldest.is_empty());
    }
}
