//! Reports of progress at the owner, and the search for tasks that a worker reports late.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::QueueOwner;
use crate::mesh::{Instance, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::settings::Scope;
use crate::wire::queues::{Job, Message, ReportedTask, TaskId};

/// The tasks that a [`Job::Find`] asks for. The value is `None` if the worker has done the task,
/// and otherwise the redelivery mark with which the worker got it.
type Sought = BTreeMap<TaskId, Option<u8>>;

impl QueueOwner {
    /// A worker's node reports progress.
    pub(in crate::queues) fn handle_working(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        worker_id: WorkerId,
        reported: &[ReportedTask],
        waiting: &[TaskId],
    ) {
        // Ignore the report if this node no longer owns the queue. The tasks are moving to the next
        // owner, which gets the worker's next report.
        if let Some(owned) = self.queues.get_mut(queue).filter(|_| context.owns(queue)) {
            owned.handle_working(context, worker_id, reported, waiting);
        }
    }

    /// Handles the list of a worker's tasks with their redelivery marks, which tell the deliveries
    /// of one task apart. It comes from the worker's node, or through a former owner.
    pub(in crate::queues) fn handle_holding(
        &mut self,
        context: &mut Context,
        from: Instance,
        (queue, worker): (Bytes, WorkerId),
        tasks: Vec<ReportedTask>,
    ) {
        if let Some(owned) = self.queues.get_mut(&queue) {
            owned.handle_holding(context, worker, &tasks, from != worker.0);
        }
        // If the queue has moved, forward the redelivery marks to the next owner, which needs them
        // if the worker then fails one of these tasks.
        let to = context.owner_of(&queue);
        if from == worker.0 && to != context.me {
            let holding = Job::Holding {
                queue,
                worker,
                tasks,
            };
            context.send(to, Message::Job(holding));
        }
    }

    /// Searches all queues for tasks that a worker has reported but did not get over its current
    /// connection. Finishes those that are `done`, gives the `reclaimed` ones back to the worker,
    /// and tells the worker's node which were found.
    pub(in crate::queues) fn handle_find(
        &mut self,
        context: &mut Context,
        worker_id: WorkerId,
        scope: Option<Arc<Scope>>,
        done: Vec<TaskId>,
        reclaimed: Vec<ReportedTask>,
    ) {
        let mut sought: Sought = reclaimed.iter().map(|it| (it.id, Some(it.mark))).collect();
        sought.extend(done.into_iter().map(|id| (id, None)));
        self.expire_abandoned(context, worker_id, &sought);
        let all = self.queues.all().iter();
        let found = all.map(|(queue, it)| (queue, delivered(it.store(), &sought)));
        let found = found.filter(|(queue, tasks)| {
            !tasks.is_empty() && scope.as_ref().is_none_or(|it| it.allows(queue))
        });
        let found = Vec::from_iter(found.map(|(queue, tasks)| (queue.clone(), tasks)));
        let (node, worker) = worker_id;
        for (queue, mut tasks) in found {
            let owned = self.queues.open(context, &queue);
            // Set aside reports from before a dead letter was retried, which workers repeat after a
            // reconnect. The worker's node must stop asking about them: the retried task reuses its
            // redelivery marks, so an old report could match a new delivery.
            let notes = owned.store().notes();
            let is_old =
                |id: &mut TaskId| sought[id].is_some_and(|it| notes.of(*id).precedes_retry(it));
            let old = Vec::from_iter(tasks.extract_if(.., is_old));
            if !old.is_empty() && context.owns(&queue) {
                context.send(node, Message::Job(Job::Applied { worker, tasks: old }));
            }
            tasks.retain(|id| match sought[id] {
                Some(mark) => owned.reclaim(context, ReportedTask { id: *id, mark }, worker_id),
                None => true,
            });
            let done = Vec::from_iter(tasks.iter().copied().filter(|id| sought[id].is_none()));
            if !done.is_empty() {
                self.handle_done(context, node, &queue, worker_id, done);
            }
            if !tasks.is_empty() {
                let found = Job::Found {
                    queue,
                    worker,
                    tasks,
                };
                context.send(node, Message::Job(found));
            }
        }
    }

    /// Tells a returning worker which of its jobs have exceeded their time limit, for the tasks
    /// that have meanwhile been removed or become dead letters.
    fn expire_abandoned(&self, context: &mut Context, (node, worker): WorkerId, sought: &Sought) {
        let mut expired = Vec::new();
        for (task, queue) in context.abandoned.overdue(context.now) {
            if sought.get(&task.id) == Some(&Some(task.mark)) && context.owns(queue) {
                let owned = self.queues.all().get(queue);
                let state = owned.and_then(|it| it.store().state(task.id));
                expired.extend(matches!(state, None | Some(State::Dead)).then_some(task));
            }
        }
        for task in expired {
            context.send(node, Message::Job(Job::Expired { worker, task }));
        }
    }
}

/// The sought tasks of a store that a worker may have had. The search iterates over the smaller of
/// the two collections, because a node can have thousands of queues.
fn delivered(store: &Store, sought: &Sought) -> Vec<TaskId> {
    let is_delivered = |id: &TaskId| store.get(*id).is_some_and(|it| it.may_be_delivered());
    if store.len() >= sought.len() {
        return sought.keys().copied().filter(is_delivered).collect();
    }
    let ids = store.iter().map(|(id, _)| id);
    ids.filter(|id| sought.contains_key(id) && is_delivered(id))
        .collect()
}
