//! Statistics of queues, for the console and for metrics.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::copy::QueueCopy;
use super::{BlockedTopic, DropReason, FailingTask, LongestJob, Queues};
use crate::copies::Moving;
use crate::memory::{RANGE_BYTES, Usage};
use crate::mesh::{ClientId, Instance, Time, WorkerId};
use crate::wire::queues::TaskId;
use crate::workers::OutboundStats;

/// The outcomes of tasks, counted since the node's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Deliveries of tasks to workers, including redeliveries.
    pub given: u64,
    /// Deliveries of tasks that a worker may have had before.
    pub again: u64,
    /// Tasks that were done.
    pub done: u64,
    /// Tasks that have become dead letters.
    pub dead: u64,
    /// Dead letters that were dropped to make room.
    pub dead_dropped: u64,
    /// Messages for a group that were dropped, because the group was full or had long been without
    /// subscribers.
    pub unclaimed: u64,
    /// Messages from PUSH sockets that were not valid tasks.
    pub refused: u64,
    /// Tasks that an operator has removed.
    pub purged: u64,
    /// Tasks that a cancellation has removed.
    pub cancelled: u64,
    /// Attempts at tasks that were ended by the queue's `time-limit`, although their workers still
    /// reported progress.
    pub expired: u64,
    /// Tasks that were dropped because of their `max-age`.
    pub too_old: u64,
}

/// The statistics of all work queues and groups at one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// How many tasks from this node's clients have been committed since the node's start.
    pub taken: u64,
    /// Tasks of this node's pushers that are not committed yet.
    pub uncommitted: usize,
    /// Clients of this node that are workers.
    pub workers: usize,
    /// Tasks of this node's queues that wait for a worker.
    pub ready: usize,
    /// Tasks that wait for the end of their delay.
    pub delayed: usize,
    /// Tasks that a worker has.
    pub given: usize,
    /// Dead letters.
    pub dead: usize,
    /// How many of the waiting and in-flight tasks are messages of groups.
    pub of_groups: usize,
    /// Ready tasks of queues without workers.
    pub unattended: usize,
    /// The bytes of all tasks in the queues that this node owns.
    pub bytes: usize,
    /// The bytes of committed tasks that are still to be done. They count against the node's memory
    /// budget, `limit_bytes`.
    pub open_bytes: usize,
    /// The node's budget for tasks, in bytes.
    pub limit_bytes: usize,
    /// Queues that this node owns, or is taking over from its replicas.
    pub queues: usize,
    /// The number of queues that were probably created by mistake: they have never had a worker,
    /// and their tasks have only one frame, the queue's name.
    pub stray_queues: usize,
    /// Queues without a complete replica.
    pub unreplicated: usize,
    /// Queues that an operator has paused.
    pub paused: usize,
    /// Queues in an outage, which means that their workers fail all tasks.
    pub outages: usize,
    /// The outcomes of the tasks.
    pub counts: Counts,
}

/// A worker's node, its client id, its credit, and how many tasks it has in flight.
pub type WorkerLoad = (Instance, ClientId, u32, usize);

/// A queue, as its owner knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueStats {
    /// The name of the queue.
    pub name: Bytes,
    /// Tasks that wait for a worker.
    pub ready: usize,
    /// Tasks that wait for the end of their delay.
    pub delayed: usize,
    /// Tasks that a worker has.
    pub given: usize,
    /// Dead letters.
    pub dead: usize,
    /// Tasks that are not committed yet.
    pub uncommitted: usize,
    /// Bytes of all tasks.
    pub bytes: usize,
    /// The node with the replica, and whether the replica is complete.
    pub replica: Option<(Instance, bool)>,
    /// Since when the queue has lacked a complete replica, although another live node could store
    /// one.
    pub unreplicated_since: Option<Time>,
    /// How many of the queue's two nodes, the owner and the replica's node, have a disk.
    pub disks: u8,
    /// Whether an operator has paused the queue.
    pub is_paused: bool,
    /// Whether the queue takes no more tasks.
    pub is_full: bool,
    /// Whether the queue was probably created by mistake: it has never had a worker, and its tasks
    /// have only one frame, the queue's name.
    pub is_stray: bool,
    /// For how long the queue's oldest ready task has waited.
    pub oldest: Option<Time>,
    /// For how long tasks may wait or keep failing before a finding warns of it, if the queue's
    /// rule sets `warn-after`.
    pub warn_after: Option<Time>,
    /// Set if the queue has had failures and no success for at least its `warn-after` time.
    pub failing: Option<FailingTasks>,
    /// When the current outage began, in which all tasks of the queue fail.
    pub outage_since: Option<Time>,
    /// The task that has been in flight for the longest time.
    pub longest_job: Option<LongestJob>,
    /// In a sticky group, the topic that has waited longest behind a failing message.
    pub blocked: Option<BlockedTopic>,
    /// The task that has been failing for the longest time.
    pub failing_task: Option<FailingTask>,
    /// Whether the queue has another owner by now, to which its workers have gone.
    pub is_moving_away: bool,
    /// The load of each worker.
    pub workers: Vec<WorkerLoad>,
    /// The workers that seem broken: they keep failing tasks that other workers then complete.
    pub broken: Vec<WorkerId>,
    /// The outcomes of the queue's tasks.
    pub counts: Counts,
}

/// Describes a queue whose tasks keep failing, with no success in between.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingTasks {
    /// For how long the queue's tasks have been failing without any success.
    pub time: Time,
    /// The reason of the last failure, if this owner knows it.
    pub reason: Bytes,
}

/// A dead letter: a task that failed too often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadTask {
    /// The id of the task.
    pub id: TaskId,
    /// How often the task has failed.
    pub attempts: u8,
    /// The task's payload, as ZMTP frames including their frame headers.
    pub body: Bytes,
    /// The error text of the task's last failure. It is empty if this owner knows none.
    pub reason: Bytes,
    /// The time since the task was first due.
    pub age: Time,
}

impl Queues {
    /// The queues that this node owns, sorted by name, `max` at most.
    pub fn list(&self, max: usize) -> Vec<QueueStats> {
        self.owner
            .list(&self.context, max)
            .into_iter()
            .map(|it| self.with_merges(it))
            .collect()
    }

    /// The statistics of the `max` queues that most need attention. First come those that are
    /// paused or fail all tasks, then those that lack workers or a replica, then those with the
    /// most tasks.
    pub fn busiest(&self, max: usize) -> Vec<QueueStats> {
        self.owner
            .busiest(&self.context, max)
            .into_iter()
            .map(|it| self.with_merges(it))
            .collect()
    }

    /// The names of the `max` fullest queues, each with the used fraction of its capacity, from 0
    /// to 1. At 1, the queue's pushers must wait.
    pub fn fullest(&self, max: usize) -> Vec<(Bytes, f64)> {
        self.owner.fullest(&self.context, max)
    }

    /// The `max` queues whose oldest ready tasks have waited longest, with these times.
    pub fn oldest(&self, max: usize, now: Time) -> Vec<(Bytes, Time)> {
        self.owner.oldest(max, now)
    }

    /// The age of the oldest task in flight, in the queues that this node owns.
    pub fn longest_job(&self) -> Time {
        self.owner.longest_job(&self.context)
    }

    /// The longest time for which a topic of a sticky group has waited behind a failing message.
    pub fn longest_block(&self) -> Time {
        self.owner.longest_block(&self.context)
    }

    /// The longest time for which a task has kept failing.
    pub fn longest_failure(&self) -> Time {
        self.owner.longest_failure(&self.context)
    }

    /// Each queue for which this node has uncommitted tasks, and for how long they have waited
    /// without a commit.
    pub fn waiting_pushes(&self, now: Time) -> impl Iterator<Item = (&Bytes, Time)> {
        self.pushes.waits(self.context.mesh.awake_time(now))
    }

    /// The queues that have recently dropped tasks for the reason `why`, each with its number of
    /// dropped tasks.
    pub fn drops(&self, why: DropReason, now: Time) -> Vec<(Bytes, u64)> {
        self.context.drops.recent(why, now)
    }

    /// The names of the queues that this node refuses to create, because it has reached its limit
    /// of queues.
    pub fn refused(&self) -> impl Iterator<Item = &Bytes> {
        self.owner.refused_queues()
    }

    /// The statistics of the queue with this name, if this node has it.
    pub fn queue(&self, name: &[u8]) -> Option<QueueStats> {
        Some(self.with_merges(self.owner.queue(&self.context, name)?))
    }

    /// A promoted replica may be the only copy of its tasks. The owned queue does not know of them
    /// until their merge begins, and so can take its own replica for complete.
    fn with_merges(&self, mut stats: QueueStats) -> QueueStats {
        if let Some((_, is_complete)) = &mut stats.replica {
            *is_complete &= !self.replicas.spares().is_merging(&stats.name);
        }
        stats
    }

    /// How many tasks and group messages a worker's connection has been sent, and how many still
    /// wait to be written to it.
    pub fn outbound_stats(&self, client: ClientId) -> OutboundStats {
        self.workers.outbound_stats(client)
    }

    /// The queues that a client works for, sorted by name.
    pub fn queues_of(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.workers.queues_of(client).map(|it| &it[..])
    }

    /// The dead letters of a queue, oldest first, `max` at most.
    pub fn dead_tasks(&self, name: &[u8], max: usize) -> Vec<DeadTask> {
        let (tasks, _) = self.find_dead_tasks(name, "", 0..max, self.context.now);
        tasks
    }

    /// The dead letters of a queue whose reason contains a text, oldest first. Returns those in a
    /// range of that list, and its whole length.
    pub fn find_dead_tasks(
        &self,
        name: &[u8],
        reason: &str,
        range: Range<usize>,
        now: Time,
    ) -> (Vec<DeadTask>, usize) {
        self.owner.dead_tasks(name, reason, range, now)
    }

    /// The dead letter with this id, if the queue has it.
    pub fn dead_task(&self, name: &[u8], id: TaskId) -> Option<DeadTask> {
        self.owner.dead_task(name, id, self.context.now)
    }

    /// The bodies of a queue's tasks in all its copies at this node.
    pub fn stored_tasks(&self, name: &Bytes) -> Vec<Bytes> {
        let spares = self.replicas.spares().of_queue(name);
        self.replicas
            .of_queue(name)
            .into_iter()
            .chain(spares)
            .flat_map(|(copy, former)| former.stores().iter().chain([&copy.store]))
            .chain(self.owner.copy_of(name).map(|it| &it.store))
            .flat_map(|it| it.iter())
            .map(|(_, task)| task.body.clone())
            .collect()
    }

    /// The statistics of all work queues and groups at this node.
    pub fn stats(&self) -> Stats {
        let mut stats = self.owner.stats();
        stats.workers = self.workers.len();
        let merging = self.replicas.spares().unmerged_amounts();
        for queue in merging.map(|(queue, _)| queue).collect::<BTreeSet<_>>() {
            match self.owner.queue(&self.context, queue) {
                None => {
                    stats.queues += 1;
                    stats.unreplicated += 1;
                }
                // The owner has already counted the queues without a complete replica.
                Some(owned) => {
                    let has_complete_replica =
                        owned.replica.is_some_and(|(_, is_complete)| is_complete);
                    if has_complete_replica {
                        stats.unreplicated += 1;
                    }
                }
            }
        }
        stats.limit_bytes = self.context.limits.all_bytes;
        stats.counts.add(self.context.drops.counts());
        self.pushes.add_to(&mut stats);
        stats
    }

    /// The count and size of the tasks that this node has yet to hand off or replicate, and of
    /// those that it stores in replicas for other owners.
    pub fn moving(&self) -> Moving {
        let mut moving = self.owner.moving();
        moving.replicas = self.replicas.amount();
        for (queue, left) in self.replicas.spares().unmerged_amounts() {
            if !self.context.owns(queue) {
                moving.handing_off = moving.handing_off + left;
            } else if self.context.replica_of(queue).is_some() {
                moving.unreplicated = moving.unreplicated + left;
            }
        }
        moving
    }

    pub(crate) fn key_bytes(&self) -> usize {
        self.copies().map(QueueCopy::key_bytes).sum()
    }

    /// The memory use and the limit of each of the queues' tables, such as finished ids and
    /// replicas.
    pub(crate) fn tables(&self) -> Vec<Usage> {
        let context = &self.context;
        let limits = &self.context.limits;
        let witnessed = context.witnessed.copies().map(|(_, copy)| copy);
        let finished = self
            .copies()
            .chain(witnessed)
            .map(QueueCopy::finished_bytes)
            .sum();
        let max_finished = context.budgets.ranges() * RANGE_BYTES;
        let max_replicated = limits.all_bytes.saturating_add(limits.all_dead_bytes);
        let mut tables = vec![
            Usage::new("finished_ids", finished, max_finished),
            Usage::new("replicas", self.replicas.bytes(), max_replicated),
        ];
        let large = |limit| Usage::new("large_tasks", self.owner.oversized_bytes(), limit);
        tables.extend(context.budgets.large_task_bytes().map(large));
        tables.extend(self.pushes.tables(limits.uncommitted_bytes));
        tables
    }

    fn copies(&self) -> impl Iterator<Item = &QueueCopy> {
        self.owner.copies().chain(self.replicas.copies())
    }

    /// The approximate memory of all queues and replicas at a node.
    pub(crate) fn held_bytes(&self) -> usize {
        self.owner.copies().map(QueueCopy::bytes).sum::<usize>() + self.replicas.bytes()
    }
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.given += other.given;
        self.again += other.again;
        self.done += other.done;
        self.dead += other.dead;
        self.dead_dropped += other.dead_dropped;
        self.unclaimed += other.unclaimed;
        self.refused += other.refused;
        self.purged += other.purged;
        self.cancelled += other.cancelled;
        self.expired += other.expired;
        self.too_old += other.too_old;
    }
}
