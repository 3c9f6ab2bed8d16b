//! Which workers of a draining node still get tasks, and which tasks it waits for.

use bytes::Bytes;

use super::Workers;
use super::client::Worker;
use crate::mesh::ClientId;
use crate::queues::context::Context;

/// How far the drain is, for workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queues) enum Stage {
    #[default]
    Running,
    /// Only workers without acks get tasks, because their tasks are done as soon as they are
    /// written.
    Leaving,
    /// No worker gets tasks, and the drain no longer waits for running jobs.
    Retiring,
}

impl Workers {
    pub(in crate::queues) fn enter_stage(&mut self, context: &mut Context, stage: Stage) {
        self.stage = stage;
        self.update_all(context);
    }

    /// Whether a client gets no tasks of a queue because of the node's state.
    pub(super) fn is_closed(&self, client: ClientId, queue: &Bytes) -> bool {
        let goes_on = |it| goes_on(client, it, queue);
        self.is_held
            || match self.stage {
                Stage::Running => false,
                Stage::Leaving => !self.clients.get(&client).is_some_and(goes_on),
                Stage::Retiring => true,
            }
    }

    /// Whether any worker that a drain stops giving tasks to still has a task.
    pub(in crate::queues) fn have_jobs(&self) -> bool {
        let mut workers = self.clients.iter();
        workers.any(|(client, it)| it.tasks().any(|(_, queue)| !goes_on(*client, it, queue)))
    }

    /// Whether a client has a task that a drain would wait for.
    pub(in crate::queues) fn is_awaited(&self, client: ClientId) -> bool {
        self.clients
            .get(&client)
            .is_some_and(|it| match self.stage {
                Stage::Retiring => it.tasks().any(|(_, queue)| goes_on(client, it, queue)),
                _ => it.busy() > 0,
            })
    }

    pub(in crate::queues) fn is_any_awaited(&self) -> bool {
        self.clients.keys().any(|it| self.is_awaited(*it))
    }

    pub(in crate::queues) fn is_any_silent(&self) -> bool {
        self.clients.values().any(|it| it.silent().has_queues())
    }

    /// Whether all task outcomes that this node's workers have reported have been passed to the
    /// links.
    pub(in crate::queues) fn have_reported(&self) -> bool {
        !self.reports.has_done() && self.relay.is_empty()
    }
}

/// Whether a worker still gets tasks of a queue early in a drain. Workers without acks do, except
/// those of an edge: they move to another node, which must know all tasks that they have here.
fn goes_on(client: ClientId, worker: &Worker, queue: &Bytes) -> bool {
    worker.silent().is_of(queue) && !client.is_internal()
}
