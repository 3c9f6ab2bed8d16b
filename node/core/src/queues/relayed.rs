//! Workers with connections to several nodes. ZeroMQ sends a socket's messages over its connections
//! in turn. So a worker may report a task to another node than the one that gave it. See
//! [`crate::workers::siblings`].
//!
//! That node relays the report to the node that gave the task. If it does not know which one that
//! is, it asks all nodes, and the right one answers.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::context::Context;
use super::workers::Workers;
use crate::mesh::{ClientId, Instance, WorkerId};
use crate::names::groups::GROUP;
use crate::output::{Inner, Output};
use crate::settings::Scope;
use crate::wire::queues::{Message, Outcome, Relayed, ReportedTask};

/// The connection over which a worker has reported tasks, and the queues that it has the right for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reporter {
    pub(super) at: WorkerId,
    pub(super) scope: Option<Arc<Scope>>,
}

/// How many outcomes may wait for links. Further ones are dropped, so their tasks are redelivered.
const MAX_WAITING: usize = 100_000;

/// How many finished tasks are reported again when a new session begins, because the old one may
/// have lost the reports.
const MAX_REPEATED: usize = 4096;

/// The receiving node, and the connections in [`Relayed::Ended`].
type Key = (Instance, Reporter, Option<ClientId>);

/// Outcomes of tasks that other nodes have given to sockets with a connection here.
#[derive(Debug, Default)]
pub(super) struct Relay {
    waiting: BTreeMap<Key, Vec<(ReportedTask, Outcome)>>,
    /// The number of all waiting outcomes.
    count: usize,
    /// The last tasks that were done, each with the connection over which it was named.
    done: VecDeque<(Reporter, ReportedTask)>,
}

impl Relay {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn send(&mut self, context: &mut Context, key: Key, tasks: Vec<(ReportedTask, Outcome)>) {
        let count = tasks.len().min(MAX_WAITING.saturating_sub(self.count));
        context.wake_link(key.0);
        if count > 0 {
            self.count += count;
            let waiting = self.waiting.entry(key).or_default();
            waiting.extend(tasks.into_iter().take(count));
        }
    }

    fn send_to_all(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        tasks: &[(ReportedTask, Outcome)],
    ) {
        let others = context.mesh.live().iter().filter(|node| **node != by.at.0);
        let mut others: Vec<Instance> = others.copied().collect();
        others.sort_unstable();
        for node in others {
            self.send(context, (node, by.clone(), None), tasks.to_vec());
        }
    }

    /// Reports the last tasks again.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for (by, task) in self.done.clone() {
            if by.at.0 != peer {
                self.send(context, (peer, by, None), vec![(task, Outcome::Done)]);
            }
        }
    }

    pub(super) fn take_message(&mut self, context: &Context, to: Instance) -> Option<Message> {
        let (at, scope) = ((Instance(0), ClientId(0)), None);
        let first = (to, Reporter { at, scope }, None);
        let (key, _) = self.waiting.range(first..).next()?;
        let key = (key.0 == to).then(|| key.clone())?;
        let tasks = self.waiting.remove(&key)?;
        self.count -= tasks.len();
        let (_, Reporter { at, scope }, worker) = key;
        // An older node cannot check the scope.
        let relayed = match scope.filter(|_| context.mesh.merges(to)) {
            None => Relayed::Ended { at, worker, tasks },
            Some(scope) => Relayed::EndedWithin {
                scope,
                at,
                worker,
                tasks,
            },
        };
        Some(Message::Relayed(relayed))
    }

    /// Drops outcomes for nodes that have gone.
    pub(super) fn keep_nodes(&mut self, live: &HashSet<Instance>) {
        self.waiting.retain(|(node, ..), _| live.contains(node));
        self.count = self.waiting.values().map(Vec::len).sum();
    }

    /// Remembers finished tasks. Failed ones are not remembered, because the worker may get them
    /// again.
    fn note(&mut self, by: &Reporter, (task, outcome): &(ReportedTask, Outcome)) {
        if *outcome == Outcome::Done {
            if self.done.len() >= MAX_REPEATED {
                self.done.pop_front();
            }
            self.done.push_back((by.clone(), *task));
        }
    }
}

impl Workers {
    /// Another node has a connection of the same socket as a worker here.
    pub(super) fn handle_relayed(
        &mut self,
        context: &mut Context,
        from: Instance,
        relayed: Relayed,
    ) {
        match relayed {
            Relayed::Ended { at, worker, tasks } => {
                self.end_relayed(context, &Reporter { at, scope: None }, worker, tasks);
            }
            Relayed::EndedWithin {
                scope,
                at,
                worker,
                tasks,
            } => {
                let scope = Some(scope);
                self.end_relayed(context, &Reporter { at, scope }, worker, tasks);
            }
            Relayed::Sibling { client, sibling } => self.note_sibling(client, (from, sibling)),
            Relayed::Unwork { worker, queue } => {
                if self.unwork_here(context, worker, &queue) && queue.starts_with(GROUP) {
                    context
                        .outputs
                        .push_back(Output::Inner(Inner::Left(worker, queue)));
                }
            }
        }
    }

    /// A client names a task that it was not given over this connection.
    pub(super) fn end_elsewhere(
        &mut self,
        context: &mut Context,
        by: Reporter,
        task: ReportedTask,
        outcome: Outcome,
    ) {
        let (client, ended) = (by.at.1, (task, outcome));
        self.relay.note(&by, &ended);
        // This may be the client's first command.
        let worker = self.clients.entry(client).or_default();
        let sibling = worker.siblings.last();
        if let Some((node, worker)) = sibling.filter(|(node, _)| context.mesh.live().contains(node))
        {
            self.relay
                .send(context, (node, by, Some(worker)), vec![ended]);
        } else if let Some(holder) = self.holder(task) {
            // A socket may have two connections to one node, through different names of the host.
            self.end(context, holder, task.id, &ended.1);
        } else {
            self.relay.send_to_all(context, &by, &[ended]);
        }
    }

    /// Another node relays outcomes that a worker reported there.
    fn end_relayed(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        worker: Option<ClientId>,
        mut tasks: Vec<(ReportedTask, Outcome)>,
    ) {
        if let Some(scope) = &by.scope {
            let workers = || self.clients.values();
            let queue_of = |id| {
                workers()
                    .find_map(|it| it.in_flight.get(&id))
                    .map(|it| &it.queue)
            };
            tasks.retain(|(task, _)| queue_of(task.id).is_none_or(|it| scope.allows(it)));
        }
        let (at, mut found) = (by.at, None);
        tasks.retain(|(task, outcome)| {
            if worker.is_some_and(|it| self.end(context, it, task.id, outcome)) {
                return false;
            }
            let holder = self.holder(*task);
            found = holder.or(found);
            holder.is_none_or(|holder| !self.end(context, holder, task.id, outcome))
        });
        if let Some(sibling) = found {
            self.note_sibling(sibling, at);
            let (node, client) = at;
            let relayed = Relayed::Sibling { client, sibling };
            context.send(node, Message::Relayed(relayed));
        }
        if worker.is_some() && !tasks.is_empty() {
            // The worker has a third connection.
            tasks.iter().for_each(|ended| self.relay.note(by, ended));
            self.relay.send_to_all(context, by, &tasks);
        }
    }

    /// The client that was given a task with this mark.
    fn holder(&self, task: ReportedTask) -> Option<ClientId> {
        let holder = self.clients.iter().find(|(_, worker)| worker.has(task));
        holder.map(|(client, _)| *client)
    }

    fn note_sibling(&mut self, client: ClientId, sibling: WorkerId) {
        if let Some(worker) = self.clients.get_mut(&client) {
            worker.siblings.note(sibling);
        }
    }

    /// Unregisters the other connections of a client's socket from a queue. Returns whether there
    /// are any.
    pub(super) fn unwork_elsewhere(
        &self,
        context: &mut Context,
        client: ClientId,
        queue: &Bytes,
    ) -> bool {
        let worker = self.clients.get(&client);
        let siblings = worker.map(|it| it.siblings.all()).unwrap_or_default();
        for (node, worker) in &siblings {
            let relayed = Relayed::Unwork {
                worker: *worker,
                queue: queue.clone(),
            };
            context.send(*node, Message::Relayed(relayed));
        }
        !siblings.is_empty()
    }
}
