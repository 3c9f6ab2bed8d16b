//! The rows with ids for deduplication. Each batch adds one, and erases those that are too old.

use std::collections::VecDeque;

use crate::copies::KEY_LIFETIME;
use crate::disk::{RecentIds, Rows, millis};
use crate::invariants::invariant;

/// How many ids for deduplication the disk keeps: as many as queues and topics keep in memory.
const MAX_RECENT_IDS: usize = 2_000_000;

/// The rows of idempotency keys on the disk.
///
/// Invariant: `rows` lists them oldest first, and `ids` is the sum of their sizes.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// For each row: its number, when it was written (`Clocks::elapsed`), and how many idempotency
    /// keys it has.
    rows: VecDeque<(u64, u64, usize)>,
    ids: usize,
}

impl Recent {
    pub(super) fn of(stored: &Rows) -> Self {
        let rows = stored.recent.iter();
        let rows = VecDeque::from_iter(rows.map(|(key, it)| (*key, it.written_at, it.len())));
        let ids = rows.iter().map(|it| it.2).sum();
        Self { rows, ids }
    }

    /// Adds a row with new idempotency keys to a batch, and erases the rows of expired keys. With
    /// `are_held`, expired keys stay as far as [`MAX_RECENT_IDS`] allows.
    pub(super) fn add(&mut self, batch: &mut Rows, mut ids: RecentIds, are_held: bool) {
        ids.written_at = batch.header.clocks.elapsed;
        let is_old = |at: u64| at.saturating_add(millis(KEY_LIFETIME)) < ids.written_at;
        while let Some((number, at, count)) = self.rows.front().copied()
            && (is_old(at) && !are_held || self.ids > MAX_RECENT_IDS)
        {
            self.rows.pop_front();
            (self.ids, batch.recent_from) = (self.ids - count, Some(number + 1));
        }
        invariant("recent ids are counted only for listed rows", || {
            !self.rows.is_empty() || self.ids == 0
        });
        if let count @ 1.. = ids.len() {
            let number = batch.next_sequence();
            self.rows.push_back((number, ids.written_at, count));
            self.ids += count;
            batch.recent.insert(number, ids);
        }
    }
}
