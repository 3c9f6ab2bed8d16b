//! Skips the idempotency keys that a disk has several times, while it is read.
//!
//! A node writes the keys of a partition or queue again whenever that moves to it. After some quick
//! restarts of its peers, these copies would take far more memory than the node has run with.

use std::collections::HashSet;
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;

use super::RecentIds;

/// A move shifts the time of a key by a few milliseconds, and no key is reused within this time.
const SAME_TIME_MS: u64 = 10_000;

/// The hashes of the keys that have been read. They are no content, so all sets count as equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadKeys(HashSet<u64, FixedState>);

impl ReadKeys {
    /// Removes the keys that an earlier row had.
    pub(super) fn remove_repeats(&mut self, row: &mut RecentIds) {
        row.values
            .retain(|it| self.is_new((it.key, it.rank.stamp.get(), it.rank.origin)));
        row.values.shrink_to_fit();
        for (queue, ids) in &mut row.queues {
            ids.retain(|it| self.is_new((&*queue, it.key, &it.tasks, it.at / SAME_TIME_MS)));
            ids.shrink_to_fit();
        }
    }

    fn is_new(&mut self, key: impl Hash) -> bool {
        self.0.insert(FixedState::default().hash_one(key))
    }
}

impl PartialEq for ReadKeys {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ReadKeys {}

#[cfg(test)]
mod tests {
    use super::super::{KeyRow, MessageIdRow, Rows, Write};
    use super::*;
    use crate::disk::Rank;
    use crate::wire::{MessageSeq, PartitionId, Stamp};

    /// The keys from 0 to `count` of a value and of a task, as they are written at `at`.
    fn row(count: u64, at: u64) -> RecentIds {
        let value = |key: u64| KeyRow {
            partition: PartitionId::of_topic(b"t"),
            key: key.into(),
            rank: Rank {
                stamp: Stamp::new(key),
                origin: 1,
                number: MessageSeq::new(key),
            },
            at,
            follows: Stamp::ZERO,
        };
        let task = |key: u64| MessageIdRow {
            key: key.into(),
            at,
            is_closed: false,
            tasks: Vec::new(),
        };
        RecentIds {
            written_at: at,
            queues: vec![("jobs".into(), (0..count).map(task).collect())],
            values: (0..count).map(value).collect(),
        }
    }

    #[test]
    fn a_key_that_moves_have_written_again_is_read_once() {
        let written = Rows {
            recent: [(1, row(3, 1)), (2, row(3, 2)), (3, row(4, 3))].into(),
            ..Rows::default()
        };
        let mut read = Rows::default();
        let result = written.write(|write| match write {
            Write::Put(key, value) => read.read(key, value),
            _ => Ok(()),
        });
        assert_eq!(result, Ok(()));
        let counts: Vec<_> = read.recent.values().map(RecentIds::len).collect();
        assert_eq!(counts, [6, 0, 2]);
    }

    #[test]
    fn the_key_of_a_task_that_is_used_again_after_its_end_stays() {
        let (mut keys, mut later) = (ReadKeys::default(), row(1, 120_000));
        keys.remove_repeats(&mut row(1, 0));
        keys.remove_repeats(&mut later);
        assert_eq!(later.queues[0].1.len(), 1);
    }
}
