//! Tracks the tasks whose rows on the disk must be rewritten, for example after a failed attempt.
//! Each disk batch includes only a few rewrites, because a broken worker can fail a whole backlog
//! within seconds. The rest can wait, because no ack depends on them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::queues::copy::Store;
use crate::wire::queues::TaskId;

/// How many bytes of a disk batch may go to rewriting the rows of changed tasks. Each queue may
/// still rewrite at least one row.
const BATCH_BYTES: usize = 256 << 10;

/// The tasks whose state has changed, so that their disk rows must be rewritten, by queue.
///
/// **Invariant:** each listed queue has at least one such task.
#[derive(Debug, Default)]
pub(super) struct Rewrites(BTreeMap<Bytes, BTreeSet<TaskId>>);

impl Rewrites {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Bytes> {
        self.0.keys()
    }

    /// How many bytes of rewritten rows each queue may put into the next disk batch.
    pub(super) fn share(&self) -> usize {
        BATCH_BYTES.div_ceil(self.0.len().max(1))
    }

    pub(super) fn add(&mut self, queue: &Bytes, id: TaskId) {
        self.0.entry(queue.clone()).or_default().insert(id);
    }

    /// Takes the next tasks of a queue whose disk rows must be rewritten, up to a total size of
    /// about `bytes`. Skips the tasks that are no longer in any of `stores`.
    pub(super) fn take(
        &mut self,
        queue: &Bytes,
        stores: &[&Store],
        mut bytes: usize,
    ) -> Vec<TaskId> {
        let Some(waiting) = self.0.get_mut(queue) else {
            return Vec::new();
        };
        let mut taken = Vec::new();
        while bytes > 0
            && let Some(id) = waiting.pop_first()
        {
            let task = stores.iter().find_map(|it| it.get(id));
            bytes = bytes.saturating_sub(task.map_or(size_of::<TaskId>(), |it| it.cost()));
            if task.is_some() {
                taken.push(id);
            }
        }
        if waiting.is_empty() {
            self.0.remove(queue);
        }
        taken
    }
}
