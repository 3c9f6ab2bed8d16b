//! How an owner handles workers' reports of progress, and finds the tasks that a worker reports
//! after it has reconnected.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::QueueOwner;
use crate::mesh::{Instance, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::settings::Scope;
use crate::wire::queues::{Job, Message, ReportedTask, TaskId};

/// The tasks that a reconnected worker has reported, and that the owner must find in its queues.
/// The value is `None` if the worker has done the task. Otherwise, it is the redelivery mark, which
/// tells which delivery of the task the worker got.
type Sought = BTreeMap<TaskId, Option<u8>>;

impl QueueOwner {
    /// Handles a report from a worker's node that the worker is still busy, which restarts the
    /// timeouts of these tasks.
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
        if let Some(owned) = self.queues.get_mut(queue)
            && context.owns(queue)
        {
            owned.handle_working(context, worker_id, reported, waiting);
        }
    }

    /// Handles a message that lists the tasks that a worker has. Each has its redelivery mark, a
    /// number that tells the deliveries of one task apart. The message comes from the worker's
    /// node, or is forwarded by the queue's former owner.
    pub(in crate::queues) fn handle_holding(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: Bytes,
        worker: WorkerId,
        tasks: Vec<ReportedTask>,
    ) {
        let (worker_node, _) = worker;
        let is_relayed = from != worker_node;
        if let Some(owned) = self.queues.get_mut(&queue) {
            owned.handle_holding(context, worker, &tasks, is_relayed);
        }
        // If the queue has moved, forward the list of the worker's tasks to the next owner. That
        // owner must know which delivery of each task the worker has, in case the worker reports a
        // failure.
        let to = context.owner_of(&queue);
        if !is_relayed && to != context.me {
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

        let found: Vec<_> = self
            .queues
            .all()
            .iter()
            .map(|(queue, it)| (queue, possibly_delivered(it.store(), &sought)))
            .filter(|(queue, tasks)| {
                !tasks.is_empty() && scope.as_ref().is_none_or(|it| it.allows(queue))
            })
            .map(|(queue, tasks)| (queue.clone(), tasks))
            .collect();
        let (node, worker) = worker_id;
        for (queue, mut tasks) in found {
            let owned = self.queues.open(context, &queue);
            // Skip reports about deliveries from before an operator retried the task as a dead
            // letter, and tell the worker's node to stop repeating them. The retried task numbers
            // its deliveries anew, so an old report could match a new delivery.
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

            let done: Vec<_> = tasks
                .iter()
                .copied()
                .filter(|id| sought[id].is_none())
                .collect();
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

    /// Tells a reconnected worker which of the tasks that it still runs have exceeded their time
    /// limit. This covers only tasks that have meanwhile been removed or become dead letters.
    fn expire_abandoned(&self, context: &mut Context, (node, worker): WorkerId, sought: &Sought) {
        let mut expired = Vec::new();
        for (task, queue) in context.abandoned.overdue(context.now) {
            if sought.get(&task.id) == Some(&Some(task.mark)) && context.owns(queue) {
                let owned = self.queues.all().get(queue);
                let state = owned.and_then(|it| it.store().state(task.id));
                if matches!(state, None | Some(State::Dead)) {
                    expired.push(task);
                }
            }
        }
        for task in expired {
            context.send(node, Message::Job(Job::Expired { worker, task }));
        }
    }
}

/// Those `sought` tasks that are in `store`, and may have been delivered to a worker. It iterates
/// over the smaller of `store` and `sought`, because it is called for each of possibly thousands of
/// queues.
fn possibly_delivered(store: &Store, sought: &Sought) -> Vec<TaskId> {
    let is_delivered = |id: &TaskId| store.get(*id).is_some_and(|it| it.may_be_delivered());
    if store.len() >= sought.len() {
        return sought.keys().copied().filter(is_delivered).collect();
    }
    store
        .iter()
        .map(|(id, _)| id)
        .filter(|id| sought.contains_key(id) && is_delivered(id))
        .collect()
}
