//! The registrations of workers at the owner of a queue, and the tasks that they have done.

use std::collections::{BTreeMap, HashSet};

use super::OwnedQueue;
use super::worker_pool::Worker;
use crate::mesh::{Instance, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::task::State;
use crate::queues::failure::Failure;
use crate::wire::queues::{FailureKind, Registration, TaskId};

/// Workers that take no more tasks, but still have some or will take tasks again.
#[derive(Debug, Default)]
pub(super) struct LeavingWorkers(BTreeMap<WorkerId, Leaving>);

/// A worker that takes no more tasks.
#[derive(Debug, Default)]
struct Leaving {
    /// The tasks that it still has.
    tasks: HashSet<TaskId>,
    /// It will take tasks again: see [`Registration::leaves`].
    is_back_soon: bool,
}

impl LeavingWorkers {
    /// Whether one of them has tasks, or will take some soon.
    pub(super) fn is_any_active(&self) -> bool {
        let mut workers = self.0.values();
        workers.any(|it| it.is_back_soon || !it.tasks.is_empty())
    }

    /// A worker without a credit has claimed a task.
    pub(super) fn give(&mut self, worker_id: WorkerId, id: TaskId) {
        self.0.entry(worker_id).or_default().tasks.insert(id);
    }

    /// A worker no longer has these tasks.
    pub(super) fn take_from(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        if let Some(leaving) = self.0.get_mut(worker_id) {
            for id in tasks {
                leaving.tasks.remove(id);
            }
            if leaving.tasks.is_empty() && !leaving.is_back_soon {
                self.0.remove(worker_id);
            }
        }
    }
}

impl OwnedQueue {
    /// A worker has reported these tasks, so it no longer has them.
    pub(super) fn take_from_worker(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        self.workers.note_late(worker_id, false);
        self.workers
            .change(worker_id, |it| tasks.iter().for_each(|id| it.end(*id)));
        self.leaving.take_from(worker_id, tasks);
    }

    /// A worker was added, changed or removed.
    pub(in crate::queues) fn register(
        &mut self,
        context: &mut Context,
        node: Instance,
        registration: Registration,
    ) {
        let (is_owner, now) = (context.owns(&self.name), context.now);
        let (worker_id, credit) = ((node, registration.worker), registration.credit);
        let holding: HashSet<TaskId> = registration.holding.into_iter().collect();
        let had = self.leaving.0.remove(&worker_id).unwrap_or_default().tasks;
        if credit == 0 && is_owner && (registration.leaves || !holding.is_empty()) {
            let leaving = Leaving {
                tasks: holding.clone(),
                is_back_soon: registration.leaves,
            };
            self.leaving.0.insert(worker_id, leaving);
        }
        let before = self.workers.remove(&worker_id).unwrap_or_default();
        let mut worker = Worker::new(credit, registration.sticky, registration.silent);
        let mut lost: Vec<TaskId> = had.difference(&holding).copied().collect();
        for (id, number) in before.tasks().filter(|(id, _)| !holding.contains(id)) {
            match before.is_link_new || number <= registration.heard {
                true => lost.push(id),
                // The task is still in flight.
                false => worker.give(id, number, self.copy.store.load(id)),
            }
        }
        lost.sort_unstable();
        let mut held: Vec<TaskId> = holding.into_iter().collect();
        held.sort_unstable();
        for id in held {
            worker.give(id, before.number(id).unwrap_or(0), self.copy.store.load(id));
            let Some(task) = self.copy.store.get(id) else {
                // A former owner may still hand it off.
                continue;
            };
            let is_reported = self.copy.store.notes().of(id).progress.is_some();
            let since = match task.state() {
                State::Given(Some(by), since) if by == worker_id => since,
                // This may be a worker that was too slow. The marks follow, and show that.
                State::Given(..) if is_reported => continue,
                State::Given(_, since) => since,
                // A worker that has had the task for too long does not get it back.
                State::Ready | State::Later(_) if !task.tried_by().contains(&worker_id) => now,
                // Neither does an uncommitted task, a reserved one or a dead letter count as given.
                _ => continue,
            };
            let by = (credit > 0 || is_owner).then_some(worker_id);
            self.copy.store.set(id, State::Given(by, since));
        }
        if credit > 0 {
            self.workers.insert(worker_id, worker);
        }
        // A worker's node gives up a late task when the worker asks for more, which can be just
        // before its time ends here.
        let almost = context.rule(&self.name).time * 3 / 4;
        let first = before.first().filter(|_| !before.is_link_new);
        for id in lost {
            if let Some(State::Given(Some(by), since)) = self.copy.store.state(id)
                && (by, Some(id)) == (worker_id, first)
                && since + almost <= now
            {
                self.time_out(context, id, Some(by), FailureKind::Stuck);
                continue;
            }
            let failure = Failure::new(FailureKind::Unlucky, "");
            self.redeliver(context, id, Some(worker_id), &failure);
        }
        self.give(context);
    }

    /// Removes the workers of nodes that have gone.
    pub(in crate::queues) fn remove_lost_workers(&mut self, context: &mut Context) {
        let is_gone = |(node, _): &WorkerId| !context.mesh.is_live(*node);
        let leaving: Vec<WorkerId> = self.leaving.0.keys().copied().filter(is_gone).collect();
        let workers = self.workers.iter().map(|(worker_id, _)| *worker_id);
        let workers: Vec<WorkerId> = workers.filter(is_gone).collect();
        let mut lost: Vec<(WorkerId, Vec<TaskId>)> = Vec::new();
        for worker_id in leaving {
            let leaving = self.leaving.0.remove(&worker_id).unwrap_or_default();
            lost.push((worker_id, leaving.tasks.into_iter().collect()));
        }
        for worker_id in workers {
            let worker = self.workers.remove(&worker_id).unwrap_or_default();
            lost.push((worker_id, worker.tasks().map(|(id, _)| id).collect()));
        }
        for (worker_id, mut tasks) in lost {
            tasks.sort_unstable();
            for id in tasks {
                let failure = Failure::new(FailureKind::Unlucky, "");
                self.redeliver(context, id, Some(worker_id), &failure);
            }
        }
        self.give(context);
    }

    /// A worker has done these tasks.
    pub(in crate::queues) fn handle_done(
        &mut self,
        context: &mut Context,
        worker_id: WorkerId,
        tasks: Vec<TaskId>,
    ) {
        self.take_from_worker(&worker_id, &tasks);
        tasks.iter().for_each(|id| self.release(*id));
        self.finish(context, tasks);
    }

    /// A task is done, so it no longer uses the credit of any worker.
    fn release(&mut self, id: TaskId) {
        let Some(state) = self.copy.store.state(id) else {
            return;
        };
        if let State::Given(Some(worker_id), _) = state {
            self.workers.change(&worker_id, |worker| worker.end(id));
            self.leaving.take_from(&worker_id, &[id]);
        } else {
            // It may have been given by a former owner, so the worker is not known.
            let workers = self.workers.iter().map(|(worker_id, _)| *worker_id);
            for worker_id in workers.collect::<Vec<_>>() {
                self.workers.change(&worker_id, |worker| worker.end(id));
            }
        }
        self.counts.done += 1;
    }
}
