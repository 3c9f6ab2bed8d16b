//! How many idempotency keys are remembered, and in which order they are forgotten.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use crate::memory::Shrink;
use crate::mesh::Time;

/// How many idempotency keys a node remembers at most. The limit applies separately to the keys of
/// tasks, of last values, and of messages delivered to subscribers.
pub(crate) const MAX_KEYS: usize = 1_000_000;

/// Idempotency keys in the order in which they expire, oldest first.
///
/// Invariant: the keys in the field `new` are sorted by their timestamps.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder<K> {
    new: VecDeque<(Time, K)>,
    /// The idempotency keys that were too old to be appended to the sorted queue `new`. Such keys
    /// come only from merging another copy, so most keys avoid the cost of this tree.
    merged: BTreeSet<(Time, K)>,
    /// How many keys were ever popped from the front of the queue `new`. With this offset, the
    /// indexes in a `KeyCursor` stay valid after a pop.
    popped: u64,
}

/// The position of an iteration over the idempotency keys in a [`KeyOrder`]. It stays valid while
/// keys are added and removed.
#[derive(Clone, Debug, Default)]
pub(crate) enum KeyCursor<K> {
    #[default]
    Start,
    /// The cursor is in `KeyOrder::merged`, and has last returned the key with this time and value.
    Merged(Time, K),
    /// The cursor is in the queue `KeyOrder::new`, and has yet to read these indexes. They count
    /// from the first key ever added to that queue, so popping keys does not shift them.
    New(Range<u64>),
    End,
}

impl<K: Copy + Ord> KeyOrder<K> {
    pub(crate) fn len(&self) -> usize {
        self.new.len() + self.merged.len()
    }

    pub(crate) fn push(&mut self, at: Time, key: K) {
        match self.new.back() {
            Some((last, _)) if at < *last => {
                self.merged.insert((at, key));
            }
            _ => self.new.push_back((at, key)),
        }
    }

    /// The timestamp of the oldest idempotency key.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.first().map(|(at, _)| at)
    }

    fn first(&self) -> Option<(Time, K)> {
        self.new
            .front()
            .into_iter()
            .chain(self.merged.first())
            .min()
            .copied()
    }

    /// Removes and returns the oldest idempotency key, unless its timestamp is later than `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, K)> {
        let oldest = self.first().filter(|(at, _)| *at <= until)?;
        if !self.merged.remove(&oldest) {
            self.new.pop_front();
            self.popped += 1;
            self.new.shrink();
        }
        Some(oldest)
    }

    /// Returns the next idempotency key, and advances `cursor`. Keys may be added and removed
    /// between calls, but no key that is present throughout the iteration is skipped.
    pub(crate) fn next(&self, cursor: &mut KeyCursor<K>) -> Option<K> {
        let after = match cursor {
            KeyCursor::Start => Unbounded,
            KeyCursor::Merged(at, key) => Excluded((*at, *key)),
            KeyCursor::New(left) => {
                left.start = left.start.max(self.popped);
                let index = left.next()? - self.popped;
                let (_, key) = self.new.get(index as usize)?;
                return Some(*key);
            }
            KeyCursor::End => return None,
        };
        if let Some((at, key)) = self.merged.range((after, Unbounded)).next() {
            *cursor = KeyCursor::Merged(*at, *key);
            return Some(*key);
        }
        *cursor = KeyCursor::New(self.popped..self.popped + self.new.len() as u64);
        self.next(cursor)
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
        assert_eq!(order.len(), 1);
    }

    #[test]
    fn a_cursor_reads_the_keys_that_stay_while_others_come_and_go() {
        let (mut order, mut cursor) = (KeyOrder::default(), KeyCursor::Start);
        for key in [3, 1, 4, 2, 5, 6] {
            order.push(Time::from_secs(key), key);
        }
        assert_eq!(
            [(); 3].map(|()| order.next(&mut cursor)),
            [1, 2, 3].map(Some)
        );
        while order.pop(Time::from_secs(4)).is_some() {}
        order.push(Time::from_secs(7), 7);
        assert_eq!(
            [(); 3].map(|()| order.next(&mut cursor)),
            [Some(5), Some(6), None]
        );
    }
}
