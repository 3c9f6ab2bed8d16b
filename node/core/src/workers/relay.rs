//! Relays the reports of workers with connections to several nodes. Such a worker may report a task
//! or answer a request at another node than the one that gave it. See [`super::siblings`].
//!
//! The first time, the right node is unknown. So the report goes to all nodes, and the right one
//! answers that both connections belong to one socket. Later reports go there directly.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::mesh::{ClientId, Instance, Mesh, WorkerId};
use crate::settings::Scope;

/// How many reports are sent again when a new session begins, because the old one may have lost
/// them.
const MAX_REPEATED: usize = 4096;

/// The operations that the relay needs from the workers of services or queues.
pub(crate) trait Pattern {
    type Context;
    /// A worker's report about one task or request.
    type Report: Clone;

    fn mesh(context: &Self::Context) -> &Mesh;

    /// Whether a restricted client's rights (`scope`) allow this report. `worker` is the connection
    /// that probably has the task or request.
    fn is_within(&self, scope: &Scope, worker: Option<ClientId>, report: &Self::Report) -> bool;

    /// The client of this node that has the reported task or request.
    fn holder_of(&self, report: &Self::Report) -> Option<ClientId>;

    /// Applies a report to a client of this node. Returns whether the client had the work.
    fn apply(
        &mut self,
        context: &mut Self::Context,
        client: ClientId,
        report: &Self::Report,
    ) -> bool;

    /// Notes that a client's socket has another connection, and tells that connection's node.
    fn pair(&mut self, context: &mut Self::Context, client: ClientId, other: WorkerId);

    /// Remembers a report, to repeat it in new sessions.
    fn remember(&mut self, by: &Reporter, report: &Self::Report);

    /// Sends reports to a node. `worker` is the connection there that probably has the work.
    fn send_reports(
        &mut self,
        context: &mut Self::Context,
        to: Instance,
        by: &Reporter,
        worker: Option<ClientId>,
        reports: Vec<Self::Report>,
    );
}

/// The connection over which a worker has reported, and the queues or services for which it may
/// report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reporter {
    pub(crate) at: WorkerId,
    pub(crate) scope: Option<Arc<Scope>>,
}

impl Reporter {}

/// The last reports that were relayed, oldest first.
#[derive(Debug)]
pub(crate) struct Recent<Id>(VecDeque<(Reporter, Id)>);

impl<Id> Default for Recent<Id> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<Id: Copy> Recent<Id> {
    pub(crate) fn note(&mut self, by: &Reporter, id: Id) {
        if self.0.len() >= MAX_REPEATED {
            self.0.pop_front();
        }
        self.0.push_back((by.clone(), id));
    }

    /// The reports to repeat in a new session to `peer`: all that did not come from that peer.
    pub(crate) fn for_peer(&self, peer: Instance) -> Vec<(Reporter, Id)> {
        let others = self.0.iter().filter(|(by, _)| by.at.0 != peer);
        others.cloned().collect()
    }
}

/// Applies reports that a worker has made at another node. `worker` is the client here that
/// probably has the work, or `None` if all nodes get these reports.
pub(crate) fn handle_reports<P: Pattern>(
    workers: &mut P,
    context: &mut P::Context,
    by: &Reporter,
    worker: Option<ClientId>,
    mut reports: Vec<P::Report>,
) {
    if let Some(scope) = &by.scope {
        reports.retain(|report| workers.is_within(scope, worker, report));
    }
    let mut found = None;
    reports.retain(|report| {
        if worker.is_some_and(|worker| workers.apply(context, worker, report)) {
            return false;
        }
        let holder = workers.holder_of(report);
        found = holder.or(found);
        holder.is_none_or(|holder| !workers.apply(context, holder, report))
    });
    if let Some(client) = found {
        workers.pair(context, client, by.at);
    }
    if worker.is_some() && !reports.is_empty() {
        // No client here has the remaining work, so it must belong to a third node. Pass the
        // reports on, and remember them to repeat them in new sessions.
        reports.iter().for_each(|it| workers.remember(by, it));
        send_to_all(workers, context, by, &reports);
    }
}

/// Sends reports to all other nodes, except the one where the worker made them.
pub(crate) fn send_to_all<P: Pattern>(
    workers: &mut P,
    context: &mut P::Context,
    by: &Reporter,
    reports: &[P::Report],
) {
    let live = P::mesh(context).live().iter().copied();
    let mut others: Vec<Instance> = live.filter(|node| *node != by.at.0).collect();
    others.sort_unstable();
    for node in others {
        workers.send_reports(context, node, by, None, reports.to_vec());
    }
}
