//! Tracks tasks that live on under another id. A full disk writes erasures first, so it could
//! otherwise erase the old row before it has the new row.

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
/// message under another id.
///
/// **Invariant:** a task stays listed while the batch has yet to add one of its successors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replaced(Vec<(TaskId, Successor)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Successor {
    /// A task with the same message id.
    Task(TaskId),
    /// Any task of this origin may be the successor. When a message moves to another queue of its
    /// group, a replica knows only the origin of the new id.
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
            let same = keys.flat_map(|key| copy.deduplication.tasks(key));
            let others = same.filter(|it| *it != id).map(|it| Successor::Task(*it));
            self.0.extend(others.chain(moved).map(|it| (*id, it)));
        }
    }

    pub(crate) fn absorb(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// The tasks that must not be erased before `rows` are written, because these rows add the
    /// tasks that replace them.
    pub(crate) fn waiting_for(&mut self, rows: &Rows) -> BTreeSet<(u64, u64)> {
        let forms = |id: TaskId| [Successor::Task(id), Successor::Origin(id.origin)];
        let tasks = rows.queues.values().flat_map(|it| &it.tasks);
        let added = tasks.filter(|it| it.1.is_some() && !self.0.is_empty());
        let added = added.map(|&((origin, number), _)| TaskId { origin, number });
        let mut unwritten = BTreeSet::from_iter(added.flat_map(forms));
        // Follow chains of replaced tasks, because a task's successor can itself be replaced. Later
        // steps of a chain come later in the list, so go backwards.
        for (id, successor) in self.0.iter().rev() {
            if unwritten.contains(successor) {
                unwritten.extend(forms(*id));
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
