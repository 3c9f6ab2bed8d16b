//! Handles a worker that is connected to several nodes, gets a request from one of them, and
//! replies through another. See [`crate::workers::relay`].
//!
//! The reply goes straight to the requester's node, which the request's id names. But the node that
//! gave the worker the request must be told, too, so that it frees the worker's credit.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{InFlight, Workers};
use crate::mesh::{ClientId, Instance, Mesh, WorkerId};
use crate::services::context::Context;
use crate::services::majordomo;
use crate::settings::Scope;
use crate::wire::services::{Message, Relayed, RequestId};
use crate::workers::relay::{self, Pattern, Reporter};

impl Workers {
    /// Handles news from the peer `from` about a worker that is connected to several nodes. For
    /// example, the worker has sent that peer a heartbeat, or the reply to a request that it got
    /// from this node.
    pub(in crate::services) fn handle_relayed(
        &mut self,
        context: &mut Context,
        from: Instance,
        relayed: Relayed,
    ) {
        match relayed {
            Relayed::Answered {
                at,
                worker,
                requests,
            } => relay::handle_reports(
                self,
                context,
                &Reporter { at, scope: None },
                worker,
                requests,
            ),
            Relayed::AnsweredWithin {
                scope,
                at,
                worker,
                requests,
            } => {
                let scope = Some(scope);
                relay::handle_reports(self, context, &Reporter { at, scope }, worker, requests);
            }
            Relayed::Sibling { client, sibling } => {
                note_sibling(context, client, (from, sibling));
            }
            Relayed::Unserve { worker, service } => {
                self.stop_serving(context, worker, &service);
            }
            Relayed::Heartbeat { worker } => majordomo::note_heartbeat(context, worker),
        }
    }

    /// Frees the credit of a request that a worker has answered over the connection `client`, but
    /// got over another connection. If no local connection has the request, reports the answer to
    /// the peers that may have it.
    pub(super) fn release_elsewhere(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) {
        // If another local connection has the request, free its credit. A socket can connect to one
        // node twice, through different host names.
        if let Some(holder) = self.holder(id) {
            self.release(context, holder, id);
            return;
        }

        let at = (context.me, client);
        let client = context.clients.get(&client);
        let scope = client.and_then(|it| it.scope.clone());
        let by = Reporter { at, scope };
        self.answered.note(&by, id);

        let sibling = client.and_then(|it| it.siblings.last());
        match sibling.filter(|(node, _)| context.mesh.live().contains(node)) {
            Some((node, worker)) => self.send_reports(context, node, &by, Some(worker), vec![id]),
            None => relay::send_to_all(self, context, &by, &[id]),
        }
    }

    /// When a worker registers again, frees the credit that its expired requests still use, but
    /// only if the worker was also connected to a node that has gone. The worker may have replied
    /// through that node, which can no longer tell this one.
    pub(super) fn release_late(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: &Bytes,
    ) {
        let mut siblings = context.siblings(client).into_iter();
        if siblings.any(|(node, _)| !context.mesh.live().contains(&node)) {
            let worker = self.workers.get(&client);
            let in_flight = worker.into_iter().flat_map(|it| &it.in_flight);
            let is_late = |it: &InFlight| it.service == *service && it.until <= context.now;
            let late = in_flight.filter(|(_, it)| is_late(it));
            for id in late.map(|(id, _)| *id).collect::<BTreeSet<_>>() {
                self.release(context, client, id);
            }
        }
    }

    /// At the start of a new session with `peer`, reports again which requests workers got from
    /// other nodes but answered through this one. The first report may be lost with the old
    /// session. These requests would then use a worker's credit at the peer until the worker
    /// disconnects.
    pub(in crate::services) fn release_again(&mut self, context: &mut Context, peer: Instance) {
        let mut connections: BTreeMap<Reporter, Vec<RequestId>> = BTreeMap::new();
        for (by, id) in self.answered.for_peer(peer) {
            connections.entry(by).or_default().push(id);
        }
        for (by, requests) in connections {
            self.send_reports(context, peer, &by, None, requests);
        }
    }
}

impl Pattern for Workers {
    type Context = Context;
    type Report = RequestId;

    fn mesh(context: &Context) -> &Mesh {
        &context.mesh
    }

    fn is_within(&self, scope: &Scope, worker: Option<ClientId>, id: &RequestId) -> bool {
        let service = self.service_of(worker, *id);
        service.is_none_or(|it| scope.allows(it))
    }

    fn holder_of(&self, id: &RequestId) -> Option<ClientId> {
        self.holder(*id)
    }

    fn apply(&mut self, context: &mut Context, client: ClientId, id: &RequestId) -> bool {
        self.release(context, client, *id)
    }

    fn pair(&mut self, context: &mut Context, sibling: ClientId, other: WorkerId) {
        note_sibling(context, sibling, other);
        let (node, client) = other;
        context.send(node, Message::Relayed(Relayed::Sibling { client, sibling }));
    }

    fn remember(&mut self, by: &Reporter, id: &RequestId) {
        self.answered.note(by, *id);
    }

    fn send_reports(
        &mut self,
        context: &mut Context,
        to: Instance,
        by: &Reporter,
        worker: Option<ClientId>,
        requests: Vec<RequestId>,
    ) {
        let at = by.at;
        let relayed = match by.scope.clone() {
            None => Relayed::Answered {
                at,
                worker,
                requests,
            },
            Some(scope) => Relayed::AnsweredWithin {
                scope,
                at,
                worker,
                requests,
            },
        };
        context.send(to, Message::Relayed(relayed));
    }
}

/// Records that the local connection `client` and the connection `sibling` belong to the same
/// socket of a worker.
fn note_sibling(context: &mut Context, client: ClientId, sibling: WorkerId) {
    if let Some(client) = context.clients.get_mut(&client) {
        client.siblings.note(sibling);
    }
}
