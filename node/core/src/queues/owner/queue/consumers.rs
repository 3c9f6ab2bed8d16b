//! The workers of a queue at its owner: their registrations, and the tasks that they have.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;

use super::chores::Chores;
use super::delivery;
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

/// The workers of one queue, including those that take no more tasks.
///
/// **Invariant:** a worker with a credit is in the pool, a worker without a credit can only be in
/// `leaving`, and no worker is in both. Tasks that a registration or the loss of a node takes from
/// a worker become [`Lost`].
#[derive(Debug, Default)]
pub(super) struct Consumers {
    pool: WorkerPool,
    /// Workers that take no more tasks, but still have some or will take tasks again.
    leaving: BTreeMap<WorkerId, Leaving>,
    sticky: Sticky,
}

/// A worker that takes no more tasks.
#[derive(Debug, Default)]
struct Leaving {
    /// The tasks that the worker still has.
    tasks: HashSet<TaskId>,
    /// The worker will take tasks again: see [`Registration::leaves`].
    is_back_soon: bool,
    /// The worker does not report outcomes, so a task is done when it is written to the worker.
    is_silent: bool,
}

/// Tasks that a worker no longer has, although it has not reported them.
#[derive(Debug)]
#[must_use = "these tasks must be redelivered"]
pub(super) struct Lost {
    pub(super) worker_id: WorkerId,
    /// The lost tasks, sorted by their ids.
    pub(super) tasks: Vec<TaskId>,
    /// The task that the worker has had longest. `None` if the tasks were lost with a link or a
    /// node.
    pub(super) first: Option<TaskId>,
}

impl Consumers {
    pub(super) fn pool(&self) -> &WorkerPool {
        &self.pool
    }

    pub(super) fn pool_mut(&mut self) -> &mut WorkerPool {
        &mut self.pool
    }

    /// Whether any worker takes tasks, still has some, or will take some soon.
    pub(super) fn is_any_active(&self) -> bool {
        let mut leaving = self.leaving.values();
        !self.pool.is_empty() || leaving.any(|it| it.is_back_soon || !it.tasks.is_empty())
    }

    /// Whether a task waits to be written to a worker that does not ack.
    pub(super) fn is_unwritten(&self, worker_id: &WorkerId, id: TaskId) -> bool {
        let (worker, leaving) = (self.pool.get(worker_id), self.leaving.get(worker_id));
        worker.is_some_and(|it| it.silent && it.number(id).is_some())
            || leaving.is_some_and(|it| it.is_silent && it.tasks.contains(&id))
    }

    /// Asks the nodes of slow workers to return their unwritten tasks, if another worker is idle. A
    /// single worker keeps its tasks, so that they stay in order.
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

    /// A worker was added, changed or removed.
    pub(super) fn register(
        &mut self,
        context: &Context,
        copy: &mut ReplicatedCopy,
        node: Instance,
        registration: Registration,
    ) -> Lost {
        let (is_owner, now) = (context.owns(copy.name()), context.now);
        let (worker_id, credit) = ((node, registration.worker), registration.credit);
        let holding: HashSet<TaskId> = registration.holding.into_iter().collect();
        let had = self.leaving.remove(&worker_id).unwrap_or_default().tasks;
        if credit == 0 && is_owner && (registration.leaves || !holding.is_empty()) {
            let leaving = Leaving {
                tasks: holding.clone(),
                is_back_soon: registration.leaves,
                is_silent: registration.silent,
            };
            self.leaving.insert(worker_id, leaving);
        }
        let mut worker = Worker::new(credit, registration.sticky, registration.silent);
        let before = self.pool.remove(&worker_id);
        worker.record = before.as_ref().map_or(Record::new(now), |it| it.record);
        let before = before.unwrap_or_default();

        let mut lost: Vec<TaskId> = had.difference(&holding).copied().collect();
        for (id, number) in before.tasks().filter(|(id, _)| !holding.contains(id)) {
            match before.is_link_new || number <= DeliverySeq(registration.heard) {
                true => lost.push(id),
                // Leave the task with the worker. It is still on its way to the worker's node, so
                // the registration cannot list it yet.
                false => worker.give(id, number, Load::of(copy.store(), id)),
            }
        }
        let mut held: Vec<TaskId> = holding.into_iter().collect();
        held.sort_unstable();
        for id in held {
            let number = before.number(id).unwrap_or(DeliverySeq::ZERO);
            worker.give(id, number, Load::of(copy.store(), id));
            let Some(task) = copy.store().get(id) else {
                // The task is unknown here, so it has no state to set. It still counts as this
                // worker's, because a former owner may yet hand it off.
                continue;
            };
            let is_reported = copy.store().notes().of(id).progress.is_some();
            let since = match task.state() {
                State::Given(Some(by), since) if by == worker_id => since,
                // Assign a task whose worker is unknown, unless progress was reported on it. In
                // that case the redelivery marks, which follow the registration, show whose it is.
                State::Given(None, since) if !is_reported => since,
                // Assign a waiting task, unless it has already failed or timed out at this worker.
                State::Ready | State::Later(_) if !task.tried_by().contains(&worker_id) => {
                    context.awake_time()
                }
                // A registration takes no task from another worker, because this worker's failure
                // would then end the other's attempt. Uncommitted, reserved and dead tasks also
                // stay as they are.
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

    /// Removes the workers of nodes that have gone.
    pub(super) fn remove_lost(&mut self, context: &Context) -> Vec<Lost> {
        let is_gone = |(node, _): &WorkerId| !context.mesh.is_live(*node);
        let leaving: Vec<WorkerId> = self.leaving.keys().copied().filter(is_gone).collect();
        let workers = self.pool.iter().map(|(worker_id, _)| *worker_id);
        let workers: Vec<WorkerId> = workers.filter(is_gone).collect();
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

    /// A new session to a peer begins. Tasks that are missing in the next registrations of its
    /// workers were lost with the old session.
    pub(super) fn handle_link_up(&mut self, peer: Instance) {
        for worker_id in self.pool.of_node(peer) {
            self.pool.change(&worker_id, |it| it.is_link_new = true);
        }
    }

    /// Gives a worker no more tasks until it registers again, because its node is returning them
    /// undelivered.
    pub(super) fn suspend(&mut self, worker_id: &WorkerId) {
        self.pool.remove(worker_id);
    }

    /// Gives ready tasks to the workers with credit left.
    pub(super) fn give(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        outage: &Outage,
        chores: &Chores,
        counts: &mut Counts,
    ) {
        delivery::give(
            context,
            copy,
            &mut self.pool,
            &mut self.sticky,
            (outage, chores),
            counts,
        );
    }

    /// A worker has reclaimed a task, with or without a credit.
    pub(super) fn reclaim(&mut self, worker_id: WorkerId, id: TaskId, load: Load) {
        match self.pool.get(&worker_id).map(|it| it.number(id)) {
            Some(Some(_)) => {}
            Some(None) => self
                .pool
                .change(&worker_id, |it| it.give(id, DeliverySeq::ZERO, load)),
            None => drop(self.leaving.entry(worker_id).or_default().tasks.insert(id)),
        }
    }

    /// A worker has reported a task with this redelivery mark.
    pub(super) fn note_mark(&mut self, worker_id: &WorkerId, task: ReportedTask) {
        self.pool.change(worker_id, |it| it.note_mark(task));
    }

    /// A worker has made a report, so it is not late.
    pub(super) fn note_on_time(&mut self, worker_id: &WorkerId) {
        self.pool.note_late(worker_id, false);
    }

    /// Notes that a task has timed out at a worker. The task keeps using the worker's credit,
    /// unless the worker takes no more tasks anyway.
    pub(super) fn note_late(&mut self, worker_id: &WorkerId, id: TaskId) {
        self.pool.note_late(worker_id, true);
        self.take_from_leaving(worker_id, &[id]);
    }

    /// A worker has reported these tasks, so it no longer has them.
    pub(super) fn take_from(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        self.note_on_time(worker_id);
        self.pool
            .change(worker_id, |it| tasks.iter().for_each(|id| it.end(*id)));
        self.take_from_leaving(worker_id, tasks);
    }

    /// A task in this state is done, so it no longer uses the credit of any worker.
    pub(super) fn release(&mut self, id: TaskId, state: State) {
        if let State::Given(Some(worker_id), _) = state {
            self.pool.change(&worker_id, |worker| worker.end(id));
            self.take_from_leaving(&worker_id, &[id]);
        } else {
            // Remove the task from all workers. A former owner may have delivered it, so its worker
            // is unknown.
            let workers = self.pool.iter().map(|(worker_id, _)| *worker_id);
            for worker_id in workers.collect::<Vec<_>>() {
                self.pool.change(&worker_id, |worker| worker.end(id));
            }
        }
    }

    /// A leaving worker no longer has these tasks.
    fn take_from_leaving(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        if let Some(leaving) = self.leaving.get_mut(worker_id) {
            invariant("a leaving worker is not in the pool", || {
                self.pool.get(worker_id).is_none()
            });
            for id in tasks {
                leaving.tasks.remove(id);
            }
            if leaving.tasks.is_empty() && !leaving.is_back_soon {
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
