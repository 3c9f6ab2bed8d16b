//! Registers the workers of this node with the owners of their queues.

use bytes::Bytes;
use zmesh_partition::Partition;

use super::Workers;
use crate::mesh::{ClientId, Instance, Ring};
use crate::queues::context::Context;
use crate::queues::worker::reports::WorkerKey;
use crate::wire::queues::{Affinity, Registration};

/// How many of a group's messages may wait to be written to a worker that does not ack. The group's
/// other workers cannot get these messages in the meantime.
const SILENT_CREDIT: u32 = 100;

/// How many tasks may wait to be written to a PULL socket. This acts like the high-water mark of a
/// PUSH socket: in a burst, the PULL socket gets its share of the tasks until this many wait for
/// it.
const PULL_CREDIT: u32 = 1000;

impl Workers {
    /// Registers a client as a worker of a group. With a `credit`, the client acks each message.
    /// Without one, a message is done once it is written to the client.
    pub(in crate::queues) fn join(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
        credit: Option<u32>,
        affinity: Affinity,
    ) {
        let worker = self.clients.entry(client).or_default();
        let is_changed = worker.set_affinity(&queue, affinity);
        worker.set_silent(&queue, credit.is_none());
        self.work(
            context,
            client,
            queue.clone(),
            credit.unwrap_or(SILENT_CREDIT),
        );

        let worker = self.clients.entry(client).or_default();
        if worker.credits().get(&queue).is_none() {
            // The call of `work` has refused the worker, which has too many queues. So undo the
            // settings that were made above for this group.
            worker.leave(&queue);
        } else if is_changed {
            self.reports.update(context, client, queue);
        }
    }

    /// Registers a PULL socket as a worker for a queue. The socket does not ack, so a task is done
    /// once it is written to the socket.
    pub(in crate::queues) fn pull(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
    ) {
        let worker = self.clients.entry(client).or_default();
        worker.set_silent(&queue, true);
        self.work(context, client, queue, PULL_CREDIT);
    }

    /// Registers a client as a worker for a queue, or changes its credit. A client that registers
    /// again shows that it is waiting for tasks, so its timed-out tasks stop using its credit.
    pub(in crate::queues) fn work(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
        credit: u32,
    ) {
        let worker = self.clients.entry(client).or_default();
        match worker.work(context, &queue, credit) {
            Ok(true) => self.reports.update(context, client, queue),
            Ok(false) => {}
            Err(text) => worker.refuse(context, client, &text),
        }
    }

    /// Unregisters a worker from a queue, on all connections of its socket. It may finish the tasks
    /// that it has.
    pub(in crate::queues) fn unwork(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
    ) {
        let has_siblings = self.unwork_siblings(context, client, &queue);
        let was_registered = self.unwork_here(context, client, &queue);
        if !was_registered && !has_siblings {
            let text = "it does not work for this queue, or take part in this group";
            self.refuse(context, client, text);
        }
    }

    /// Unregisters a worker from a queue, only on the connection `client`. Returns whether it was
    /// registered.
    pub(in crate::queues) fn unwork_here(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: &Bytes,
    ) -> bool {
        let Some(worker) = self.clients.get_mut(&client) else {
            return false;
        };
        let was_registered = worker.leave(queue);
        if was_registered {
            worker.return_held(context, client, |_, task_queue| task_queue == queue);
            self.release_held(context, client);
            self.reports.update(context, client, queue.clone());
        }
        was_registered
    }

    pub(in crate::queues) fn set_stalled(
        &mut self,
        context: &mut Context,
        client: ClientId,
        is_stalled: bool,
    ) {
        if let Some(worker) = self.clients.get_mut(&client)
            && worker.set_stalled(is_stalled)
        {
            self.reports.update_all(context, client, worker);
        }
    }

    /// Stops giving tasks to this node's workers after the node was paused, and resumes once it has
    /// caught up with its peers. Tasks that arrive in between go back to their queues' owners,
    /// because other workers may have finished them during the pause.
    pub(in crate::queues) fn check_pause(&mut self, context: &mut Context) {
        let is_held = context.mesh.was_paused();
        if self.is_held != is_held {
            self.is_held = is_held;
            self.update_all(context);
        }
    }

    pub(super) fn update_all(&mut self, context: &mut Context) {
        for (client, worker) in &self.clients {
            self.reports.update_all(context, *client, worker);
        }
    }

    /// Builds the message that tells a queue's owner a worker's current credit and tasks. If the
    /// worker has gone, the message unregisters it.
    pub(super) fn registration(&self, key: WorkerKey) -> Registration {
        let is_closed = self.is_closed(key.client, &key.queue);
        match self.clients.get(&key.client) {
            Some(worker) => worker.registration(key, is_closed),
            None => Registration::end(key.queue, key.client, Vec::new(), 0),
        }
    }

    /// Sends `owner` the registrations of this node's workers for all queues that `owner` owns.
    pub(in crate::queues) fn send_registrations(&mut self, context: &mut Context, owner: Instance) {
        let mut keys = Vec::new();
        for (client, worker) in &self.clients {
            let queues = worker
                .credits()
                .queues()
                .filter(|queue| context.owner_of(queue) == owner);
            keys.extend(queues.map(|queue| WorkerKey::new(owner, queue.clone(), *client)));
        }
        let registrations = keys
            .iter()
            .map(|key| self.registration(key.clone()))
            .collect();
        self.reports.send_all(context, owner, registrations);
        keys.iter()
            .for_each(|it| self.send_marks(context, it, None));
    }

    /// After a change of the ring, moves the workers' registrations from the former owners of their
    /// queues to the new owners.
    pub(in crate::queues) fn handle_ring(&mut self, context: &mut Context, before: &Ring) {
        let mut moved = Vec::new();
        for (client, worker) in &self.clients {
            for queue in worker.credits().queues() {
                let owner = context.owner_of(queue);
                let former = before
                    .owner(Partition::of_topic(queue))
                    .unwrap_or(context.me);
                if owner != former {
                    moved.push(WorkerKey::new(former, queue.clone(), *client));
                }
            }
        }
        for key in moved {
            self.reports.update(context, key.client, key.queue.clone());
            // Unregister the worker at the queue's former owner, so that this owner sends it no
            // more tasks and stops tracking the tasks that the worker has.
            let former = key.owner;
            let registration = Registration {
                credit: 0,
                ..self.registration(key)
            };
            self.reports.send_one(context, former, registration);
        }
    }
}
