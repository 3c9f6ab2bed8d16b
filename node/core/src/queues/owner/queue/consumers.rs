//! The workers of a queue at its owner: their registrations, and the tasks that they have.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;

use super::chores::Chores;
use super::delivery::{self, Recipients};
use super::outage::Outage;
use super::replicated::ReplicatedCopy;
use super::sticky::Sticky;
use super::worker_pool::{Load, Record, Worker, WorkerPool};
use crate::invariants::invariant;
use crate::mesh::{Instance, WorkerId};
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::State;
use crate::queues::sequences::DeliverySeq;
use crate::wire::queues::{Job, Message, Registration, ReportedTask, TaskId};

/// The workers of one queue, including those that accept no more tasks.
///
/// **Invariant:** a worker with a credit above 0 is in `pool`, any other worker can only be in
/// `leaving`, and no worker is in both. If a worker's node dies or no longer lists some of the
/// worker's tasks, these tasks are returned as [`Lost`], for redelivery.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    pool: WorkerPool,
    /// The workers that accept no new tasks now, but that still have unfinished tasks or will soon
    /// accept tasks again.
    leaving: BTreeMap<WorkerId, Leaving>,
    sticky: Sticky,
}

/// A worker that takes no more tasks.
#[derive(Debug, Default)]
struct Leaving {
    /// The tasks that the worker still has.
    tasks: HashSet<TaskId>,
    /// The worker accepts no tasks only for the moment, because its node is about to stop or the
    /// worker has too much to read.
    resumes_soon: bool,
    /// The worker does not ack tasks, so a task counts as done once it is written to the worker's
    /// socket.
    is_silent: bool,
}

/// Tasks that must be redelivered: their worker no longer has them, but has not reported them as
/// done or failed.
#[derive(Debug)]
#[must_use = "these tasks must be redelivered"]
pub(super) struct Lost {
    pub(super) worker_id: WorkerId,
    /// The lost tasks, sorted by their ids.
    pub(super) tasks: Vec<TaskId>,
    /// The oldest task that the worker had, which may have been lost because it took too long.
    /// `None` if the tasks were lost because a link or the worker's node failed.
    pub(super) first: Option<TaskId>,
}

impl Consumers {
    pub(super) fn pool(&self) -> &WorkerPool {
        &self.pool
    }

    pub(super) fn pool_mut(&mut self) -> &mut WorkerPool {
        &mut self.pool
    }

    /// All workers, including those that accept no more tasks.
    pub(super) fn ids(&self) -> impl Iterator<Item = WorkerId> {
        self.pool
            .iter()
            .map(|(worker_id, _)| worker_id)
            .chain(self.leaving.keys())
            .copied()
    }

    pub(super) fn has(&self, worker_id: &WorkerId, id: TaskId) -> bool {
        let worker = self.pool.get(worker_id);
        let leaving = self.leaving.get(worker_id);
        worker.is_some_and(|it| it.number(id).is_some())
            || leaving.is_some_and(|it| it.tasks.contains(&id))
    }

    pub(super) fn oldest_task(&self, worker_id: &WorkerId) -> Option<TaskId> {
        match self.pool.get(worker_id) {
            Some(worker) => worker.first(),
            None => self.leaving.get(worker_id)?.tasks.iter().min().copied(),
        }
    }

    /// Whether any worker takes tasks, still has some, or will take some soon.
    pub(super) fn is_any_active(&self) -> bool {
        let mut leaving = self.leaving.values();
        !self.pool.is_empty() || leaving.any(|it| it.resumes_soon || !it.tasks.is_empty())
    }

    /// Whether task `id` is assigned to this worker, and the worker does not ack tasks. The task
    /// then still waits to be written to the worker's socket, because that write would finish it.
    pub(super) fn is_unwritten(&self, worker_id: &WorkerId, id: TaskId) -> bool {
        let worker = self.pool.get(worker_id);
        let leaving = self.leaving.get(worker_id);
        worker.is_some_and(|it| it.silent && it.number(id).is_some())
            || leaving.is_some_and(|it| it.is_silent && it.tasks.contains(&id))
    }

    /// Flags the `slow` workers as late. If another worker is idle, also asks their nodes to return
    /// the tasks that are not yet written to their sockets. A queue's only worker keeps its tasks,
    /// so that they stay in order.
    pub(super) fn recall(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        slow: BTreeSet<WorkerId>,
    ) {
        for (node, worker) in slow {
            self.pool.note_late(&(node, worker), true);
            if self.pool.iter().any(|(_, it)| it.busy() == 0) {
                let queue = queue.clone();
                context.send(node, Message::Job(Job::Recall { queue, worker }));
            }
        }
    }

    /// Adds, updates or removes a worker according to the registration that its `node` has sent.
    /// Returns the tasks that the worker has lost, which must be redelivered.
    pub(super) fn register(
        &mut self,
        context: &Context,
        copy: &mut ReplicatedCopy,
        node: Instance,
        registration: Registration,
    ) -> Lost {
        let is_owner = context.owns(copy.name());
        let now = context.now;
        let worker_id = (node, registration.worker);
        let credit = registration.credit;
        let holding: HashSet<TaskId> = registration.holding.into_iter().collect();
        let leaving_tasks = self.leaving.remove(&worker_id).unwrap_or_default().tasks;
        if credit == 0 && is_owner && (registration.leaves || !holding.is_empty()) {
            let leaving = Leaving {
                tasks: holding.clone(),
                resumes_soon: registration.leaves,
                is_silent: registration.silent,
            };
            self.leaving.insert(worker_id, leaving);
        }
        let mut worker = Worker::new(credit, registration.affinity, registration.silent);
        let before = self.pool.remove(&worker_id);
        worker.record = before.as_ref().map_or(Record::new(now), |it| it.record);
        let before = before.unwrap_or_default();

        let mut lost: Vec<TaskId> = leaving_tasks.difference(&holding).copied().collect();
        for (id, number) in before.tasks().filter(|(id, _)| !holding.contains(id)) {
            if before.is_link_new || number <= DeliverySeq(registration.heard) {
                lost.push(id);
            } else {
                // Keep the task assigned to the worker. The registration does not list it only
                // because the delivery is still on its way to the worker's node.
                worker.give(id, number, Load::of(copy.store(), id));
            }
        }
        let mut held: Vec<TaskId> = holding.into_iter().collect();
        held.sort_unstable();
        for id in held {
            let number = before.number(id).unwrap_or(DeliverySeq::ZERO);
            worker.give(id, number, Load::of(copy.store(), id));
            let Some(task) = copy.store().get(id) else {
                // Set no state, because this copy lacks the task. The task still uses the worker's
                // credit, because it may yet arrive in a hand-off from the former owner.
                continue;
            };

            let is_reported = copy.store().notes().of(id).progress.is_some();
            let since = match task.state() {
                State::Given(Some(by), since) if by == worker_id => since,
                // Assign a delivered task whose worker is unknown to this worker. But if progress
                // was reported on the task, wait for a later message, which tells by the redelivery
                // mark whether those reports came from this worker.
                State::Given(None, since) if !is_reported => since,
                // Assign a waiting task, unless it has already failed or timed out at this worker.
                State::Ready | State::Later(_) if !task.tried_by().contains(&worker_id) => {
                    context.awake_time()
                }
                // Leave all other tasks unchanged. Above all, take no task from another worker: a
                // failure at the registering worker would then end the other worker's attempt.
                _ => continue,
            };

            let by = (credit > 0 || is_owner).then_some(worker_id);
            copy.states().set(id, State::Given(by, since));
        }
        if credit > 0 {
            self.pool.insert(worker_id, worker);
        }
        let first = before.first().filter(|_| !before.is_link_new);
        Lost::new(worker_id, lost, first)
    }

    /// Removes the workers whose nodes have died or left. Returns the tasks of each, for
    /// redelivery.
    pub(super) fn remove_lost(&mut self, context: &Context) -> Vec<Lost> {
        let is_gone = |(node, _): &WorkerId| !context.mesh.is_live(*node);
        let leaving: Vec<WorkerId> = self.leaving.keys().copied().filter(is_gone).collect();
        let workers: Vec<WorkerId> = self
            .pool
            .iter()
            .map(|(worker_id, _)| *worker_id)
            .filter(is_gone)
            .collect();
        let mut lost = Vec::new();
        for worker_id in leaving {
            let leaving = self.leaving.remove(&worker_id).unwrap_or_default();
            lost.push(Lost::new(worker_id, Vec::from_iter(leaving.tasks), None));
        }
        for worker_id in workers {
            let worker = self.pool.remove(&worker_id).unwrap_or_default();
            let tasks = worker.tasks().map(|(id, _)| id).collect();
            lost.push(Lost::new(worker_id, tasks, None));
        }
        lost
    }

    /// Notes for each worker at `peer` that a new session to that node has begun. If the worker's
    /// next registration omits a delivered task, that task then counts as lost, not as still in
    /// transit.
    pub(super) fn handle_link_up(&mut self, peer: Instance) {
        for worker_id in self.pool.of_node(peer) {
            self.pool.change(&worker_id, |it| it.is_link_new = true);
        }
    }

    /// Stops deliveries to a worker until it registers again. Called when the worker's node returns
    /// tasks that it could not pass to the worker.
    pub(super) fn suspend(&mut self, worker_id: &WorkerId) {
        self.pool.remove(worker_id);
    }

    /// Whether a worker that does not ack takes no tasks for the moment. That holds for all its
    /// queues, but their registrations arrive one by one.
    pub(super) fn is_catching_up(&self, worker_id: &WorkerId) -> bool {
        let leaving = self.leaving.get(worker_id);
        leaving.is_some_and(|it| it.is_silent && it.resumes_soon)
    }

    /// Gives ready tasks to the workers with credit left: see [`delivery::give`].
    pub(super) fn give(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        outage: &Outage,
        chores: &Chores,
        counts: &mut Counts,
        max: usize,
    ) -> usize {
        let recipients = Recipients {
            workers: &mut self.pool,
            sticky: &mut self.sticky,
        };
        delivery::give(context, copy, recipients, outage, chores, counts, max)
    }

    /// Adds a running task to the tasks of a worker that has got it earlier, for example before a
    /// reconnect. The worker needs no free credit for that.
    pub(super) fn reclaim(&mut self, worker_id: WorkerId, id: TaskId, load: Load) {
        match self.pool.get(&worker_id) {
            Some(worker) if worker.number(id).is_some() => {}
            Some(_) => self
                .pool
                .change(&worker_id, |it| it.give(id, DeliverySeq::ZERO, load)),
            None => {
                self.leaving.entry(worker_id).or_default().tasks.insert(id);
            }
        }
    }

    /// Remembers the redelivery mark (the attempt number) that a worker has named in its report
    /// about a task. The mark shows which delivery of the task the worker is running.
    pub(super) fn note_mark(&mut self, worker_id: &WorkerId, task: ReportedTask) {
        self.pool.change(worker_id, |it| it.note_mark(task));
    }

    /// Clears the flag that a worker gets when one of its tasks times out. Called for each report
    /// of the worker, which shows that it is not stuck.
    pub(super) fn note_on_time(&mut self, worker_id: &WorkerId) {
        self.pool.note_late(worker_id, false);
    }

    /// Flags a worker as late, because task `id` has timed out there. The task keeps using the
    /// worker's credit. Only a worker that accepts no more tasks has the task removed from its
    /// list.
    pub(super) fn note_late(&mut self, worker_id: &WorkerId, id: TaskId) {
        self.pool.note_late(worker_id, true);
        self.take_from_leaving(worker_id, &[id]);
    }

    /// Frees the credit that these tasks use at a worker, because it has reported them as done or
    /// failed. The worker also stops counting as stuck.
    pub(super) fn take_from(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        self.note_on_time(worker_id);
        self.pool.change(worker_id, |worker| {
            for id in tasks {
                worker.remove_task(*id);
            }
        });
        self.take_from_leaving(worker_id, tasks);
    }

    /// Frees the credit that a finished task uses at its worker. `state` is the task's last state,
    /// which names the worker if that is known.
    pub(super) fn release(&mut self, id: TaskId, state: State) {
        if let State::Given(Some(worker_id), _) = state {
            self.pool
                .change(&worker_id, |worker| worker.remove_task(id));
            self.take_from_leaving(&worker_id, &[id]);
        } else {
            // Remove the task from all workers. A former owner may have delivered it, so its worker
            // is unknown.
            let workers = self.pool.iter().map(|(worker_id, _)| *worker_id);
            for worker_id in workers.collect::<Vec<_>>() {
                self.pool
                    .change(&worker_id, |worker| worker.remove_task(id));
            }
        }
    }

    /// Removes these tasks from a worker that accepts no new tasks. Forgets the worker after its
    /// last task, unless it will soon accept tasks again.
    fn take_from_leaving(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        if let Some(leaving) = self.leaving.get_mut(worker_id) {
            invariant("a leaving worker is not in the pool", || {
                self.pool.get(worker_id).is_none()
            });
            for id in tasks {
                leaving.tasks.remove(id);
            }
            if leaving.tasks.is_empty() && !leaving.resumes_soon {
                self.leaving.remove(worker_id);
            }
        }
    }
}

impl Lost {
    fn new(worker_id: WorkerId, mut tasks: Vec<TaskId>, first: Option<TaskId>) -> Self {
        tasks.sort_unstable();
        Self {
            worker_id,
            tasks,
            first,
        }
    }
}
