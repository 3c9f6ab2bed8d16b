//! How much a queue may accept from pushers.

use crate::copies::Amount;
use crate::queues::copy::Store;

/// How much a queue may accept from pushers now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// How many open tasks the queue may have, and how many bytes they may take.
    pub(super) tasks: usize,
    pub(super) bytes: usize,
    /// Free bytes of the whole node.
    pub(super) free: usize,
    /// The free bytes for tasks from draining nodes, which cannot wait for room. No other limit
    /// applies to these tasks.
    pub(super) reserve: usize,
    /// Bytes that each queue may always have, so that queues without workers do not stop others.
    pub(super) share: usize,
    /// The minimum that a task counts against the node's free bytes, however small the task is.
    pub(super) min_task_bytes: usize,
    /// How many of the node's free bytes new tasks have taken from this capacity.
    pub(super) taken: usize,
}

impl Capacity {
    pub(super) const UNLIMITED: Self = Self {
        tasks: usize::MAX,
        bytes: usize::MAX,
        free: usize::MAX,
        reserve: usize::MAX,
        share: usize::MAX,
        min_task_bytes: 0,
        taken: 0,
    };

    /// How full a queue is, from 0 to 1, by the limit that it is closest to.
    pub(super) fn usage(&self, store: &Store) -> f64 {
        let Amount { items, bytes } = store.open();
        let counted = bytes.max(items * self.min_task_bytes);
        let part = |used: usize, limit: usize| used as f64 / limit.max(1) as f64;
        let of_node = part(counted, counted.saturating_add(self.free)).min(part(bytes, self.share));
        part(items, self.tasks)
            .max(part(bytes, self.bytes))
            .max(of_node)
            .min(1.0)
    }

    pub(super) fn is_full(&self, store: &Store) -> bool {
        self.is_full_with(store.open())
    }

    /// Whether a queue with these open tasks and bytes is full.
    pub(super) fn is_full_with(&self, Amount { items, bytes }: Amount) -> bool {
        let is_over_share = self.free == 0 && bytes >= self.share;
        items >= self.tasks || bytes >= self.bytes || is_over_share
    }

    /// A new task takes these bytes.
    pub(super) fn take(&mut self, bytes: usize) {
        let bytes = bytes.max(self.min_task_bytes);
        self.taken += bytes;
        self.free = self.free.saturating_sub(bytes);
        self.reserve = self.reserve.saturating_sub(bytes);
    }
}
