//! Tracks the tasks whose rows on the disk must be erased. No ack waits for that, so the erasure of
//! a backlog is spread over many batches.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::copies::Amount;
use crate::wire::queues::TaskId;

/// A disk batch may erase this much, and as much again as it writes, so that erasures keep up with
/// new tasks. The database reads a row to erase it, so large ones take long.
const MIN_PER_BATCH: Amount = Amount {
    items: 4096,
    bytes: 4 << 20,
};

/// For each queue, the tasks that were removed from one of its copies, with their sizes. Their rows
/// will be erased, unless another copy at this node still has the tasks.
///
/// **Invariant:** each listed queue has at least one such task.
#[derive(Debug, Default)]
pub(super) struct Erasures(BTreeMap<Bytes, VecDeque<(TaskId, usize)>>);

impl Erasures {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, queue: &Bytes) -> bool {
        self.0.contains_key(queue)
    }

    pub(super) fn add(&mut self, queue: &Bytes, tasks: impl Iterator<Item = (TaskId, usize)>) {
        let mut tasks = tasks.peekable();
        if tasks.peek().is_some() {
            self.0.entry(queue.clone()).or_default().extend(tasks);
        }
    }

    /// Takes the tasks that a batch may erase beside those that it has `written`, by queue.
    pub(super) fn take(&mut self, written: Amount) -> BTreeMap<Bytes, Vec<TaskId>> {
        let mut left = MIN_PER_BATCH + written;
        let mut taken = BTreeMap::new();
        let has_room = |left: Amount| left.items > 0 && left.bytes > 0;
        while has_room(left)
            && let Some(mut entry) = self.0.first_entry()
        {
            let mut ids = Vec::new();
            while has_room(left)
                && let Some((id, bytes)) = entry.get_mut().pop_front()
            {
                ids.push(id);
                left = left.less(Amount { items: 1, bytes });
            }
            taken.insert(entry.key().clone(), ids);
            if entry.get().is_empty() {
                entry.remove();
            }
        }

        taken
    }
}
