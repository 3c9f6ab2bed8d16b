//! Stores recent idempotency keys on the disk, so that deduplication survives a restart. Each batch
//! adds one row with its new keys, and erases the rows whose keys have expired.

use std::collections::VecDeque;

use crate::copies::KEY_LIFETIME;
use crate::disk::{RecentIds, Rows, millis};
use crate::invariants::invariant;

/// How many idempotency keys the disk stores at most. This equals the number that queues and topics
/// keep in memory.
const MAX_RECENT_IDS: usize = 2_000_000;

/// At a node's start, a row takes as much memory as this many keys. Quiet nodes write a row for
/// each key.
const KEYS_PER_ROW: usize = 3;

/// An index of the disk's rows of idempotency keys, used to erase each row when its keys expire.
///
/// Invariant: `rows` is sorted oldest first, and `ids` is the number of keys in all rows.
#[derive(Debug, Default)]
pub(super) struct Recent {
    rows: VecDeque<Row>,
    ids: usize,
}

/// One row of idempotency keys on the disk.
#[derive(Clone, Copy, Debug)]
struct Row {
    number: u64,
    /// The value of `Clocks::elapsed` when the row was written.
    written_at: u64,
    keys: usize,
}

impl Recent {
    pub(super) fn of(stored: &Rows) -> Self {
        let rows: VecDeque<_> = stored
            .recent
            .iter()
            .map(|(key, ids)| Row {
                number: *key,
                written_at: ids.written_at,
                keys: ids.len(),
            })
            .collect();
        let ids = rows.iter().map(|it| it.keys).sum();
        Self { rows, ids }
    }

    fn weight(&self) -> usize {
        self.ids + KEYS_PER_ROW * self.rows.len()
    }

    /// Adds a row with the new idempotency keys `ids` to a batch, and makes the batch erase the
    /// rows of expired keys. These stay while all rows take no more memory than `most_held` keys,
    /// so that the node can load them. The oldest keys beyond [`MAX_RECENT_IDS`] are always erased.
    pub(super) fn add(&mut self, batch: &mut Rows, mut ids: RecentIds, most_held: usize) {
        ids.written_at = batch.header.clocks.elapsed;
        let is_old = |at: u64| at.saturating_add(millis(KEY_LIFETIME)) < ids.written_at;
        while let Some(row) = self.rows.front().copied()
            && ((is_old(row.written_at) && self.weight() > most_held) || self.ids > MAX_RECENT_IDS)
        {
            self.rows.pop_front();
            self.ids -= row.keys;
            batch.recent_from = Some(row.number + 1);
        }

        invariant("recent ids are counted only for listed rows", || {
            !self.rows.is_empty() || self.ids == 0
        });
        if let count @ 1.. = ids.len() {
            let number = batch.next_sequence();
            self.rows.push_back(Row {
                number,
                written_at: ids.written_at,
                keys: count,
            });
            self.ids += count;
            batch.recent.insert(number, ids);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_rows_stay_only_while_they_fit_and_young_ones_always() {
        let young = millis(KEY_LIFETIME);
        // Each row has one key, and so weighs four.
        let first_kept = |most_held| {
            let row = |number, written_at| Row {
                number,
                written_at,
                keys: 1,
            };
            let rows = [row(1, 0), row(2, 0), row(3, young), row(4, young)].into();
            let (mut recent, mut batch) = (Recent { rows, ids: 4 }, Rows::default());
            batch.header.clocks.elapsed = young + 1;
            recent.add(&mut batch, RecentIds::default(), most_held);
            batch.recent_from
        };
        assert_eq!([16, 12, 0].map(first_kept), [None, Some(2), Some(3)]);
    }
}
