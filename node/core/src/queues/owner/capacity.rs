//! How many tasks and bytes a queue may accept from pushers.

use crate::copies::Amount;
use crate::mesh::Time;
use crate::queues::copy::Store;
use crate::wire::queues::TaskId;

/// While the size of a queue is unknown, it takes new tasks up to this size, so that light traffic
/// does not wait.
const BYTES_WHILE_UNKNOWN: usize = 64 << 10;

/// The limits that decide whether a queue may commit more pushed tasks now: the queue's own limits,
/// and what is left of the node's byte budget.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// How many committed tasks the queue may have, not counting dead letters. `bytes` limits their
    /// total size.
    pub(super) tasks: usize,
    pub(super) bytes: usize,
    /// The bytes that are still free in the node's budget for the tasks of all queues.
    pub(super) free: usize,
    /// The free bytes for tasks from draining nodes, which cannot wait for room. No other limit
    /// applies to these tasks.
    pub(super) reserve: usize,
    /// The bytes that this queue may have even when the node's budget is used up, so that the
    /// backlogs of other queues cannot block it.
    pub(super) share: usize,
    /// The bytes that all queues together may still take beyond the node's budget, in tasks that
    /// are larger than their `share`. Otherwise each of many queues could take one of any size.
    /// It is 0 for a queue without a free worker, whose task would hold this room for long, and
    /// `None` without a memory limit.
    pub(super) spare: Option<usize>,
    pub(super) next: NextTask,
    /// The size of the task that the queue has just taken from `spare`.
    pub(super) oversized: Option<usize>,
    /// The minimum that a task counts against the node's free bytes, however small the task is.
    pub(super) min_task_bytes: usize,
    /// The bytes of the new tasks that the queue has accepted since this capacity was computed.
    pub(super) taken: usize,
}

/// The task that a queue would commit next.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextTask {
    pub(super) bytes: usize,
    /// Whether a free worker would get it at once.
    pub(super) is_due: bool,
}

/// Decides which new tasks an owner with little memory leaves at their pusher's node. It exists
/// only while the node is over its budget, or does not know the size of the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intake {
    pub(super) capacity: Capacity,
    /// The queue has just moved here, and its former owner may not have announced its tasks yet.
    pub(super) is_size_unknown: bool,
    /// There is still room for the tasks of draining nodes, which cannot wait.
    pub(super) takes_last: bool,
}

impl Intake {
    /// Whether the task `next` must stay at its pusher's node. A queue that is only just full
    /// defers nothing, because each deferral costs a resend of all waiting tasks.
    pub(super) fn defers(&self, store: &Store, next: NextTask, is_resent: bool) -> bool {
        let open = store.open();
        let margin = Amount {
            items: 2,
            bytes: 2 * (open.bytes / open.items.max(1)),
        };
        let may_be_backlog = is_resent || store.bytes() + next.bytes > BYTES_WHILE_UNKNOWN;
        if self.is_size_unknown && may_be_backlog {
            return true;
        }

        self.with(next).is_full_with(open.less(margin))
    }

    /// Whether the queue could commit the deferred task `next`.
    pub(super) fn has_room(&self, store: &Store, next: NextTask) -> bool {
        !self.is_size_unknown && !self.with(next).is_full(store)
    }

    fn with(&self, next: NextTask) -> Capacity {
        Capacity {
            next,
            ..self.capacity
        }
    }
}

impl NextTask {
    pub(super) const NONE: Self = Self {
        bytes: 0,
        is_due: false,
    };

    pub(super) fn of(store: &Store, id: TaskId, now: Time) -> Self {
        Self {
            bytes: store.cost(id),
            is_due: store.notes().of(id).due_at.is_none_or(|at| at <= now),
        }
    }
}

impl Capacity {
    pub(super) const UNLIMITED: Self = Self {
        tasks: usize::MAX,
        bytes: usize::MAX,
        free: usize::MAX,
        reserve: usize::MAX,
        share: usize::MAX,
        spare: None,
        next: NextTask::NONE,
        oversized: None,
        min_task_bytes: 0,
        taken: 0,
    };

    /// How full a queue is, from 0 to 1, by the limit that it is closest to.
    pub(super) fn usage(&self, store: &Store) -> f64 {
        if self.is_next_too_large() {
            return 1.0;
        }
        let Amount { items, bytes } = store.open();
        let counted = bytes.max(items * self.min_task_bytes);
        let fraction = |used: usize, limit: usize| used as f64 / limit.max(1) as f64;
        let of_node =
            fraction(counted, counted.saturating_add(self.free)).min(fraction(bytes, self.share));
        fraction(items, self.tasks)
            .max(fraction(bytes, self.bytes))
            .max(of_node)
            .min(1.0)
    }

    pub(super) fn is_full(&self, store: &Store) -> bool {
        self.is_full_with(store.open())
    }

    /// Whether the queue would be full with this number and size of committed tasks, not counting
    /// dead letters.
    pub(super) fn is_full_with(&self, Amount { items, bytes }: Amount) -> bool {
        let is_over_share = self.free == 0 && bytes >= self.share;
        items >= self.tasks || bytes >= self.bytes || is_over_share || self.is_next_too_large()
    }

    fn is_next_too_large(&self) -> bool {
        let has_no_spare = self.spare.is_some_and(|it| it == 0 || !self.next.is_due);
        self.free == 0 && self.next.bytes > self.share && has_no_spare
    }

    /// Subtracts the size of a newly accepted task from the node's free bytes.
    pub(super) fn use_bytes(&mut self, bytes: usize) {
        if self.free == 0 && bytes > self.share && self.spare.is_some() {
            self.oversized = Some(bytes);
        }
        let bytes = bytes.max(self.min_task_bytes);
        self.taken += bytes;
        self.free = self.free.saturating_sub(bytes);
        self.reserve = self.reserve.saturating_sub(bytes);
    }
}
