//! Handles a worker that reports a task over another connection than the one that delivered it. The
//! report is forwarded to the node of the delivering connection (`relayed`), or all queue owners
//! are asked for the task (`unmatched`).

use bytes::Bytes;

use super::Workers;
use super::relayed::Route;
use super::reports::{WorkerKey, send_failed, send_holding};
use super::unmatched::SearchStart;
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
    /// Handles a message from a peer about a worker whose socket is connected to several nodes,
    /// such as a report that the worker has sent to the peer instead of this node.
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

    /// Applies reports that a worker has sent to another node, about tasks that it may have got
    /// from this node. Tells that node which tasks were found here, so that it stops asking the
    /// queues' owners for them.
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

    /// Handles a report about a task that the client has not received over this connection. Passes
    /// the report to the connection that has the task, or searches all nodes for the task.
    pub(super) fn forward_report(
        &mut self,
        context: &mut Context,
        by: Reporter,
        task: ReportedTask,
        outcome: Outcome,
    ) {
        let (_, client) = by.at;
        let ended = (task, outcome);
        let (_, outcome) = &ended;
        self.remember(&by, &ended);

        // Create the worker's state if it has none yet, because this report can be the first
        // command on its connection.
        let worker = self.clients.entry(client).or_default();
        let sibling = worker.siblings().last();
        if let Some((node, worker)) = sibling.filter(|(node, _)| context.mesh.live().contains(node))
        {
            self.unmatched
                .add(context, &by, task, outcome.clone(), SearchStart::Later);
            let route = Route {
                to: node,
                by,
                worker: Some(worker),
            };
            self.relay.send(context, route, vec![ended]);
        } else if let Some(holder) = self.holder_of(&ended) {
            // Apply the report to the other local connection that has the task. A socket can
            // connect to one node twice, through different host names.
            self.apply_report(context, holder, task, outcome);
        } else {
            self.unmatched
                .add(context, &by, task, outcome.clone(), SearchStart::Now);
            relay::send_to_all(self, context, &by, &[ended]);
        }
    }

    /// Stops searching for tasks that `client` has reported here but received elsewhere. The node
    /// that delivered them has applied the reports.
    pub(in crate::queues) fn handle_applied(&mut self, client: ClientId, tasks: &[TaskId]) {
        self.unmatched.confirm(client, tasks);
    }

    /// Handles a queue owner's answer that it has tasks which a worker has reported here, but
    /// received over another connection. Sends that owner the failures among these reports. Assigns
    /// the tasks that are still running to the worker's current connection.
    pub(in crate::queues) fn handle_found(
        &mut self,
        context: &mut Context,
        key: WorkerKey,
        tasks: Vec<TaskId>,
    ) {
        let queue = &key.queue;
        let client = key.client;
        for id in tasks {
            let Some((task, outcome)) = self.unmatched.take(client, id) else {
                continue;
            };
            if let Some(failure) = Failure::of(&outcome) {
                // A registration that has crossed the owner's answer does not list the task, so
                // the owner has taken the task from the worker again. The mark reclaims it.
                send_holding(context, &key, vec![task]);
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

    /// Unregisters the other connections of a client's socket from a queue. Returns whether the
    /// socket is known to have other connections.
    pub(super) fn unwork_siblings(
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
        let queue = self.clients.values().find_map(|it| it.queue_of(task.id));
        queue.is_none_or(|it| scope.allows(it))
    }

    /// The client of this node that has the reported task, and has received it with the report's
    /// redelivery mark.
    fn holder_of(&self, (task, _): &Self::Report) -> Option<ClientId> {
        let holder = self.clients.iter().find(|(_, worker)| worker.has(*task));
        holder.map(|(client, _)| *client)
    }

    fn apply(&mut self, context: &mut Context, client: ClientId, report: &Self::Report) -> bool {
        let (task, outcome) = report;
        let had_task = self.apply_report(context, client, *task, outcome);
        if had_task {
            self.relay.note_applied(task.id);
        }
        had_task
    }

    fn pair(&mut self, context: &mut Context, sibling: ClientId, other: WorkerId) {
        self.note_sibling(sibling, other);
        let (node, client) = other;
        context.send(node, Message::Relayed(Relayed::Sibling { client, sibling }));
    }

    /// Remembers a relayed report that a task is done, to resend it when a new session to a peer
    /// begins. A failure is not resent, because it could end a later run of the same task.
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
        let by = by.clone();
        self.relay.send(context, Route { to, by, worker }, tasks);
    }
}
