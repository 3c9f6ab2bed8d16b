//! The budgets of the tables that have no setting. They follow the memory limit of the process.

/// The memory of the idempotency key of a task or a value, with its indexes.
pub(crate) const KEY_BYTES: usize = 150;

/// The memory of a range of finished task ids.
pub(crate) const RANGE_BYTES: usize = 32;

/// How many ranges of finished task ids a node keeps at most, over all its copies of queues.
const MAX_RANGES: usize = 1_000_000;

/// The most bytes of pages that wait for a node's followers to read them.
const MAX_PAGE_BYTES: usize = 256 << 20;

/// The most bytes of replies and values that wait for a node's clients to read them.
const MAX_REPLY_BYTES: usize = 2 << 30;

/// The bounds of the budget for the state of partitions. The least has room for all of them, each
/// with a few origins.
const MIN_PARTITION_BYTES: usize = 24 << 20;
const MAX_PARTITION_BYTES: usize = 256 << 20;

/// The most bytes of the prefixes that a node's clients subscribe to.
const MOST_PREFIX_BYTES: usize = 64 << 20;

/// The most bytes of messages that a node holds back for subscriptions that are moving to it.
const MAX_MOVING_BYTES: usize = 256 << 20;

/// The most bytes of acked messages that a starting node keeps for groups that it may not know.
const MAX_REPLAY_BYTES: usize = 32 << 20;

/// The fraction of the memory limit for each table.
const KEYS_FRACTION: usize = 4;
const RANGES_FRACTION: usize = 32;
const LARGE_TASKS_FRACTION: usize = 32;
const PAGES_FRACTION: usize = 32;
const REPLIES_FRACTION: usize = 8;
const PARTITIONS_FRACTION: usize = 8;
const PREFIXES_FRACTION: usize = 8;
const MOVING_FRACTION: usize = 8;
const REPLAY_FRACTION: usize = 64;

/// The budgets of a node with a certain memory limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budgets {
    memory: Option<usize>,
}

/// The memory that a table takes, and the memory that it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The name of the table in metrics.
    pub table: &'static str,
    /// Its estimated memory.
    pub bytes: usize,
    /// Its budget.
    pub budget: usize,
}

impl Usage {
    /// The usage of the table with this name.
    pub fn new(table: &'static str, bytes: usize, budget: usize) -> Self {
        Self {
            table,
            bytes,
            budget,
        }
    }
}

impl Budgets {
    pub(crate) fn of(memory: Option<usize>) -> Self {
        Self { memory }
    }

    pub(crate) fn is_limited(self) -> bool {
        self.memory.is_some()
    }

    /// The budget for all idempotency keys together, in bytes. It shrinks by up to half as the
    /// node's tasks and replicas (`task_bytes`) grow, because the full budget would not fit beside
    /// full queues after the loss of a node. Without a memory limit, only the number of keys is
    /// limited.
    pub(crate) fn key_bytes(self, task_bytes: usize) -> usize {
        let most = self.part(KEYS_FRACTION);
        most - task_bytes.min(most) / 2
    }

    /// Expired idempotency keys stay only while all keys take fewer bytes than this.
    pub(crate) fn held_key_bytes(self, task_bytes: usize) -> usize {
        self.key_bytes(task_bytes) / 2
    }

    pub(crate) fn ranges(self) -> usize {
        MAX_RANGES.min(self.part(RANGES_FRACTION) / RANGE_BYTES)
    }

    /// The part of [`Self::ranges`] for the commands of which a node is a witness.
    pub(crate) fn witnessed_ranges(self) -> usize {
        self.ranges() / 16
    }

    /// The bytes of large tasks that queues may take when the budget for tasks is used up. They
    /// have no limit of their own without a memory limit.
    pub(crate) fn large_task_bytes(self) -> Option<usize> {
        self.memory.map(|it| it / LARGE_TASKS_FRACTION)
    }

    pub(crate) fn page_bytes(self) -> usize {
        MAX_PAGE_BYTES.min(self.part(PAGES_FRACTION))
    }

    pub(crate) fn reply_bytes(self) -> usize {
        MAX_REPLY_BYTES.min(self.part(REPLIES_FRACTION))
    }

    pub(crate) fn partition_bytes(self) -> usize {
        let bytes = self.part(PARTITIONS_FRACTION);
        bytes.clamp(MIN_PARTITION_BYTES, MAX_PARTITION_BYTES)
    }

    pub(crate) fn prefix_bytes(self) -> usize {
        MOST_PREFIX_BYTES.min(self.part(PREFIXES_FRACTION))
    }

    pub(crate) fn moving_bytes(self) -> usize {
        MAX_MOVING_BYTES.min(self.part(MOVING_FRACTION))
    }

    pub(crate) fn replay_bytes(self) -> usize {
        MAX_REPLAY_BYTES.min(self.part(REPLAY_FRACTION))
    }

    /// The bytes that a replay passes to all its groups together. They fit into the budget for the
    /// messages that their groups have not stored yet.
    pub(crate) fn replayed_bytes(self) -> usize {
        2 * self.replay_bytes()
    }

    fn part(self, fraction: usize) -> usize {
        self.memory.map_or(usize::MAX, |it| it / fraction)
    }
}
