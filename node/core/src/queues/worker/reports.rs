//! The done tasks and changed registrations of this node's workers that have yet to be sent to the
//! queues' owners. They wait here until the link is ready, so that one message can replace many.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::client::Worker;
use crate::mesh::{ClientId, Instance};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::wire::queues::{Job, Message, Registration, Registrations, ReportedTask, TaskId};

/// An owner, one of its queues, and a worker of that queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) struct WorkerKey {
    pub(super) owner: Instance,
    pub(super) queue: Bytes,
    pub(super) client: ClientId,
}

impl WorkerKey {
    pub(in crate::queues) fn new(owner: Instance, queue: Bytes, client: ClientId) -> Self {
        Self {
            owner,
            queue,
            client,
        }
    }
}

/// The done tasks and changed worker registrations that this node has yet to send to the queues'
/// owners.
///
/// **Invariant:** a done task stays here until it is reported, if need be to the queue's next
/// owner. It is reported before its worker's registration, which lists the worker's tasks. The
/// owner counts a task as lost if it is neither done nor in that list.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The workers whose changed registration has yet to be sent to a queue's owner. The message is
    /// only built when the link is ready for it.
    changed: BTreeSet<WorkerKey>,
    /// Finished tasks that have not been reported to their owners.
    done: BTreeMap<WorkerKey, Vec<TaskId>>,
}

impl Reports {
    pub(super) fn has_done(&self) -> bool {
        !self.done.is_empty()
    }

    pub(super) fn note_done(&mut self, context: &mut Context, key: WorkerKey, id: TaskId) {
        context.wake_link(key.owner);
        self.done.entry(key).or_default().push(id);
    }

    /// If a message that was lost with `owner` reports tasks as done, queues that report again for
    /// the queue's next owner. Without the report, the tasks would time out there and be
    /// redelivered.
    pub(super) fn requeue_done(&mut self, context: &Context, owner: Instance, message: &Message) {
        if let Message::Done {
            queue,
            worker: (node, client),
            tasks,
        } = message
            && *node == context.me
        {
            let key = WorkerKey::new(owner, queue.clone(), *client);
            self.done.entry(key).or_default().extend(tasks);
        }
    }

    /// Schedules sending a worker's changed registration to the owner of `queue`.
    pub(super) fn update(&mut self, context: &mut Context, client: ClientId, queue: Bytes) {
        let owner = context.owner_of(&queue);
        self.changed.insert(WorkerKey::new(owner, queue, client));
        context.wake_link(owner);
    }

    /// Schedules sending a worker's changed registrations to the owners of all its queues.
    pub(super) fn update_all(&mut self, context: &mut Context, client: ClientId, worker: &Worker) {
        for queue in worker.credits().queues() {
            self.update(context, client, queue.clone());
        }
    }

    /// Cancels the scheduled sending of a worker's registration, because the worker has gone.
    pub(super) fn cancel_update(&mut self, key: &WorkerKey) {
        self.changed.remove(key);
    }

    /// The next message with finished tasks for an owner.
    pub(super) fn take_done(&mut self, context: &Context, owner: Instance) -> Option<Message> {
        let first = WorkerKey::new(owner, Bytes::new(), ClientId(0));
        let (key, _) = self
            .done
            .range(first..)
            .next()
            .filter(|(key, _)| key.owner == owner)?;
        self.done_message(context, key.clone())
    }

    /// Takes the next worker whose changed registration must be sent to the queue owner `to`.
    /// Returns `None` while that worker's done tasks are unsent, because they must go first.
    pub(super) fn take_changed(&mut self, to: Instance) -> Option<WorkerKey> {
        let first = WorkerKey::new(to, Bytes::new(), ClientId(0));
        let key = self.changed.range(first..).next();
        let key = key
            .filter(|key| key.owner == to && !self.done.contains_key(key))?
            .clone();
        self.changed.remove(&key);
        Some(key)
    }

    /// Sends a worker's registration to a queue's owner at once, preceded by any unsent report of
    /// that worker's done tasks.
    pub(super) fn send_one(
        &mut self,
        context: &mut Context,
        owner: Instance,
        registration: Registration,
    ) {
        let key = WorkerKey::new(owner, registration.queue.clone(), registration.worker);
        if let Some(done) = self.done_message(context, key) {
            context.send(owner, done);
        }
        context.send(owner, Message::Registration(registration));
    }

    /// Sends `owner` the complete list of this node's worker registrations for its queues, preceded
    /// by all unsent reports of done tasks.
    pub(super) fn send_all(
        &mut self,
        context: &mut Context,
        owner: Instance,
        registrations: Vec<Registration>,
    ) {
        while let Some(done) = self.take_done(context, owner) {
            context.send(owner, done);
        }
        context.send(owner, Message::Registrations(Registrations(registrations)));
    }

    /// Redirects the unsent reports of done tasks from owners that have gone to the queues' new
    /// owners. Drops the unsent registrations for the owners that have gone.
    pub(super) fn handle_nodes(&mut self, context: &mut Context) {
        self.changed.retain(|it| context.mesh.is_live(it.owner));
        for (mut key, tasks) in std::mem::take(&mut self.done) {
            if !context.mesh.is_live(key.owner) {
                key.owner = context.owner_of(&key.queue);
            }
            context.wake_link(key.owner);
            self.done.entry(key).or_default().extend(tasks);
        }
    }

    fn done_message(&mut self, context: &Context, key: WorkerKey) -> Option<Message> {
        // If the owner is dead, keep the report for the next owner. The ring that names the next
        // owner arrives a little after the news of the death.
        if !context.mesh.is_live(key.owner) {
            return None;
        }
        let tasks = self.done.remove(&key)?;
        let WorkerKey { queue, client, .. } = key;
        Some(Message::Done {
            queue,
            worker: (context.me, client),
            tasks,
        })
    }
}

/// Tells the owner which deliveries of these tasks the worker has, by their redelivery marks.
pub(super) fn send_holding(context: &mut Context, key: &WorkerKey, tasks: Vec<ReportedTask>) {
    let holding = Job::Holding {
        queue: key.queue.clone(),
        worker: (context.me, key.client),
        tasks,
    };
    context.send(key.owner, Message::Job(holding));
}

/// Reports failed tasks to their owner at once. Unlike done tasks, they are not collected into
/// batches.
pub(super) fn send_failed(
    context: &mut Context,
    key: WorkerKey,
    tasks: Vec<TaskId>,
    failure: Failure,
) {
    let message = Message::Failed {
        queue: key.queue,
        worker: (context.me, key.client),
        tasks,
        why: failure.why,
        reason: failure.reason,
    };
    context.send(key.owner, message);
}
