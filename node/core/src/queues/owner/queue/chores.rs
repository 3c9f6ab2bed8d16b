//! Bulk work on the tasks of a queue: marking them as redelivered, dropping, indexing and sorting
//! them. For a large backlog, it is spread over several steps, so that the node stays responsive.

use std::collections::{BTreeMap, VecDeque};

use super::replicated::ReplicatedCopy;
use crate::queues::context::Context;
use crate::queues::copy::Store;
use crate::wire::queues::{IdRange, TaskId};

/// A step of bulk work may process a limited number of tasks. Marking a task as redelivered is so
/// cheap that this many marks count as one task.
const MARKS_PER_TASK: usize = 8;

/// The pending bulk work of a queue: tasks that must still be marked as redelivered, dropped,
/// indexed by topic or sorted.
///
/// **Invariant:** the queue delivers and hands off nothing while any of this work is due.
#[derive(Debug, Default)]
pub(super) struct Chores {
    /// For each origin, the range of tasks that must still be marked as redelivered.
    unmarked: BTreeMap<u64, IdRange>,
    /// Ranges of tasks that another copy has finished, and that this copy must still drop.
    finished: VecDeque<IdRange>,
    /// For each origin, the task number from which its tasks may be out of order in the queue.
    misplaced: BTreeMap<u64, u64>,
    /// Like `misplaced`, but only for tasks that could overtake a due task.
    overtaking: BTreeMap<u64, u64>,
    /// Whether the index of a group's messages by topic is still being built. It is needed once a
    /// client wants all messages of a topic to go to the same client.
    is_indexing: bool,
}

impl Chores {
    /// Schedules all tasks that are now in `store` to be marked as redelivered.
    pub(super) fn mark_all(&mut self, store: &Store) {
        for id in store.highest() {
            self.mark(IdRange::up_to(0, id));
        }
    }

    pub(super) fn mark(&mut self, range: IdRange) {
        let known = self.unmarked.entry(range.origin).or_insert(range);
        known.first = known.first.min(range.first);
        known.last = known.last.max(range.last);
    }

    pub(super) fn index_topics(&mut self) {
        self.is_indexing = true;
    }

    /// Schedules the removal of the tasks in these ranges of finished ids.
    pub(super) fn finish(&mut self, store: &Store, ranges: impl Iterator<Item = IdRange>) {
        self.finished
            .extend(ranges.filter(|it| store.within(*it).next().is_some()));
    }

    /// Notes that task `id` stands in the queue before a lower-numbered task of the same origin. A
    /// later step sorts that origin's tasks from `id` on.
    /// Until then, these tasks wait, unless a postponed task has upset the order.
    pub(super) fn note_misplaced(&mut self, id: TaskId, is_due: bool) {
        let lower = |firsts: &mut BTreeMap<u64, u64>| {
            let first = firsts.entry(id.origin).or_insert(id.number);
            *first = id.number.min(*first);
        };
        lower(&mut self.misplaced);
        if is_due {
            lower(&mut self.overtaking);
        }
    }

    pub(super) fn would_overtake(&self, id: TaskId) -> bool {
        self.overtaking
            .get(&id.origin)
            .is_some_and(|first| *first <= id.number)
    }

    pub(super) fn are_due(&self, context: &Context, queue: &[u8]) -> bool {
        self.is_indexing
            || !self.unmarked.is_empty()
            || !self.finished.is_empty()
            || self.may_reorder(context, queue)
    }

    /// Whether the queue has tasks that are out of order, and can sort them now. Sorting waits
    /// while another copy of the queue is arriving, because each of its pieces could upset the
    /// order again.
    fn may_reorder(&self, context: &Context, queue: &[u8]) -> bool {
        let is_arriving =
            || context.is_merging(queue) || context.incoming.contains(queue) && context.owns(queue);
        !self.misplaced.is_empty() && !is_arriving()
    }

    /// Does as much of the queue's pending bulk work as the current step allows: marks tasks as
    /// redelivered, drops finished ones, indexes by topic, and sorts. Schedules another step if
    /// work is left.
    pub(super) fn advance(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        if !self.are_due(context, copy.name()) {
            return;
        }

        self.mark_some(context, copy.states());
        self.finish_some(context, copy);
        if self.is_indexing {
            let allowance = context.steps.allowance();
            let count = copy.states().index_topics(allowance);
            context.steps.spend(count);
            self.is_indexing = count == allowance;
        }

        if self.may_reorder(context, copy.name()) {
            self.reorder_some(context, copy);
        }
        if self.are_due(context, copy.name()) {
            context.steps.defer(copy.name(), context.now);
        }
    }

    fn mark_some(&mut self, context: &mut Context, store: &mut Store) {
        let mut left = context.steps.allowance() * MARKS_PER_TASK;
        while left > 0
            && let Some((origin, range)) = self.unmarked.pop_first()
        {
            let (tasks, rest) = first_tasks_in_range(store, range, &mut left);
            context.steps.spend(tasks.len() / MARKS_PER_TASK);
            for id in tasks {
                store.mark(id);
            }
            self.unmarked.extend(rest.map(|it| (origin, it)));
        }
    }

    /// Finishes stored tasks in the pending ranges of finished ids, as many as the current step
    /// allows.
    pub(super) fn finish_some(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        let mut left = context.steps.allowance();
        let mut done = Vec::new();
        while left > 0
            && let Some(range) = self.finished.pop_front()
        {
            let (tasks, rest) = first_tasks_in_range(copy.store(), range, &mut left);
            done.extend(tasks);
            self.finished.extend(rest);
        }
        context.steps.spend(done.len());
        done.retain(|id| copy.content().finished.contains(*id));
        copy.finish(context, done);
    }

    fn reorder_some(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        let mut left = context.steps.allowance();
        while left > 0
            && let Some((origin, first)) = self.misplaced.pop_first()
        {
            let range = IdRange {
                origin,
                first,
                last: u64::MAX,
            };
            let (tasks, rest) = first_tasks_in_range(copy.store(), range, &mut left);
            context.steps.spend(tasks.len());
            for id in tasks {
                copy.move_behind_previous(id);
            }
            self.misplaced.extend(rest.map(|it| (origin, it.first)));
            if rest.is_none() {
                self.overtaking.remove(&origin);
            }
        }
    }
}

/// Returns the first tasks of `store` in a range of ids, `left` at most, and reduces `left` by
/// their number. Also returns the rest of the range, if it has more tasks.
fn first_tasks_in_range(
    store: &Store,
    range: IdRange,
    left: &mut usize,
) -> (Vec<TaskId>, Option<IdRange>) {
    let mut all = store.within(range);
    let tasks: Vec<_> = all.by_ref().take(*left).collect();
    *left -= tasks.len();
    let rest = all.next().map(|id| IdRange {
        first: id.number,
        ..range
    });
    (tasks, rest)
}
