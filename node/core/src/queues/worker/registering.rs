//! Registers the workers of this node with the owners of their queues.

use bytes::Bytes;

use super::client::MAX_QUEUES;
use super::{Key, Workers};
use crate::mesh::{ClientId, Instance};
use crate::queues::context::Context;
use crate::wire::queues::{Message, Registration};

/// How many messages may wait to be written to a silent worker. Other workers cannot get them in
/// the meantime.
const SILENT_CREDIT: u32 = 100;

impl Workers {
    /// A client joins a group. With a credit, it reports which messages it has done. Without one, a
    /// message is done when it is written. `sticky` keeps the messages of a topic together.
    pub(in crate::queues) fn join(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
        credit: Option<u32>,
        sticky: bool,
    ) {
        let worker = self.clients.entry(client).or_default();
        let is_changed = match sticky {
            true => worker.sticky.insert(queue.clone()),
            false => worker.sticky.remove(&queue),
        };
        match credit {
            Some(credit) => {
                worker.silent.end(&queue);
                self.work(context, client, queue.clone(), credit);
            }
            None => self.work_silently(context, client, queue.clone()),
        }
        let worker = self.clients.entry(client).or_default();
        if !worker.works_for(&queue) {
            // The registration was refused.
            worker.leave(&queue);
        } else if is_changed {
            self.update(context, client, queue);
        }
    }

    /// A client becomes a silent worker for a queue, which does not report outcomes.
    pub(in crate::queues) fn work_silently(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
    ) {
        let worker = self.clients.entry(client).or_default();
        worker.silent.begin(queue.clone());
        self.work(context, client, queue, SILENT_CREDIT);
    }

    /// A client becomes a worker for a queue, or changes its credit. If it repeats the command, it
    /// is waiting for tasks. So tasks that it has had for too long no longer use its credit.
    pub(in crate::queues) fn work(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
        credit: u32,
    ) {
        let time = context.rule(&queue).time;
        let worker = self.clients.entry(client).or_default();
        if !worker.works_for(&queue) && worker.credits.len() >= MAX_QUEUES {
            let text = format!("a worker has at most {MAX_QUEUES} queues");
            return self.refuse(context, client, &text);
        }
        let is_changed = worker.credits.insert(queue.clone(), credit) != Some(credit);
        if worker.note_late(&queue, time, context.now) || is_changed {
            self.update(context, client, queue);
        }
    }

    /// A client gets no more tasks of a queue over any of its connections. It may finish the tasks
    /// that it has.
    pub(in crate::queues) fn unwork(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
    ) {
        let is_known = self.unwork_elsewhere(context, client, &queue);
        if !self.unwork_here(context, client, &queue) && !is_known {
            let text = "it does not work for this queue, or take part in this group";
            self.refuse(context, client, text);
        }
    }

    /// A client gets no more tasks of a queue over one connection. Returns whether it was a worker.
    pub(in crate::queues) fn unwork_here(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: &Bytes,
    ) -> bool {
        let worker = self.clients.get_mut(&client);
        let has_worked = worker.is_some_and(|worker| worker.leave(queue));
        if has_worked {
            self.return_held(context, client, |_, of| of == queue);
            self.release_held(context, client);
            self.update(context, client, queue.clone());
        }
        has_worked
    }

    /// The node is about to stop.
    pub(in crate::queues) fn handle_leaving(&mut self, context: &mut Context) {
        self.is_leaving = true;
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            self.update_all(context, client);
        }
    }

    /// Notifies an owner that a registration has changed.
    pub(in crate::queues) fn update(
        &mut self,
        context: &mut Context,
        client: ClientId,
        queue: Bytes,
    ) {
        let owner = context.owner_of(&queue);
        self.changed.insert((owner, queue, client));
        context.wake_link(owner);
    }

    /// Notifies the owners of all queues of a worker that its registration has changed.
    pub(in crate::queues) fn update_all(&mut self, context: &mut Context, client: ClientId) {
        let worker = self.clients.get(&client);
        let queues = worker.into_iter().flat_map(|it| it.credits.keys().cloned());
        for queue in queues.collect::<Vec<_>>() {
            self.update(context, client, queue);
        }
    }

    /// The current registration of a worker with an owner.
    pub(in crate::queues) fn registration(&self, (owner, queue, client): Key) -> Registration {
        let Some(worker) = self.clients.get(&client) else {
            return Registration::end(queue, client, Vec::new(), 0);
        };
        let credit = worker.credits.get(&queue).copied();
        let takes_none = self.is_leaving || worker.is_backlogged || worker.excludes(&queue);
        Registration {
            credit: credit.filter(|_| !takes_none).unwrap_or(0),
            sticky: worker.sticky.contains(&queue),
            silent: worker.silent.is_of(&queue),
            leaves: takes_none && credit.is_some(),
            holding: worker.holding(&queue),
            heard: worker.last_seq(&queue, owner),
            queue,
            worker: client,
        }
    }

    /// Sends an owner the registrations of all workers for its queues.
    pub(in crate::queues) fn send_registrations(&mut self, context: &mut Context, owner: Instance) {
        while let Some(key) = self.next_done(owner) {
            self.send_done(context, key);
        }
        let mut keys = Vec::new();
        for (client, worker) in &self.clients {
            let queues = worker.credits.keys();
            let queues = queues.filter(|queue| context.owner_of(queue) == owner);
            keys.extend(queues.map(|queue| (owner, queue.clone(), *client)));
        }
        let registrations = keys.iter().map(|key| self.registration(key.clone()));
        context.send(owner, Message::Registrations(registrations.collect()));
        keys.iter()
            .for_each(|it| self.send_marks(context, it, None));
    }

    /// The ring has changed: registers workers at the new owners.
    pub(in crate::queues) fn handle_ring(&mut self, context: &mut Context) {
        let mut moved = Vec::new();
        for (client, worker) in &self.clients {
            for queue in worker.credits.keys() {
                let owner = context.owner_of(queue);
                let former = context.former_owner_of(queue).unwrap_or(context.me);
                if owner != former {
                    moved.push((owner, (former, queue.clone(), *client)));
                }
            }
        }
        for (owner, key) in moved {
            self.changed.insert((owner, key.1.clone(), key.2));
            context.wake_link(owner);
            self.send_done(context, key.clone());
            // The former owner gives the worker no more tasks, and forgets those that it has.
            let former = key.0;
            let registration = Registration {
                credit: 0,
                ..self.registration(key)
            };
            context.send(former, Message::Registration(registration));
        }
    }

    /// Nodes have joined or left. Finished tasks stay finished, so the new owners are notified of
    /// them.
    pub(in crate::queues) fn handle_nodes(&mut self, context: &mut Context) {
        self.changed
            .retain(|(owner, ..)| context.mesh.is_live(*owner));
        self.relay.keep_nodes(context.mesh.live());
        for ((owner, queue, client), tasks) in std::mem::take(&mut self.done) {
            let owner = match context.mesh.is_live(owner) {
                true => owner,
                false => context.owner_of(&queue),
            };
            let done = self.done.entry((owner, queue, client)).or_default();
            done.extend(tasks);
            context.wake_link(owner);
        }
    }
}
