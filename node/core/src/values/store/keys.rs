//! The idempotency keys of acked messages, so that a resent one changes no value.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

use super::overwritten::Overwritten;
use crate::copies::{Id, KeyOrder, MOST_KEYS, REMEMBERED};
use crate::memory::Shrink;
use crate::mesh::Time;

/// An attempt to publish an acked message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) stamp: u64,
    pub(super) id: Id,
    /// The stamp of the topic's last message before it in any merged copy, or 0.
    pub(super) follows: u64,
    /// When it was stored.
    pub(super) at: Time,
}

/// The first attempt of each message, by partition and key.
#[derive(Debug, Default)]
pub(super) struct Keys {
    attempts: HashMap<u16, HashMap<u128, Attempt, FixedState>, FixedState>,
    order: KeyOrder<(u16, u128)>,
    /// When the network was last found to be split.
    split_at: Time,
    pub(super) overwritten: Overwritten,
    /// The keys that the disk lacks, if this node has one.
    pub(super) new: Option<BTreeSet<(u16, u128)>>,
}

/// What an attempt means for its key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noted {
    /// Whether the key has changed.
    pub(super) is_new: bool,
    /// The later one of two attempts for one message.
    pub(super) duplicate: Option<Attempt>,
}

/// This stamp, or the last one before it that is not that of a resend. `resends` has the stamp that
/// each of them follows.
pub(super) fn skip_resends(mut stamp: u64, resends: &BTreeMap<u64, u64>) -> u64 {
    while let Some(before) = resends.get(&stamp).filter(|it| **it < stamp) {
        stamp = *before;
    }
    stamp
}

impl Keys {
    /// Notes an attempt that is about to be stored. Returns `false` if another one was before it.
    pub(super) fn admit(&mut self, partition: u16, key: u128, attempt: Attempt) -> bool {
        // Whatever the stamps are, the attempt that is here may already have been published.
        let is_other = |it: &Attempt| it.id != attempt.id && attempt.at < it.at + REMEMBERED;
        let is_first = !self.get(partition, key).is_some_and(is_other);
        if is_first {
            self.note(partition, key, attempt);
        }
        is_first
    }

    /// Notes an attempt from any copy. Of two attempts, the one with the earlier stamp counts.
    pub(super) fn note(&mut self, partition: u16, key: u128, attempt: Attempt) -> Noted {
        let attempts = self.attempts.entry(partition).or_default();
        let rank = |it: &Attempt| (it.stamp, it.id);
        let (is_new, duplicate) = match attempts.get(&key) {
            None => (true, None),
            // After this time, a publisher may use its id for another message.
            Some(known) if known.at.abs_diff(attempt.at) >= REMEMBERED => {
                (attempt.at > known.at, None)
            }
            Some(known) if rank(known) == rank(&attempt) => {
                let is_new = self.raise_follows(partition, key, attempt.follows);
                return Noted {
                    is_new,
                    duplicate: None,
                };
            }
            Some(known) => {
                let is_first = rank(&attempt) < rank(known);
                let later = if is_first { *known } else { attempt };
                (is_first, (known.id != attempt.id).then_some(later))
            }
        };
        if is_new {
            attempts.insert(key, attempt);
            self.note_for_disk(partition, key);
            self.order.push(attempt.at, (partition, key));
            if self.order.len() > MOST_KEYS {
                self.forget_oldest(Time::MAX);
            }
        }
        Noted { is_new, duplicate }
    }

    /// Notes that a merge has put two messages of a topic into one order, for each pair of their
    /// stamps. The messages before them then have one order, too.
    pub(super) fn interleave(&mut self, partition: u16, pairs: &[(u64, u64)]) {
        if pairs.is_empty() {
            return;
        }
        let by_stamp = self.of(partition).map(|(key, it)| (it.stamp, key));
        let by_stamp: HashMap<u64, u128, FixedState> = by_stamp.collect();
        for &(mut later, mut earlier) in pairs {
            while later > earlier
                && let Some(&key) = by_stamp.get(&later)
                && let Some(before) = self.get(partition, key).map(|it| it.follows)
                && before < later
            {
                self.raise_follows(partition, key, earlier);
                (later, earlier) = (before.max(earlier), before.min(earlier));
            }
        }
    }

    /// Lets no attempt follow these resends, because a later merge would restore them.
    pub(super) fn unlink(&mut self, partition: u16, resends: &BTreeMap<u64, u64>) {
        let attempts = self
            .attempts
            .get_mut(&partition)
            .filter(|_| !resends.is_empty());
        let mut changed = Vec::new();
        for (key, it) in attempts.into_iter().flatten() {
            if resends.contains_key(&it.follows) {
                it.follows = skip_resends(it.follows, resends);
                changed.push(*key);
            }
        }
        for key in changed {
            self.note_for_disk(partition, key);
        }
    }

    /// Returns whether the attempt followed an earlier message than this one.
    fn raise_follows(&mut self, partition: u16, key: u128, stamp: u64) -> bool {
        let attempts = self.attempts.get_mut(&partition);
        let attempt = attempts.and_then(|it| it.get_mut(&key));
        let Some(attempt) = attempt.filter(|it| it.follows < stamp) else {
            return false;
        };
        attempt.follows = stamp;
        self.note_for_disk(partition, key);
        true
    }

    fn note_for_disk(&mut self, partition: u16, key: u128) {
        if let Some(new) = self.new.as_mut().filter(|it| it.len() < MOST_KEYS) {
            new.insert((partition, key));
        }
    }

    /// The first attempt of a message.
    pub(super) fn get(&self, partition: u16, key: u128) -> Option<&Attempt> {
        self.attempts.get(&partition)?.get(&key)
    }

    /// The keys of a partition.
    pub(super) fn of(&self, partition: u16) -> impl Iterator<Item = (u128, Attempt)> {
        let all = self.attempts.get(&partition).into_iter().flatten();
        all.map(|(key, attempt)| (*key, *attempt))
    }

    /// Forgets the keys of a partition.
    pub(super) fn forget(&mut self, partition: u16) {
        self.attempts.remove(&partition);
    }

    /// Two attempts on two sides of a split meet only after it, so keys wait.
    pub(super) fn note_split(&mut self, clock: Time) {
        self.split_at = clock;
        self.overwritten.set_recording(true);
    }

    /// Forgets old keys.
    pub(super) fn expire(&mut self, clock: Time) {
        if self.split_at + REMEMBERED <= clock {
            self.overwritten.set_recording(false);
            while self.forget_oldest(clock - REMEMBERED) {}
        }
    }

    /// Returns `false` if no key was stored by this time.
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
