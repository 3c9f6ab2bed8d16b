//! How many idempotency keys are remembered, and in which order they are forgotten.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use crate::memory::Shrink;
use crate::mesh::Time;

/// How many idempotency keys a node remembers at most. Tasks, values and delivered messages each
/// have this limit.
pub(crate) const MOST_KEYS: usize = 1_000_000;

/// Idempotency keys, sorted by their times, so that the oldest keys expire first.
///
/// Invariant: `new` is sorted by time.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder<K> {
    new: VecDeque<(Time, K)>,
    /// Keys that arrived out of order. They come only from other copies, so most keys avoid the
    /// cost of a tree.
    merged: BTreeSet<(Time, K)>,
    /// How many keys have left `new`.
    popped: u64,
}

/// How far the keys of a [`KeyOrder`] have been read.
#[derive(Clone, Debug, Default)]
pub(crate) enum KeyCursor<K> {
    #[default]
    Start,
    /// The last key that was read from `KeyOrder::merged`.
    Merged(Time, K),
    /// The unread part of `KeyOrder::new`, as indexes that also count the keys popped from it.
    New(Range<u64>),
    End,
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
            self.popped += 1;
            self.new.shrink();
        }
        Some(oldest)
    }

    /// The next key for a cursor. The cursor misses no key that is present during its whole pass.
    pub(crate) fn next(&self, cursor: &mut KeyCursor<K>) -> Option<K> {
        let after = match cursor {
            KeyCursor::Start => Unbounded,
            KeyCursor::Merged(at, key) => Excluded((*at, *key)),
            KeyCursor::New(left) => {
                left.start = left.start.max(self.popped);
                return Some(self.new.get((left.next()? - self.popped) as usize)?.1);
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
