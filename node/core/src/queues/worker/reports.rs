//! The reports about this node's workers that the owners have yet to get. They wait here until the
//! link is ready, so that one message can replace many.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::client::Worker;
use crate::mesh::{ClientId, Instance};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::wire::queues::{Message, Registration, TaskId};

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

/// The finished tasks and changed registrations that this node has yet to report to the owners.
///
/// **Invariant:** a finished task stays until it is sent, to the next owner if its owner has gone.
/// It is sent before its worker's registration, because the owner counts a task as lost if it is
/// neither done nor listed there.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Registrations that have changed. Their messages are built when the link is ready for them.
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

    /// Keeps the finished tasks of a lost message for the next owner. That owner would otherwise
    /// wait for their report until their time is over, and then deliver them again.
    pub(super) fn take_back(&mut self, context: &Context, owner: Instance, message: &Message) {
        if let Message::Done {
            queue,
            worker,
            tasks,
        } = message
            && worker.0 == context.me
        {
            let key = WorkerKey::new(owner, queue.clone(), worker.1);
            self.done.entry(key).or_default().extend(tasks);
        }
    }

    /// Notifies an owner that a registration has changed.
    pub(super) fn update(&mut self, context: &mut Context, client: ClientId, queue: Bytes) {
        let owner = context.owner_of(&queue);
        self.changed.insert(WorkerKey::new(owner, queue, client));
        context.wake_link(owner);
    }

    /// Notifies the owners of all queues of a worker that its registration has changed.
    pub(super) fn update_all(&mut self, context: &mut Context, client: ClientId, worker: &Worker) {
        for queue in worker.credits().queues() {
            self.update(context, client, queue.clone());
        }
    }

    /// A worker has gone, so a change of its registration no longer matters.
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
            .filter(|it| it.0.owner == owner)?;
        self.done_message(context, key.clone())
    }

    /// The next changed registration for an owner, once [`Reports::take_done`] has nothing for it.
    pub(super) fn take_changed(&mut self, to: Instance) -> Option<WorkerKey> {
        let first = WorkerKey::new(to, Bytes::new(), ClientId(0));
        let key = self.changed.range(first..).next();
        let key = key
            .filter(|key| key.owner == to && !self.done.contains_key(key))?
            .clone();
        self.changed.remove(&key);
        Some(key)
    }

    /// Sends one registration at once.
    pub(super) fn send_one(&mut self, context: &mut Context, owner: Instance, one: Registration) {
        let key = WorkerKey::new(owner, one.queue.clone(), one.worker);
        if let Some(done) = self.done_message(context, key) {
            context.send(owner, done);
        }
        context.send(owner, Message::Registration(one));
    }

    /// Sends all registrations for an owner at once.
    pub(super) fn send_all(
        &mut self,
        context: &mut Context,
        owner: Instance,
        all: Vec<Registration>,
    ) {
        while let Some(done) = self.take_done(context, owner) {
            context.send(owner, done);
        }
        context.send(owner, Message::Registrations(all));
    }

    /// Nodes have joined or left. Finished tasks stay finished, so the new owners are notified of
    /// them.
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
