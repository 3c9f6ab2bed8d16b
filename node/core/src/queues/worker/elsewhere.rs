//! Routes the reports about tasks that a worker has received over another connection: to that
//! connection (`relayed`), or to all owners (`unmatched`).

use bytes::Bytes;

use super::Workers;
use super::reports::{WorkerKey, send_failed};
use crate::mesh::{ClientId, Instance, Mesh, WorkerId};
use crate::names::groups::GROUP;
use crate::output::{Inner, Output};
use crate::queues::context::Context;
use crate::queues::failure::Failure;
use crate::queues::sequences::ArrivalSeq;
use crate::settings::Scope;
use crate::wire::queues::{Message, Outcome, Relayed, ReportedTask, TaskId};
use crate::workers::relay;
use crate::workers::relay::{Pattern, Reporter};

impl Workers {
    /// Handles a message from a node that has another connection of a local worker's socket.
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

    /// Applies a worker's reports that another node has relayed. Confirms them to that node, so
    /// that it does not ask all owners for the tasks.
    fn handle_ended(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        worker: Option<ClientId>,
        tasks: Vec<(ReportedTask, Outcome)>,
    ) {
        relay::handle_reports(self, context, by, worker, tasks);
        self.relay.confirm(context, by);
    }

    /// A client reports a task that it was not given over this connection.
    pub(super) fn end_elsewhere(
        &mut self,
        context: &mut Context,
        by: Reporter,
        task: ReportedTask,
        outcome: Outcome,
    ) {
        let (client, ended) = (by.at.1, (task, outcome));
        self.remember(&by, &ended);
        // The client may have no entry yet, because this report can be its first command.
        let worker = self.clients.entry(client).or_default();
        let sibling = worker.siblings().last();
        if let Some((node, worker)) = sibling.filter(|(node, _)| context.mesh.live().contains(node))
        {
            self.unmatched.add(context, &by, ended.clone(), true);
            self.relay
                .send(context, (node, by, Some(worker)), vec![ended]);
        } else if let Some(holder) = self.holder_of(&ended) {
            // Apply the report to the other local connection that has the task. A socket can
            // connect to one node twice, through different host names.
            self.apply_report(context, holder, task, &ended.1);
        } else {
            self.unmatched.add(context, &by, ended.clone(), false);
            relay::send_to_all(self, context, &by, &[ended]);
        }
    }

    /// Another node has handled a client's reports about these tasks, so the search for them ends.
    pub(in crate::queues) fn handle_applied(&mut self, client: ClientId, tasks: &[TaskId]) {
        self.unmatched.confirm(client, tasks);
    }

    /// An owner has found tasks that a client reported without having them here. The client gets
    /// back the tasks that it is still working on.
    pub(in crate::queues) fn handle_found(
        &mut self,
        context: &mut Context,
        key: WorkerKey,
        tasks: Vec<TaskId>,
    ) {
        let (queue, client) = (&key.queue, key.client);
        for id in tasks {
            let Some((task, outcome)) = self.unmatched.take(client, id) else {
                continue;
            };
            if let Some(failure) = Failure::of(&outcome) {
                send_failed(context, key.clone(), vec![id], failure);
            } else if outcome == Outcome::Working
                && let Some(worker) = self.clients.get_mut(&client)
            {
                worker.reclaim(queue, task, context.now);
                self.reports.update(context, client, queue.clone());
                self.note_progress(context, client, ArrivalSeq::RECLAIMED);
            }
        }
    }

    fn note_sibling(&mut self, client: ClientId, sibling: WorkerId) {
        if let Some(worker) = self.clients.get_mut(&client) {
            worker.note_sibling(sibling);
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
        let siblings = worker.map(|it| it.siblings().all()).unwrap_or_default();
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
        let queue = workers.find_map(|it| it.queue_of(task.id));
        queue.is_none_or(|it| scope.allows(it))
    }

    /// The client that was given the task with this redelivery mark.
    fn holder_of(&self, (task, _): &Self::Report) -> Option<ClientId> {
        let holder = self.clients.iter().find(|(_, worker)| worker.has(*task));
        holder.map(|(client, _)| *client)
    }

    fn apply(&mut self, context: &mut Context, client: ClientId, report: &Self::Report) -> bool {
        let (task, outcome) = report;
        let had = self.apply_report(context, client, *task, outcome);
        if had {
            self.relay.note_applied(task.id);
        }
        had
    }

    fn pair(&mut self, context: &mut Context, sibling: ClientId, other: WorkerId) {
        self.note_sibling(sibling, other);
        let (node, client) = other;
        context.send(node, Message::Relayed(Relayed::Sibling { client, sibling }));
    }

    /// Remembers a done task, to report it again in a new session. Failures are not repeated,
    /// because the worker may have got the task again.
    fn remember(&mut self, by: &Reporter, (task, outcome): &Self::Report) {
        if *outcome == Outcome::Done {
            self.relay.remember(by, *task);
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
