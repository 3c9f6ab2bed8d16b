//! Decides which workers of a draining node still get tasks, and which tasks the drain waits for.

use bytes::Bytes;

use super::Workers;
use super::client::Worker;
use crate::mesh::ClientId;
use crate::queues::context::Context;

/// The stage of this node's drain, which decides whether its workers still get tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queues) enum Stage {
    #[default]
    Running,
    /// The drain has begun. Only workers that do not ack still get tasks, because their tasks are
    /// done as soon as they are written to the socket.
    Leaving,
    /// The node is about to stop. No worker gets tasks, and the drain no longer waits for workers
    /// to finish their running tasks.
    Retiring,
}

impl Workers {
    pub(in crate::queues) fn enter_stage(&mut self, context: &mut Context, stage: Stage) {
        self.stage = stage;
        self.update_all(context);
    }

    pub(in crate::queues) fn set_moving(&mut self, context: &mut Context, client: ClientId) {
        if self.moving.insert(client)
            && let Some(worker) = self.clients.get(&client)
        {
            self.reports.update_all(context, client, worker);
        }
    }

    /// Whether a client gets no tasks of a queue because it moves to another node, or because this
    /// node is draining or has not caught up after a pause.
    pub(super) fn is_closed(&self, client: ClientId, queue: &Bytes) -> bool {
        if self.is_held || self.moving.contains(&client) {
            return true;
        }

        match self.stage {
            Stage::Running => false,
            Stage::Leaving => match self.clients.get(&client) {
                Some(worker) => !runs_during_drain(client, worker, queue),
                None => true,
            },
            Stage::Retiring => true,
        }
    }

    /// The number of unfinished tasks at the workers that get no new ones during a drain: those
    /// that ack, and those of an edge.
    pub(crate) fn jobs(&self) -> usize {
        let count = |(client, worker): (&ClientId, &Worker)| {
            let tasks = worker.tasks();
            tasks
                .filter(|(_, queue)| !runs_during_drain(*client, worker, queue))
                .count()
        };
        self.clients.iter().map(count).sum()
    }

    /// Whether the workers report progress on all their [`jobs`](Self::jobs).
    pub(in crate::queues) fn report_all_jobs(&self) -> bool {
        self.clients.iter().all(|(client, worker)| {
            worker
                .unreported()
                .all(|it| runs_during_drain(*client, worker, it))
        })
    }

    /// Whether a client has a task that a drain would wait for.
    pub(in crate::queues) fn is_awaited(&self, client: ClientId) -> bool {
        self.clients
            .get(&client)
            .is_some_and(|worker| match self.stage {
                Stage::Retiring => worker
                    .tasks()
                    .any(|(_, queue)| runs_during_drain(client, worker, queue)),
                _ => worker.busy() > 0,
            })
    }

    pub(in crate::queues) fn is_any_awaited(&self) -> bool {
        self.clients.keys().any(|it| self.is_awaited(*it))
    }

    pub(crate) fn is_any_silent(&self) -> bool {
        self.clients.values().any(|it| it.silent().has_queues())
    }

    /// Whether no report of this node's workers about a task still waits here to be sent to another
    /// node.
    pub(in crate::queues) fn have_reported(&self) -> bool {
        !self.reports.has_done() && self.relay.is_empty()
    }
}

/// Whether a worker still gets tasks of a queue in the first stage of a drain. Only workers that do
/// not ack do. An edge's workers never do, because they move to another node of the hub, which must
/// know all tasks that they have received here.
fn runs_during_drain(client: ClientId, worker: &Worker, queue: &Bytes) -> bool {
    worker.silent().has_queue(queue) && !client.is_internal()
}
