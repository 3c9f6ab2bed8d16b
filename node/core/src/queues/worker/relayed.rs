//! Outcomes of tasks that a worker reports at another node than the one that gave them. See
//! [`crate::workers::relay`]. They wait here until the link is ready, so that they go in batches.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::Workers;
use crate::mesh::{ClientId, Instance, Mesh, WorkerId};
use crate::names::groups::GROUP;
use crate::output::{Inner, Output};
use crate::queues::context::Context;
use crate::settings::Scope;
use crate::wire::queues::{Job, Message, Outcome, Relayed, ReportedTask, TaskId};
use crate::workers::relay;
use crate::workers::relay::{Pattern, Recent, Reporter};

/// How many outcomes may wait for links. Further ones are dropped, so their tasks are redelivered.
const MAX_WAITING: usize = 100_000;

/// The receiving node, and the connections in [`Relayed::Ended`].
type Key = (Instance, Reporter, Option<ClientId>);

/// Outcomes of tasks that other nodes have given to sockets with a connection here.
#[derive(Debug, Default)]
pub(in crate::queues) struct Relay {
    waiting: BTreeMap<Key, Vec<(ReportedTask, Outcome)>>,
    /// The number of all waiting outcomes.
    count: usize,
    /// The last tasks that were done.
    done: Recent<ReportedTask>,
    /// The tasks of the current message that a client here had.
    applied: Vec<TaskId>,
}

impl Relay {
    pub(in crate::queues) fn is_empty(&self) -> bool {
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

    /// Reports the last tasks again.
    pub(in crate::queues) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for (by, task) in self.done.for_peer(peer) {
            self.send(context, (peer, by, None), vec![(task, Outcome::Done)]);
        }
    }

    pub(in crate::queues) fn take_message(
        &mut self,
        context: &Context,
        to: Instance,
    ) -> Option<Message> {
        let (at, scope) = ((Instance(0), ClientId(0)), None);
        let first = (to, Reporter { at, scope }, None);
        let (key, _) = self.waiting.range(first..).next()?;
        let key = (key.0 == to).then(|| key.clone())?;
        let mut tasks = self.waiting.remove(&key)?;
        self.count -= tasks.len();
        if !context.mesh.knows_jobs(to) {
            tasks.retain(|(_, outcome)| !outcome.needs_jobs());
        }
        let (_, by, worker) = key;
        let at = by.at;
        let relayed = match by.scope_for(&context.mesh, to) {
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
    pub(in crate::queues) fn keep_nodes(&mut self, live: &HashSet<Instance>) {
        self.waiting.retain(|(node, ..), _| live.contains(node));
        self.count = self.waiting.values().map(Vec::len).sum();
    }
}

impl Workers {
    /// Another node has a connection of the same socket as a worker here.
    pub(in crate::queues) fn handle_relayed(
        &mut self,
        context: &mut Context,
        from: Instance,
        relayed: Relayed,
    ) {
        match relayed {
            Relayed::Ended { at, worker, tasks } => {
                self.handle_ended(context, &Reporter { at, scope: None }, worker, tasks);
            }
            Relayed::EndedWithin {
                scope,
                at,
                worker,
                tasks,
            } => {
                let scope = Some(scope);
                self.handle_ended(context, &Reporter { at, scope }, worker, tasks);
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

    /// Applies relayed reports, and confirms them, so that their node does not ask the owners.
    fn handle_ended(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        worker: Option<ClientId>,
        tasks: Vec<(ReportedTask, Outcome)>,
    ) {
        relay::handle_reports(self, context, by, worker, tasks);
        let ((node, worker), tasks) = (by.at, std::mem::take(&mut self.relay.applied));
        if !tasks.is_empty() {
            context.send(node, Message::Job(Job::Applied { worker, tasks }));
        }
    }

    /// A client reports a task that it was not given over this connection.
    pub(in crate::queues) fn end_elsewhere(
        &mut self,
        context: &mut Context,
        by: Reporter,
        task: ReportedTask,
        outcome: Outcome,
    ) {
        let (client, ended) = (by.at.1, (task, outcome));
        self.remember(&by, &ended);
        // This may be the client's first command.
        let worker = self.clients.entry(client).or_default();
        let sibling = worker.siblings.last();
        if let Some((node, worker)) = sibling.filter(|(node, _)| context.mesh.live().contains(node))
        {
            self.unmatched.add(context, &by, ended.clone(), true);
            self.relay
                .send(context, (node, by, Some(worker)), vec![ended]);
        } else if let Some(holder) = self.holder_of(&ended) {
            // A socket may have two connections to one node, through different names of the host.
            self.apply_report(context, holder, task, &ended.1);
        } else {
            self.unmatched.add(context, &by, ended.clone(), false);
            relay::send_to_all(self, context, &by, &[ended]);
        }
    }

    fn note_sibling(&mut self, client: ClientId, sibling: WorkerId) {
        if let Some(worker) = self.clients.get_mut(&client) {
            worker.siblings.note(sibling);
        }
    }

    /// Unregisters the other connections of a client's socket from a queue. Returns whether there
    /// are any.
    pub(in crate::queues) fn unwork_elsewhere(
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

impl Pattern for Workers {
    type Context = Context;
    type Report = (ReportedTask, Outcome);

    fn mesh(context: &Context) -> &Mesh {
        &context.mesh
    }

    fn is_within(&self, scope: &Scope, _: Option<ClientId>, (task, _): &Self::Report) -> bool {
        let mut workers = self.clients.values();
        let in_flight = workers.find_map(|it| it.in_flight.get(&task.id));
        in_flight.is_none_or(|it| scope.allows(&it.queue))
    }

    /// The client that was given the task with this mark.
    fn holder_of(&self, (task, _): &Self::Report) -> Option<ClientId> {
        let holder = self.clients.iter().find(|(_, worker)| worker.has(*task));
        holder.map(|(client, _)| *client)
    }

    fn apply(&mut self, context: &mut Context, client: ClientId, report: &Self::Report) -> bool {
        let (task, outcome) = report;
        let had = self.apply_report(context, client, *task, outcome);
        self.relay.applied.extend(had.then_some(task.id));
        had
    }

    fn pair(&mut self, context: &mut Context, sibling: ClientId, other: WorkerId) {
        self.note_sibling(sibling, other);
        let (node, client) = other;
        context.send(node, Message::Relayed(Relayed::Sibling { client, sibling }));
    }

    /// Failed tasks are not remembered, because the worker may get them again.
    fn remember(&mut self, by: &Reporter, (task, outcome): &Self::Report) {
        if *outcome == Outcome::Done {
            self.relay.done.note(by, *task);
        }
    }

    fn send_reports(
        &mut self,
        context: &mut Context,
        to: Instance,
        by: &Reporter,
        worker: Option<ClientId>,
        tasks: Vec<Self::Report>,
    ) {
        self.relay.send(context, (to, by.clone(), worker), tasks);
    }
}
