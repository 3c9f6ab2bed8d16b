//! Forwards the reports of workers that are connected to several nodes. Such a worker may report a
//! task or answer a request at another node than the one that delivered it. See
//! [`super::siblings`].
//!
//! At first, the node that gets such a report does not know which node delivered the work. So it
//! forwards the report to all nodes. The delivering node answers that the worker's two connections
//! belong to one socket. Later reports are forwarded only to that node.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::mesh::{ClientId, Instance, Mesh, WorkerId};
use crate::settings::Scope;

/// How many forwarded reports of workers a node remembers. It sends them again when a new session
/// with a peer begins, because they may have been lost with the previous session.
const MAX_REPEATED: usize = 4096;

/// The operations that services and work queues each provide, so that shared code can forward a
/// worker's report to the node that delivered the request or task.
pub(crate) trait Pattern {
    type Context;
    /// A worker's report about one task or request.
    type Report: Clone;

    fn mesh(context: &Self::Context) -> &Mesh;

    /// Whether a restricted client's rights (`scope`) allow this report. `worker` is the connection
    /// that probably has the task or request.
    fn is_within(&self, scope: &Scope, worker: Option<ClientId>, report: &Self::Report) -> bool;

    /// The worker at this node that was given the task or request that `report` is about, if any.
    fn holder_of(&self, report: &Self::Report) -> Option<ClientId>;

    /// Handles a forwarded report as if `client`, a worker at this node, had sent it here. Returns
    /// whether that worker had the reported task or request.
    fn apply(
        &mut self,
        context: &mut Self::Context,
        client: ClientId,
        report: &Self::Report,
    ) -> bool;

    /// Records that the local connection `client` and the connection `other` belong to the same
    /// worker's socket, and tells the node of `other` so.
    fn pair(&mut self, context: &mut Self::Context, client: ClientId, other: WorkerId);

    /// Remembers a forwarded report of finished work, to send it again when a new session with a
    /// peer begins. The report may have been lost with the previous session.
    fn remember(&mut self, by: &Reporter, report: &Self::Report);

    /// Forwards a worker's reports to the node `to`. `worker` is the connection at that node over
    /// which the reported tasks or requests were probably delivered.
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

impl Reporter {
    /// The node at which the worker has reported.
    fn node(&self) -> Instance {
        let (node, _) = self.at;
        node
    }
}

/// The most recent reports of workers that this node has forwarded to other nodes, oldest first.
/// They are sent again when a new session with a peer begins.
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

    /// The workers' reports to forward again when a new session with `peer` begins. These are all
    /// remembered reports, except those that a worker has sent to `peer` itself.
    pub(crate) fn for_peer(&self, peer: Instance) -> Vec<(Reporter, Id)> {
        self.0
            .iter()
            .filter(|(by, _)| by.node() != peer)
            .cloned()
            .collect()
    }
}

/// Applies a worker's reports that another node has forwarded to this one. `worker` is the local
/// connection that probably has the reported tasks or requests. It is `None` if the reports were
/// forwarded to all nodes.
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
        if let Some(worker) = worker
            && workers.apply(context, worker, report)
        {
            return false;
        }
        let Some(holder) = workers.holder_of(report) else {
            return true;
        };
        found = Some(holder);
        let is_applied = workers.apply(context, holder, report);
        !is_applied
    });
    if let Some(client) = found {
        workers.pair(context, client, by.at);
    }

    if worker.is_some() && !reports.is_empty() {
        // Forward the remaining reports to the other nodes, because no client of this node has
        // their tasks or requests. Also remember the reports, to resend them if a session with a
        // peer is lost.
        for report in reports.iter() {
            workers.remember(by, report);
        }
        send_to_all(workers, context, by, &reports);
    }
}

/// Forwards a worker's reports to all live peers, except the node that received them from the
/// worker.
pub(crate) fn send_to_all<P: Pattern>(
    workers: &mut P,
    context: &mut P::Context,
    by: &Reporter,
    reports: &[P::Report],
) {
    let mut others: Vec<Instance> = P::mesh(context)
        .live()
        .iter()
        .copied()
        .filter(|node| *node != by.node())
        .collect();
    others.sort_unstable();
    for node in others {
        workers.send_reports(context, node, by, None, reports.to_vec());
    }
}
