//! How long idempotency keys are remembered, and in which order they are forgotten.

use std::collections::{BTreeSet, VecDeque};

use crate::memory::Shrink;
use crate::mesh::Time;

/// How long a resend is recognized. After that, a client may use its id for another message.
pub(crate) const REMEMBERED: Time = Time::from_secs(120);

/// How many keys a node remembers at most: of tasks, of values, and of delivered messages.
pub(crate) const MOST_KEYS: usize = 1_000_000;

/// Keys in the order of their times.
///
/// Invariant: `new` is sorted by time.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder<K> {
    new: VecDeque<(Time, K)>,
    /// Only keys from other copies arrive out of order, so only they pay for a tree.
    merged: BTreeSet<(Time, K)>,
}

impl<K: Copy + Ord> KeyOrder<K> {
    pub(crate) fn len(&self) -> usize {
        self.new.len() + self.merged.len()
    }

    pub(crate) fn push(&mut self, at: Time, key: K) {
        match self.new.back() {
            Some((last, _)) if at < *last => drop(self.merged.insert((at, key))),
            _ => self.new.push_back((at, key)),
        }
    }

    /// Removes the oldest key, unless its time is later than `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, K)> {
        let firsts = self.new.front().into_iter().chain(self.merged.first());
        let oldest = *firsts.min().filter(|(at, _)| *at <= until)?;
        if !self.merged.remove(&oldest) {
            self.new.pop_front();
            self.new.shrink();
        }
        Some(oldest)
    }

    /// All keys, in an order that depends only on the inputs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = K> {
        self.merged.iter().chain(&self.new).map(|(_, key)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_expire_by_their_times_in_whichever_order_they_arrive() {
        let mut order = KeyOrder::default();
        for key in [3, 1, 6, 2, 7, 4] {
            order.push(Time::from_secs(key), key);
        }
        let expired = std::iter::from_fn(|| order.pop(Time::from_secs(6)));
        assert_eq!(Vec::from_iter(expired.map(|it| it.1)), [1, 2, 3, 4, 6]);
        assert_eq!(Vec::from_iter(order.iter()), [7]);
    }
}
