//! Tracks removed tasks whose messages still exist under another task id, such as those moved
//! between the queues of a group. A full disk applies erasures before writes. Without this
//! tracking, it could erase the old task's row before it has stored the new one.

use std::collections::BTreeSet;

use crate::disk::Rows;
use crate::mesh::{Instance, mix};
use crate::names::groups::GROUP;
use crate::queues::copy::QueueCopy;
use crate::wire::queues::TaskId;

/// The `origin` in the new task ids that `owner` gives to messages when it moves them between the
/// queues of a group.
pub(in crate::queues) fn origin_of_moved(owner: Instance) -> u64 {
    mix(owner.0)
}

/// The tasks that a disk batch erases, each with a *successor*: a task that may carry the same
/// message under another id. A task must not be erased before its successor is stored.
///
/// **Invariant:** a task stays listed while the batch has yet to write one of its successors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replaced(Vec<(TaskId, Successor)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Successor {
    /// This task replaces the erased task, because both have the same idempotency key.
    Task(TaskId),
    /// Any task with this origin may be the replacement of the erased task. A message gets a new
    /// task id when it moves to another queue of its group, and a replica knows only the origin of
    /// that id.
    Origin(u64),
}

impl Replaced {
    /// For each unfinished task that leaves a copy of `owner`'s queue, notes which tasks may carry
    /// its message under another id.
    pub(super) fn note(
        &mut self,
        owner: Instance,
        queue: &[u8],
        copy: &QueueCopy,
        tasks: &[TaskId],
    ) {
        let moved = Successor::Origin(origin_of_moved(owner));
        let moved = queue.starts_with(GROUP).then_some(moved);
        for id in tasks {
            let keys = copy.keys_of(std::iter::once(*id));
            let others = keys
                .flat_map(|key| copy.deduplication.tasks(key))
                .filter(|it| *it != id)
                .map(|it| Successor::Task(*it));
            self.0.extend(others.chain(moved).map(|it| (*id, it)));
        }
    }

    pub(crate) fn absorb(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// The tasks that must not be erased before `rows` are written, because these rows add the
    /// tasks that replace them.
    pub(crate) fn waiting_for(&mut self, rows: &Rows) -> BTreeSet<(u64, u64)> {
        if self.0.is_empty() {
            return BTreeSet::new();
        }

        let as_successors = |id: TaskId| [Successor::Task(id), Successor::Origin(id.origin)];
        let mut unwritten: BTreeSet<_> = rows
            .queues
            .values()
            .flat_map(|it| &it.tasks)
            .filter(|(_, row)| row.is_some())
            .map(|&((origin, number), _)| TaskId { origin, number })
            .flat_map(as_successors)
            .collect();
        // A task must stay on the disk until its replacement is written, and that replacement may
        // itself have been replaced. Follow such chains backwards, because later replacements come
        // later in the list.
        for (id, successor) in self.0.iter().rev() {
            if unwritten.contains(successor) {
                unwritten.extend(as_successors(*id));
            }
        }

        self.0
            .retain(|(_, successor)| unwritten.contains(successor));
        self.0
            .iter()
            .map(|(id, _)| (id.origin, id.number))
            .collect()
    }
}
