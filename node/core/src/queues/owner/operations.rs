//! How operators inspect and change the queues of an owner.

use std::cmp::Reverse;
use std::ops::Range;

use bytes::Bytes;

use super::QueueOwner;
use super::bulk::has_reason;
use super::queue::{OwnedQueue, running_tasks, waiting_tasks};
use crate::mesh::{Awake, Time};
use crate::queues::sequences::ChangeSeq;

use crate::queues::context::Context;
use crate::queues::copy::{State, Task};
use crate::queues::{
    DeadTask, DropReason, Operated, Operation, QueueStats, RunningTask, Stats, WaitingTask,
};
use crate::wire::queues::TaskId;

impl QueueOwner {
    /// Applies an operation to this node's copy of a queue.
    pub(in crate::queues) fn operate(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        operation: Operation,
    ) -> Operated {
        let is_owner = context.owns(queue);
        let mut operated = Operated::default();
        match self.queues.get_mut(queue) {
            Some(owned) if is_owner => operated = owned.operate(context, operation),
            Some(owned) => operated = owned.operate_on_leftovers(context, operation),
            None => {
                let is_witnessed = context.notices.is_witnessed_by_all(queue, ChangeSeq::MAX);
                operated.is_partial = !is_witnessed || (is_owner && context.awaits_tasks(queue));
            }
        }

        if is_owner && operation == Operation::Delete {
            self.queues.retire_if_empty(context, queue);
            context
                .drops
                .acknowledge(queue, &[DropReason::NoRoom, DropReason::TooOld]);
        }
        let owner = Some(context.owner_of(queue));
        Operated { owner, ..operated }
    }

    /// Whether a queue's changes up to the number `change` have reached its replica, and the disks
    /// of both the owner and the replica.
    pub(in crate::queues) fn is_replicated(
        &self,
        context: &Context,
        queue: &[u8],
        change: ChangeSeq,
    ) -> bool {
        let owned = self.queues.get(queue);
        owned.is_none_or(|it| it.feeds().is_replicated(context, change))
    }

    /// Like [`Self::is_replicated`], but the replica may still lack older tasks.
    pub(in crate::queues) fn is_acked(
        &self,
        context: &Context,
        queue: &[u8],
        change: ChangeSeq,
    ) -> bool {
        let owned = self.queues.get(queue);
        owned.is_none_or(|it| it.feeds().acked_change(context) >= change)
    }

    /// The first `max` tasks of a queue that wait for a worker or for the end of a delay.
    pub(in crate::queues) fn waiting_tasks(
        &self,
        queue: &[u8],
        max: usize,
        now: Time,
    ) -> Vec<WaitingTask> {
        self.queues
            .get_active(queue)
            .into_iter()
            .flat_map(|it| waiting_tasks(it.store().iter(), now))
            .take(max)
            .collect()
    }

    pub(in crate::queues) fn ready_tasks(
        &self,
        queue: &[u8],
        max: usize,
        now: Time,
    ) -> Vec<WaitingTask> {
        let Some(store) = self.queues.get_active(queue).map(|it| it.store()) else {
            return Vec::new();
        };
        let tasks = store
            .iter()
            .filter(|(_, task)| !matches!(task.state(), State::Delayed(_)));
        // Stop after the last ready task, so that a long tail of delayed tasks is not searched.
        waiting_tasks(tasks, now)
            .take(max.min(store.ready()))
            .collect()
    }

    /// The delayed tasks of a queue that are due first, `max` at most.
    pub(in crate::queues) fn delayed_tasks(
        &self,
        queue: &[u8],
        max: usize,
        now: Time,
    ) -> Vec<WaitingTask> {
        let tasks = self
            .queues
            .get_active(queue)
            .into_iter()
            .flat_map(|it| it.store().delayed_tasks());
        waiting_tasks(tasks, now).take(max).collect()
    }

    /// The oldest tasks in flight of a queue, `max` at most.
    pub(in crate::queues) fn running_tasks(
        &self,
        queue: &[u8],
        max: usize,
        now: Time,
        awake: Awake,
    ) -> Vec<RunningTask> {
        let owned = self.queues.get_active(queue);
        owned.map_or_else(Vec::new, |it| running_tasks(it.store(), max, now, awake))
    }

    /// The dead letters of a queue whose reason contains a text, oldest first. Returns those in a
    /// range of that list, and its whole length.
    pub(in crate::queues) fn dead_tasks(
        &self,
        name: &[u8],
        reason: &str,
        range: Range<usize>,
        now: Time,
    ) -> (Vec<DeadTask>, usize) {
        let Some(store) = self.queues.get_active(name).map(|it| it.store()) else {
            return (Vec::new(), 0);
        };
        let matching = || {
            store
                .dead_tasks()
                .filter(|(_, task)| has_reason(task, reason))
        };
        let listed = matching().skip(range.start).take(range.len());
        let count = match reason {
            "" => store.dead(),
            _ => matching().count(),
        };
        let letters = listed.map(|(id, task)| dead_letter(id, task, now));
        (letters.collect(), count)
    }

    /// The dead letter with this id, if the queue has it.
    pub(in crate::queues) fn dead_task(
        &self,
        name: &[u8],
        id: TaskId,
        now: Time,
    ) -> Option<DeadTask> {
        let task = self.queues.get_active(name)?.store().get(id)?;
        (task.state() == State::Dead).then(|| dead_letter(id, task, now))
    }

    /// The queues that this node owns, sorted by name, `max` at most.
    pub(in crate::queues) fn list(&self, context: &Context, max: usize) -> Vec<QueueStats> {
        let queues = self.queues.active().take(max);
        queues.map(|it| self.stats_of(context, it)).collect()
    }

    /// The queues whose health this node reports: those that are in use, and of which no task has
    /// been handed off yet.
    fn in_service(&self) -> impl Iterator<Item = &OwnedQueue> {
        self.queues.active().filter(|it| it.moved_tasks() == 0)
    }

    /// The statistics of the `max` queues that most need an operator's attention. First come queues
    /// that are paused, whose workers keep failing, or that lack workers or a replica. Then come
    /// those with the most tasks.
    pub(in crate::queues) fn busiest(&self, context: &Context, max: usize) -> Vec<QueueStats> {
        let mut queues: Vec<&OwnedQueue> = self.in_service().collect();
        queues.sort_by_cached_key(|owned| Reverse(owned.urgency()));
        queues
            .into_iter()
            .take(max)
            .map(|it| self.stats_with_leftovers(context, it))
            .collect()
    }

    /// Also counts the tasks that a former owner has announced, because that node no longer
    /// reports the queue. Their states are unknown until all due ones have arrived.
    fn stats_with_leftovers(&self, context: &Context, owned: &OwnedQueue) -> QueueStats {
        let mut stats = self.stats_of(context, owned);
        let incoming = &context.incoming;
        let leftovers = incoming.reserved(owned.name()).items;
        if incoming.is_postponed(owned.name()) {
            stats.delayed += leftovers;
        } else if !incoming.awaits_ids(owned.name()) {
            stats.ready += leftovers;
        }
        stats
    }

    /// The `max` fullest queues, each with how full it is, from 0 to 1. At 1, the queue's pushers
    /// must wait for room.
    pub(in crate::queues) fn fullest(&self, context: &Context, max: usize) -> Vec<(Bytes, f64)> {
        let usage = |owned: &OwnedQueue| {
            let capacity = self
                .admission
                .capacity_of(context, &self.queues, owned.name());
            (owned.name().clone(), capacity.usage(owned.store()))
        };
        let mut queues: Vec<_> = self.queues.active().map(usage).collect();
        queues.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        queues.truncate(max);
        queues
    }

    /// The `max` queues in which a ready task has waited longest for a worker, each with that
    /// waiting time.
    pub(in crate::queues) fn oldest(&self, max: usize, now: Time) -> Vec<(Bytes, Time)> {
        let age = |it: &OwnedQueue| Some((it.name().clone(), it.store().longest_wait(now)?));
        let mut queues: Vec<_> = self.in_service().filter_map(age).collect();
        queues.sort_by_key(|(_, wait)| Reverse(*wait));
        queues.truncate(max);
        queues
    }

    pub(in crate::queues) fn longest_job(&self, context: &Context) -> Time {
        self.queues
            .active()
            .filter_map(|it| it.longest_job(context))
            .map(|it| it.age)
            .max()
            .unwrap_or_default()
    }

    pub(in crate::queues) fn longest_block(&self, context: &Context) -> Time {
        self.queues
            .active()
            .filter_map(|it| it.blocked_topic(context))
            .map(|it| it.age)
            .max()
            .unwrap_or_default()
    }

    pub(in crate::queues) fn longest_failure(&self, context: &Context) -> Time {
        let queues = self.queues.active();
        queues
            .filter_map(|it| it.failing_task(context))
            .map(|it| it.age)
            .max()
            .unwrap_or_default()
    }

    /// The queues that this node refuses, because it has too many queues.
    pub(in crate::queues) fn refused_queues(&self) -> impl Iterator<Item = &Bytes> {
        let refused = self.admission.refused_queues();
        refused.filter(|it| self.queues.get_active(it).is_none())
    }

    /// The statistics of the queue with this name, if this node has it.
    pub(in crate::queues) fn queue(&self, context: &Context, name: &[u8]) -> Option<QueueStats> {
        Some(self.stats_of(context, self.queues.get_active(name)?))
    }

    fn stats_of(&self, context: &Context, owned: &OwnedQueue) -> QueueStats {
        let capacity = self
            .admission
            .capacity_of(context, &self.queues, owned.name());
        QueueStats {
            is_full: capacity.is_full(owned.store()),
            is_stray: self.admission.is_stray(owned.name()),
            ..owned.stats(context)
        }
    }

    /// The counters and sizes of this owner's queues.
    pub(in crate::queues) fn stats(&self) -> Stats {
        let mut stats = Stats {
            queues: self.queues.active_len(),
            stray_queues: self.admission.strays(),
            open_bytes: self.queues.active().map(|it| it.store().open().bytes).sum(),
            counts: self.queues.past_counts(),
            ..Stats::default()
        };
        stats.counts.unclaimed += self.groups.unclaimed();
        self.queues.active().for_each(|it| it.add_to(&mut stats));
        stats
    }
}

fn dead_letter(id: TaskId, task: &Task, now: Time) -> DeadTask {
    DeadTask {
        id,
        attempts: task.attempt.failures(),
        body: task.body.clone(),
        reason: task.reason(),
        age: task.age(now),
    }
}
