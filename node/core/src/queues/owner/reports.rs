//! The reports of workers' nodes to the owner: registrations, and the outcomes of tasks.

use std::collections::HashSet;

use bytes::Bytes;

use super::QueueOwner;
use super::queue::{FailureReport, OwnedQueue};
use crate::mesh::{Instance, WorkerId};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::wire::queues::{Message, Registration, TaskId};

impl QueueOwner {
    /// A worker's node reports that a worker was added, changed or removed.
    pub(in crate::queues) fn handle_registration(
        &mut self,
        context: &mut Context,
        node: Instance,
        registration: Registration,
    ) {
        // Ignore registrations from a node that counts as dead, because no task could reach its
        // workers. The node registers them again when it returns.
        if !context.mesh.is_awaited(node) {
            return;
        }
        let admission = &mut self.admission;
        let queues = &mut self.queues;
        if admission.accepts_worker(context, queues, node, &registration) {
            let owned = queues.open(context, &registration.queue);
            owned.register(context, node, registration);
        }
    }

    /// Handles the complete list of the workers at `node` for this owner's queues. Registers each
    /// of them, and removes the workers of that node that are not listed.
    pub(in crate::queues) fn handle_registrations(
        &mut self,
        context: &mut Context,
        node: Instance,
        registrations: Vec<Registration>,
    ) {
        let listed: HashSet<_> = registrations
            .iter()
            .map(|it| (&it.queue, it.worker))
            .collect();
        let mut gone = Vec::new();
        for (queue, owned) in self.queues.all() {
            let missing = owned
                .workers()
                .of_node(node)
                .into_iter()
                .map(|(_, worker)| worker)
                .filter(|worker| !listed.contains(&(queue, *worker)));
            let end = |worker| Registration::end(queue.clone(), worker, Vec::new(), u64::MAX);
            gone.extend(missing.map(end));
        }
        for registration in gone.into_iter().chain(registrations) {
            self.handle_registration(context, node, registration);
        }
    }

    /// A worker's node or a former owner reports that the worker has done some tasks.
    pub(in crate::queues) fn handle_done(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        worker_id: WorkerId,
        tasks: Vec<TaskId>,
    ) {
        let is_news = |it: &OwnedQueue| tasks.iter().any(|id| !it.copy().finished.contains(*id));
        if let Some(to) = self.next_owner(context, queue, from, worker_id, is_news) {
            let message = Message::Done {
                queue: queue.clone(),
                worker: worker_id,
                tasks: tasks.clone(),
            };
            context.send(to, message);
        }
        let owned = self.queues.open(context, queue);
        owned.handle_done(context, worker_id, tasks);
        self.advance(context, queue);
    }

    /// Handles a report that a worker has failed some tasks, or has not received them. It comes
    /// from the worker's node, or is forwarded by a former owner.
    pub(in crate::queues) fn handle_failed(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        worker_id: WorkerId,
        tasks: Vec<TaskId>,
        failure: &Failure,
    ) {
        let is_news = |it: &OwnedQueue| tasks.iter().any(|id| !it.has_failed_early(*id));
        let next = self.next_owner(context, queue, from, worker_id, is_news);
        if let Some(to) = next {
            let message = Message::Failed {
                queue: queue.clone(),
                worker: worker_id,
                tasks: tasks.clone(),
                why: failure.why,
                reason: failure.reason.clone(),
            };
            context.send(to, message);
        }

        let owned = self.queues.open(context, queue);
        let report = FailureReport {
            from,
            worker_id,
            tasks,
            failure,
            is_passed_on: next.is_some(),
        };
        owned.handle_failed(context, report);
    }

    /// The node to which a worker's report must be forwarded, if the queue has moved there before
    /// the worker's node has learned of the move.
    ///
    /// A report that was already forwarded never goes back to `from`, and goes on only if `is_news`
    /// says that this node has not seen it. Without these rules, it would circle among nodes whose
    /// rings differ.
    fn next_owner(
        &self,
        context: &Context,
        queue: &Bytes,
        from: Instance,
        worker_id: WorkerId,
        is_news: impl FnOnce(&OwnedQueue) -> bool,
    ) -> Option<Instance> {
        let to = context.owner_of(queue);
        if to == context.me {
            return None;
        }

        let (worker_node, _) = worker_id;
        if from == worker_node {
            return Some(to);
        }

        let forwards_again = to != from && self.queues.get(queue).is_none_or(is_news);
        forwards_again.then_some(to)
    }
}
