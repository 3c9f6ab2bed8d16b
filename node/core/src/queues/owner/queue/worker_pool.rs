//! The worker pool of a queue, at its owner, which chooses the worker for each task.

mod record;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

pub(super) use self::record::Record;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time, WorkerId};
use crate::queues::copy::{State, Store};
use crate::queues::sequences::DeliverySeq;
use crate::wire::queues::{Affinity, ReportedTask, TaskId};

/// The most bytes of one queue's tasks that a worker may have in flight. With more, one worker
/// would hoard tasks that others could run, and it could be disconnected for having too many unread
/// bytes.
const MAX_BYTES: usize = 64 << 20;

/// The properties of a task that decide whether a worker can accept it: its size, and whether it
/// must run alone.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) bytes: usize,
    /// A worker has crashed while it had this task, so the task must be its next worker's only
    /// task. Another crash then shows that this task is the cause, and harms no other task.
    pub(super) is_suspect: bool,
}

impl Load {
    pub(super) fn of(store: &Store, id: TaskId) -> Self {
        Self {
            bytes: store.cost(id),
            is_suspect: store.notes().of(id).is_suspect,
        }
    }
}

/// A worker of one queue, as the owner knows it.
#[derive(Debug, Default)]
pub(super) struct Worker {
    pub(super) credit: u32,
    /// The tasks in flight at this worker, each with the sequence number that the owner gave its
    /// delivery.
    tasks: HashMap<TaskId, (DeliverySeq, Load), FixedState>,
    /// For each task on which the worker has reported progress, the redelivery mark (the attempt
    /// number) that it has named.
    marks: HashMap<TaskId, u8, FixedState>,
    /// The bytes of all the worker's tasks.
    bytes: usize,
    /// How many of the worker's tasks are suspected of crashing workers.
    suspects: usize,
    /// The worker gets no new tasks until it is idle, so that it can then run a task alone that is
    /// suspected of crashing workers.
    is_draining: bool,
    /// A new session to the worker's node has begun since the worker last registered. If its next
    /// registration omits a delivered task, that task was lost with the old session, and is not
    /// just in transit.
    pub(super) is_link_new: bool,
    /// The value of the pool's delivery counter when this worker last got a task. Among equally
    /// busy workers, the one with the lowest value is next.
    picked: u64,
    affinity: Affinity,
    /// The worker does not ack tasks, so a task counts as done once it is written to the worker's
    /// socket.
    pub(super) silent: bool,
    /// The worker has had a task for too long, and has not reported anything since.
    is_late: bool,
    pub(super) record: Record,
}

impl Worker {
    pub(super) fn new(credit: u32, affinity: Affinity, silent: bool) -> Self {
        Self {
            credit,
            affinity,
            silent,
            ..Self::default()
        }
    }

    /// The tasks in flight at this worker, each with the sequence number that the owner gave its
    /// delivery.
    pub(super) fn tasks(&self) -> impl Iterator<Item = (TaskId, DeliverySeq)> {
        self.tasks.iter().map(|(id, (number, _))| (*id, *number))
    }

    /// The task that the worker has had longest.
    pub(super) fn first(&self) -> Option<TaskId> {
        let first = self
            .tasks
            .iter()
            .min_by_key(|(id, (number, _))| (*number, **id));
        first.map(|(id, _)| *id)
    }

    /// Whether the worker gets no message while it has another one of the same topic.
    pub(super) fn is_serial(&self) -> bool {
        self.affinity == Affinity::Serial
    }

    pub(super) fn busy(&self) -> usize {
        self.tasks.len()
    }

    /// The sequence number of the delivery that gave task `id` to this worker, or `None` if the
    /// worker does not have the task.
    pub(super) fn number(&self, id: TaskId) -> Option<DeliverySeq> {
        self.tasks.get(&id).map(|(number, _)| *number)
    }

    /// Whether the worker has task `id`. If `mark` is set, the worker's reports of progress must
    /// also have named that redelivery mark (attempt number).
    pub(super) fn holds(&self, id: TaskId, mark: Option<u8>) -> bool {
        self.tasks.contains_key(&id) && mark.is_none_or(|it| self.mark(id) == Some(it))
    }

    pub(super) fn mark(&self, id: TaskId) -> Option<u8> {
        self.marks.get(&id).copied()
    }

    pub(super) fn note_mark(&mut self, task: ReportedTask) {
        if self.tasks.contains_key(&task.id) {
            self.marks.insert(task.id, task.mark);
        }
    }

    pub(super) fn give(&mut self, id: TaskId, number: DeliverySeq, load: Load) {
        self.remove_task(id);
        self.bytes += load.bytes;
        self.suspects += usize::from(load.is_suspect);
        self.is_draining = false;
        self.tasks.insert(id, (number, load));
    }

    /// Removes a task from the worker, which frees its credit.
    pub(super) fn remove_task(&mut self, id: TaskId) {
        if let Some((_, load)) = self.tasks.remove(&id) {
            if !self.marks.is_empty() {
                self.marks.remove(&id);
            }
            self.bytes -= load.bytes;
            self.suspects -= usize::from(load.is_suspect);
            invariant("a worker without tasks has no load", || {
                !self.tasks.is_empty() || self.bytes + self.suspects + self.marks.len() == 0
            });
        }
    }

    /// Whether the worker can accept a task with this `load` now. An idle worker accepts a task of
    /// any size.
    pub(super) fn takes(&self, load: Load) -> bool {
        let may_share = !load.is_suspect && !self.is_for_suspects();
        let has_room = self.tasks.is_empty() || may_share && self.bytes + load.bytes <= MAX_BYTES;
        has_room && self.has_credit()
    }

    pub(super) fn has_credit(&self) -> bool {
        self.tasks.len() < self.credit as usize
    }

    pub(super) fn is_late(&self) -> bool {
        self.is_late
    }

    /// Whether this worker, whose id is `me`, seems stuck. It does if it has reported nothing since
    /// a task timed out (`is_late`), or if it only has tasks that `store` no longer assigns to it.
    /// The second test is needed because a new registration or a new owner resets `is_late`.
    pub(super) fn is_hung(&self, me: WorkerId, store: &Store) -> bool {
        let is_own = |id: &TaskId| match store.state(*id) {
            Some(State::Given(by, _)) => by.is_none_or(|it| it == me),
            _ => false,
        };
        self.is_late || !self.tasks.is_empty() && !self.tasks.keys().any(is_own)
    }

    pub(super) fn is_for_suspects(&self) -> bool {
        self.suspects > 0 || self.is_draining
    }
}

/// The workers to which the owner can deliver the tasks of one queue.
///
/// **Invariant:** `free` contains exactly the workers with credit left, and their sort keys there
/// are up to date.
#[derive(Debug, Default)]
pub(in crate::queues::owner) struct WorkerPool {
    workers: BTreeMap<WorkerId, Worker>,
    /// The workers with credit left. Those with the fewest tasks come first, and among them the
    /// worker that has waited longest for a task.
    free: BTreeSet<Rank>,
    /// How many workers have asked that all messages of one topic go to the same worker.
    sticky: usize,
    /// How many deliveries this pool has made.
    picked: u64,
    /// Increases when a worker is added or removed, lets a task time out, or reports again after
    /// that. A group's topics must then be assigned to workers anew.
    version: u64,
    /// The workers that may be able to take a message again, because they have changed since the
    /// last search for a deliverable message and have credit left. Only filled for a group that
    /// delivers each topic to one worker.
    changed: BTreeSet<WorkerId>,
}

impl WorkerPool {
    pub(in crate::queues::owner) fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    /// A number that changes when a worker is added or removed, lets a task time out, or reports
    /// again after that. A cached assignment of topics to workers is valid while it stays the same.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<WorkerId> {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn is_any_sticky(&self) -> bool {
        self.sticky > 0
    }

    pub(super) fn get(&self, worker_id: &WorkerId) -> Option<&Worker> {
        self.workers.get(worker_id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&WorkerId, &Worker)> {
        self.workers.iter()
    }

    /// The workers that are clients of a node.
    pub(in crate::queues::owner) fn of_node(&self, node: Instance) -> Vec<WorkerId> {
        let worker_ids = self
            .workers
            .range((node, ClientId(0))..)
            .map(|(worker_id, _)| *worker_id);
        worker_ids
            .take_while(|(worker_node, _)| *worker_node == node)
            .collect()
    }

    /// Adds a worker. Among workers with equally many tasks, its turn comes last.
    pub(super) fn insert(&mut self, worker_id: WorkerId, mut worker: Worker) {
        self.remove(&worker_id);
        worker.picked = self.picked;
        self.version += 1;
        self.sticky += usize::from(worker.affinity != Affinity::None);
        self.workers.insert(worker_id, worker);
        self.change(&worker_id, |_| {});
    }

    pub(super) fn remove(&mut self, worker_id: &WorkerId) -> Option<Worker> {
        let worker = self.workers.remove(worker_id)?;
        self.free.remove(&rank(*worker_id, &worker));
        self.version += 1;
        self.sticky -= usize::from(worker.affinity != Affinity::None);
        invariant("a removed worker is neither free nor sticky", || {
            self.free.len().max(self.sticky) <= self.workers.len()
        });
        self.changed.remove(worker_id);
        Some(worker)
    }

    /// Applies `change` to a worker, and updates the worker's position in the order in which free
    /// workers get tasks.
    pub(super) fn change(&mut self, worker_id: &WorkerId, change: impl FnOnce(&mut Worker)) {
        if let Some(worker) = self.workers.get_mut(worker_id) {
            self.free.remove(&rank(*worker_id, worker));
            change(worker);
            if worker.has_credit() {
                self.free.insert(rank(*worker_id, worker));
                if self.sticky > 0 {
                    self.changed.insert(*worker_id);
                }
            }
        }
    }

    /// Sets whether a worker is late. It becomes late when one of its tasks times out, and is on
    /// time again with its next report.
    pub(super) fn note_late(&mut self, worker_id: &WorkerId, is_late: bool) {
        if let Some(worker) = self.workers.get_mut(worker_id)
            && worker.is_late != is_late
        {
            worker.is_late = is_late;
            self.version += 1;
        }
    }

    /// Gives a worker no further task until it is idle.
    pub(super) fn drain(&mut self, worker_id: &WorkerId) {
        self.change(worker_id, |it| it.is_draining = true);
    }

    /// The workers with credit left. Those with the fewest tasks come first, and among them the one
    /// that has waited longest.
    pub(super) fn free(&self) -> impl Iterator<Item = (WorkerId, &Worker)> {
        self.free
            .iter()
            .map(|it| (it.worker_id, &self.workers[&it.worker_id]))
    }

    /// The least busy worker that can take a task with this load.
    pub(super) fn choose(&self, load: Load) -> Option<WorkerId> {
        self.free()
            .find(|(_, worker)| worker.takes(load))
            .map(|(id, _)| id)
    }

    /// Assigns a task to a worker. `number` is the sequence number of this delivery.
    pub(super) fn give(
        &mut self,
        worker_id: &WorkerId,
        id: TaskId,
        number: DeliverySeq,
        load: Load,
    ) {
        self.picked += 1;
        let picked = self.picked;
        let was_settled = self.sticky > 0 && !self.changed.contains(worker_id);
        self.change(worker_id, |worker| {
            invariant("a delivery fits its worker's credit", || worker.takes(load));
            worker.picked = picked;
            worker.give(id, number, load);
        });
        // Undo the entry in `changed` that the call above has made, to avoid a needless search for
        // messages for this worker. With one more task, the worker cannot accept any message that
        // it could not accept before.
        if was_settled {
            self.changed.remove(worker_id);
        }
    }

    /// Notes that worker `by` has done these tasks. For each worker that has failed them before,
    /// this counts as evidence that it is broken. It does not count if `by` was failing until now,
    /// too, because that suggests a common cause.
    pub(super) fn note_done(&mut self, by: &WorkerId, store: &Store, tasks: &[TaskId]) {
        let Some(worker) = self.workers.get_mut(by) else {
            return;
        };

        let has_recovered = worker.record.is_failing();
        worker.record.note_done();
        if has_recovered {
            return;
        }

        for task in tasks.iter().filter_map(|id| store.get(*id)) {
            if let Some(tried) = &task.tried
                && !task.tried_by().contains(by)
            {
                for worker_id in task.tried_by() {
                    if let Some(worker) = self.workers.get_mut(worker_id) {
                        worker.record.note_done_elsewhere(tried.since);
                    }
                }
            }
        }
    }

    /// Notes that worker `by` has failed a task. Returns whether the worker is to blame rather than
    /// the task: it keeps failing tasks that others can do, and a healthy worker exists.
    pub(super) fn note_failure(&mut self, by: &WorkerId, now: Time) -> bool {
        let Some(worker) = self.workers.get_mut(by) else {
            return false;
        };
        worker.record.note_failure(now);
        worker.record.is_broken() && self.healthy(Time::ZERO).next().is_some()
    }

    /// Whether the healthy workers are at least as many as the failing workers. `since` is when
    /// tasks began to fail.
    pub(super) fn is_mostly_healthy(&self, since: Time) -> bool {
        let failing = self.workers.values().filter(|it| it.record.is_failing());
        self.healthy(since).count() >= failing.count().max(1)
    }

    /// Discards the evidence that single workers are broken. Called after an outage, in which the
    /// workers have failed their tasks for a common cause.
    pub(super) fn excuse_all(&mut self, now: Time) {
        for worker in self.workers.values_mut() {
            worker.record.excuse(now);
        }
    }

    fn healthy(&self, since: Time) -> impl Iterator<Item = &Worker> {
        self.workers
            .values()
            .filter(move |it| !it.is_late && it.record.is_trusted(since))
    }
}

/// The sort key that decides which free worker gets the next task: fewest tasks first, then longest
/// wait. Workers that do not ack count as having no tasks, and so take turns, because the owner
/// cannot see how busy they are.
fn rank(worker_id: WorkerId, worker: &Worker) -> Rank {
    let load = if worker.silent { 0 } else { worker.tasks.len() };
    Rank {
        load,
        picked: worker.picked,
        worker_id,
    }
}

/// Orders the workers with credit left. The lowest rank gets the next task.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    load: usize,
    picked: u64,
    worker_id: WorkerId,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker(client: u32) -> WorkerId {
        (Instance(1), ClientId(client))
    }

    fn task(number: u64) -> TaskId {
        TaskId { origin: 1, number }
    }

    fn load(bytes: usize) -> Load {
        let is_suspect = false;
        Load { bytes, is_suspect }
    }

    /// The workers that are picked for successive tasks of these sizes.
    fn picked(pool: &mut WorkerPool, sizes: &[usize]) -> Vec<Option<u32>> {
        let numbered = sizes.iter().zip(pool.picked + 1..);
        let pick = |(bytes, number): (&usize, u64)| {
            let worker_id = pool.choose(load(*bytes))?;
            pool.give(&worker_id, task(number), DeliverySeq(number), load(*bytes));
            Some(worker_id.1.0)
        };
        numbered.map(pick).collect()
    }

    #[test]
    fn the_least_busy_worker_that_has_waited_longest_is_next() {
        let mut pool = WorkerPool::default();
        pool.insert(worker(1), Worker::new(2, Affinity::None, false));
        pool.insert(worker(2), Worker::new(3, Affinity::None, false));
        let all = [1, 2, 1, 2, 2].map(Some);
        assert_eq!(picked(&mut pool, &[1; 5]), all);
        assert_eq!(pool.choose(load(1)), None);
        pool.change(&worker(2), |it| it.remove_task(task(2)));
        pool.change(&worker(1), |it| it.remove_task(task(1)));
        assert_eq!(picked(&mut pool, &[1; 3]), [Some(1), Some(2), None]);
    }

    #[test]
    fn a_worker_has_64_mib_at_most_or_one_task() {
        let mut pool = WorkerPool::default();
        pool.insert(worker(1), Worker::new(100, Affinity::None, false));
        let mib = 1 << 20;
        assert_eq!(picked(&mut pool, &[60 * mib, 5 * mib]), [Some(1), None]);
        assert_eq!(picked(&mut pool, &[4 * mib, 1]), [Some(1), None]);
        pool.insert(worker(2), Worker::new(100, Affinity::None, false));
        assert_eq!(picked(&mut pool, &[200 * mib, 1]), [Some(2), None]);
    }
}
