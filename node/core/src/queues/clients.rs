//! Commands of workers, and what the work queues do about restricted clients.

use std::sync::Arc;

use bytes::Bytes;

use super::Queues;
use crate::command::Command;
use crate::mesh::{ClientId, Time};
use crate::settings::{Scope, Shares};
use crate::wire::queues::{Outcome, TaskId};
use crate::workers::relay::Reporter;

impl Queues {
    /// Like [`Queues::handle_command`]. Other nodes only accept the client's reports within its
    /// scope, if it has one.
    pub(crate) fn handle_scoped(
        &mut self,
        client: ClientId,
        scope: Option<Arc<Scope>>,
        command: Command,
        now: Time,
    ) {
        self.enter(now);
        let (context, workers) = (&mut self.context, &mut self.workers);
        let at = (context.me, client);
        let reporter = Reporter { at, scope };
        match command {
            Command::Work { queue, credit } => workers.work(context, client, queue, credit),
            Command::Unwork { queue } => workers.unwork(context, client, queue),
            Command::Done { id } => workers.handle_report(context, reporter, &id, Outcome::Done),
            Command::Working { id } => {
                workers.handle_report(context, reporter, &id, Outcome::Working);
            }
            Command::Failed { id, reason } => {
                workers.handle_report(context, reporter, &id, Outcome::Failed(reason));
            }
            Command::Reject { id, reason } => {
                workers.handle_report(context, reporter, &id, Outcome::Rejected(reason));
            }
            // Other commands are not about queues.
            _ => {}
        }
        self.dispatch_local();
    }

    /// The queue of a task that a client names, if a client of this node has the task.
    pub(crate) fn queue_of(&self, client: ClientId, id: &[u8]) -> Option<&Bytes> {
        let (id, workers) = (TaskId::parse(id)?, &self.workers.clients);
        let mut all = workers.get(&client).into_iter().chain(workers.values());
        all.find_map(|it| it.in_flight.get(&id)).map(|it| &it.queue)
    }

    /// Replaces the names of restricted clients.
    pub(crate) fn handle_shares(&mut self, shares: Shares) {
        self.owner.shared = vec![0; shares.len()];
        self.context.shares = shares;
    }

    /// Whether a restricted pusher may be read. It reaches the limits of all pushers at half of
    /// them. The driver must ask again after a while.
    pub(crate) fn has_share(&self, client: ClientId) -> bool {
        let mut limits = self.context.limits;
        limits.uncommitted_bytes = (limits.uncommitted_bytes / 2).max(1);
        self.pushes.may_read(client, &limits)
    }
}
