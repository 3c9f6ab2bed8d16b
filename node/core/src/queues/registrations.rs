//! The registrations of workers at the owner of a queue, and the tasks that they have done.

use std::collections::HashSet;

use bytes::Bytes;

use super::context::Context;
use super::owned::OwnedQueue;
use super::owner::QueueOwner;
use super::store::State;
use super::worker_pool::Worker;
use crate::mesh::{Instance, WorkerId};
use crate::wire::queues::{FailureKind, Message, Registration, TaskId};

/// A worker that takes no more tasks.
#[derive(Debug, Default)]
pub(super) struct Leaving {
    /// The tasks that it still has.
    tasks: HashSet<TaskId>,
    /// It will take tasks again: see [`Registration::leaves`].
    is_back_soon: bool,
}

impl OwnedQueue {
    /// Whether it has workers, or will have some soon.
    pub(super) fn has_workers(&self) -> bool {
        let will = |it: &Leaving| it.is_back_soon || !it.tasks.is_empty();
        !self.workers.is_empty() || self.leaving.values().any(will)
    }

    /// A worker in `leaving` no longer has these tasks.
    pub(super) fn take_from_leaving(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        if let Some(leaving) = self.leaving.get_mut(worker_id) {
            for id in tasks {
                leaving.tasks.remove(id);
            }
            if leaving.tasks.is_empty() && !leaving.is_back_soon {
                self.leaving.remove(worker_id);
            }
        }
    }

    /// A worker has reported these tasks, so it no longer has them.
    pub(super) fn take_from_worker(&mut self, worker_id: &WorkerId, tasks: &[TaskId]) {
        self.workers.note_late(worker_id, false);
        self.workers
            .change(worker_id, |it| tasks.iter().for_each(|id| it.end(*id)));
        self.take_from_leaving(worker_id, tasks);
    }

    /// There is a new link to a node. Tasks that its workers do not report were lost with the old
    /// one.
    pub(super) fn expect_registrations(&mut self, node: Instance) {
        for worker_id in self.workers.of_node(node) {
            self.workers.change(&worker_id, |it| it.is_link_new = true);
        }
    }

    /// A worker was added, changed or removed.
    fn register(&mut self, context: &mut Context, node: Instance, registration: Registration) {
        let (is_owner, now) = (context.owns(&self.name), context.now);
        let (worker_id, credit) = ((node, registration.worker), registration.credit);
        let holding: HashSet<TaskId> = registration.holding.into_iter().collect();
        let had = self.leaving.remove(&worker_id).unwrap_or_default().tasks;
        if credit == 0 && is_owner && (registration.leaves || !holding.is_empty()) {
            let leaving = Leaving {
                tasks: holding.clone(),
                is_back_soon: registration.leaves,
            };
            self.leaving.insert(worker_id, leaving);
        }
        let before = self.workers.remove(&worker_id).unwrap_or_default();
        let mut worker = Worker::new(credit, registration.sticky, registration.silent);
        let mut lost: Vec<TaskId> = had.difference(&holding).copied().collect();
        for (id, number) in before.tasks().filter(|(id, _)| !holding.contains(id)) {
            match before.is_link_new || number <= registration.heard {
                true => lost.push(id),
                // The task is still in flight.
                false => worker.give(id, number, self.copy.store.cost(id)),
            }
        }
        lost.sort_unstable();
        let mut held: Vec<TaskId> = holding.into_iter().collect();
        held.sort_unstable();
        for id in held {
            worker.give(id, before.number(id).unwrap_or(0), self.copy.store.cost(id));
            let Some(task) = self.copy.store.get(id) else {
                // A former owner may still hand it off.
                continue;
            };
            let since = match task.state {
                State::Given(_, since) => since,
                // A worker that has had the task for too long does not get it back.
                State::Ready | State::Later(_) if !task.tried_by().contains(&worker_id) => now,
                // An uncommitted task and a dead letter do not count as given either.
                _ => continue,
            };
            let by = (credit > 0 || is_owner).then_some(worker_id);
            self.copy.store.set(id, State::Given(by, since));
        }
        if credit > 0 {
            self.workers.insert(worker_id, worker);
        }
        for id in lost {
            self.redeliver(
                context,
                id,
                Some(worker_id),
                (FailureKind::Unlucky, &Bytes::new()),
            );
        }
        self.give(context);
    }

    /// Removes the workers of nodes that have gone.
    pub(super) fn remove_lost_workers(&mut self, context: &mut Context) {
        let is_gone = |(node, _): &WorkerId| !context.mesh.is_live(*node);
        let leaving: Vec<WorkerId> = self.leaving.keys().copied().filter(is_gone).collect();
        let workers = self.workers.iter().map(|(worker_id, _)| *worker_id);
        let workers: Vec<WorkerId> = workers.filter(is_gone).collect();
        let mut lost: Vec<(WorkerId, Vec<TaskId>)> = Vec::new();
        for worker_id in leaving {
            let leaving = self.leaving.remove(&worker_id).unwrap_or_default();
            lost.push((worker_id, leaving.tasks.into_iter().collect()));
        }
        for worker_id in workers {
            let worker = self.workers.remove(&worker_id).unwrap_or_default();
            lost.push((worker_id, worker.tasks().map(|(id, _)| id).collect()));
        }
        for (worker_id, mut tasks) in lost {
            tasks.sort_unstable();
            for id in tasks {
                self.redeliver(
                    context,
                    id,
                    Some(worker_id),
                    (FailureKind::Unlucky, &Bytes::new()),
                );
            }
        }
        self.give(context);
    }

    /// A task is done, so it no longer uses the credit of any worker.
    fn release(&mut self, id: TaskId) {
        let Some(state) = self.copy.store.get(id).map(|task| task.state) else {
            return;
        };
        if let State::Given(Some(worker_id), _) = state {
            self.workers.change(&worker_id, |worker| worker.end(id));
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

impl QueueOwner {
    /// A worker's node reports that a worker was added, changed or removed.
    pub(super) fn handle_registration(
        &mut self,
        context: &mut Context,
        node: Instance,
        registration: Registration,
    ) {
        let queue = registration.queue.clone();
        let is_news = registration.credit > 0 || self.get(&queue).is_some();
        if is_news && self.accepts(context, &queue, node) {
            self.open(context, &queue)
                .register(context, node, registration);
        }
    }

    /// A node sends the registrations of all its workers for queues of this owner.
    pub(super) fn handle_registrations(
        &mut self,
        context: &mut Context,
        node: Instance,
        registrations: Vec<Registration>,
    ) {
        let listed = registrations.iter().map(|it| (&it.queue, it.worker));
        let listed: HashSet<_> = listed.collect();
        let mut gone = Vec::new();
        for (queue, owned) in &self.queues {
            let workers = owned.workers.of_node(node).into_iter().map(|it| it.1);
            let missing = workers.filter(|worker| !listed.contains(&(queue, *worker)));
            let end = |worker| Registration::end(queue.clone(), worker, Vec::new(), u64::MAX);
            gone.extend(missing.map(end));
        }
        for registration in gone.into_iter().chain(registrations) {
            self.handle_registration(context, node, registration);
        }
    }

    /// The next owner, if it must also learn the outcome of a task, because it may have the task
    /// before the worker's node knows it. A relayed report is not sent back, and is only passed on
    /// if it `is_news` here. Otherwise it would circle among nodes whose rings differ.
    pub(super) fn next_owner(
        &self,
        context: &Context,
        queue: &Bytes,
        (from, worker_id): (Instance, WorkerId),
        is_news: impl FnOnce(&OwnedQueue) -> bool,
    ) -> Option<Instance> {
        let to = Some(context.owner_of(queue)).filter(|to| *to != context.me)?;
        let passes_on = || to != from && self.queues.get(queue).is_none_or(is_news);
        (worker_id.0 == from || passes_on()).then_some(to)
    }

    /// A worker's node or a former owner reports that the worker has done some tasks.
    pub(super) fn handle_done(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        worker_id: WorkerId,
        tasks: Vec<TaskId>,
    ) {
        let is_news = |it: &OwnedQueue| tasks.iter().any(|id| !it.copy.finished.contains(*id));
        if let Some(to) = self.next_owner(context, queue, (from, worker_id), is_news) {
            let message = Message::Done {
                queue: queue.clone(),
                worker: worker_id,
                tasks: tasks.clone(),
            };
            context.send(to, message);
        }
        let owned = self.open(context, queue);
        owned.take_from_worker(&worker_id, &tasks);
        tasks.iter().for_each(|id| owned.release(*id));
        owned.finish(context, tasks);
        self.advance(context, queue);
    }
}
