//! Workers with connections to several nodes. They may send a reply to another node than the one
//! that gave them the request. See [`crate::workers::siblings`].
//!
//! The reply itself goes to the requester's node as usual, because the request's id contains this
//! node. But the node that gave the request must release the worker's credit. When a worker replies
//! like this for the first time, that node is unknown. So all nodes are asked, and the right one
//! answers that both connections belong to one socket.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::{InFlight, Workers};
use crate::mesh::{ClientId, Instance, WorkerId};
use crate::services::context::Context;
use crate::services::majordomo;
use crate::settings::Scope;
use crate::wire::services::{Message, Relayed, RequestId};

/// The connection over which replies came, and the services that its client has the right for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Reporter {
    at: WorkerId,
    scope: Option<Arc<Scope>>,
}

/// How many answered requests are reported again on a new link, because the old one may have lost
/// the reports. Otherwise they would use the worker's credit until its connection ends.
const SENT_AGAIN: usize = 4096;

/// The last requests that were reported to other nodes, each with the connection over which the
/// reply came.
#[derive(Debug, Default)]
pub(super) struct Answered(VecDeque<(Reporter, RequestId)>);

impl Answered {
    fn note(&mut self, by: &Reporter, id: RequestId) {
        if self.0.len() >= SENT_AGAIN {
            self.0.pop_front();
        }
        self.0.push_back((by.clone(), id));
    }
}

impl Workers {
    /// A worker of this node has sent a message to another node, which relays it.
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
            } => self.release_answered(context, &Reporter { at, scope: None }, worker, requests),
            Relayed::AnsweredWithin {
                scope,
                at,
                worker,
                requests,
            } => {
                let scope = Some(scope);
                self.release_answered(context, &Reporter { at, scope }, worker, requests);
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

    /// A client has answered a request that it was not given over this connection.
    pub(super) fn release_elsewhere(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) {
        // A socket may have two connections to one node, through different names of the host.
        if let Some(holder) = self.holder(id) {
            self.release(context, holder, id);
            return;
        }
        let (at, client) = ((context.me, client), context.clients.get(&client));
        let scope = client.and_then(|it| it.scope.clone());
        let by = Reporter { at, scope };
        self.answered.note(&by, id);
        let sibling = client.and_then(|it| it.siblings.last());
        match sibling.filter(|(node, _)| context.mesh.live().contains(node)) {
            Some((node, worker)) => by.report(context, node, Some(worker), vec![id]),
            None => by.report_to_all(context, &[id]),
        }
    }

    /// Requests were answered at another node.
    fn release_answered(
        &mut self,
        context: &mut Context,
        by: &Reporter,
        worker: Option<ClientId>,
        mut requests: Vec<RequestId>,
    ) {
        if let Some(scope) = &by.scope {
            requests.retain(|id| {
                self.service_of(worker, *id)
                    .is_none_or(|it| scope.allows(it))
            });
        }
        let (at, mut found) = (by.at, None);
        requests.retain(|id| {
            if worker.is_some_and(|worker| self.release(context, worker, *id)) {
                return false;
            }
            let holder = self.holder(*id);
            found = holder.or(found);
            holder.is_none_or(|holder| !self.release(context, holder, *id))
        });
        if let Some(sibling) = found {
            note_sibling(context, sibling, at);
            let (node, client) = at;
            let relayed = Relayed::Sibling { client, sibling };
            context.send(node, Message::Relayed(relayed));
        }
        if worker.is_some() && !requests.is_empty() {
            // The worker has a third connection.
            requests.iter().for_each(|id| self.answered.note(by, *id));
            by.report_to_all(context, &requests);
        }
    }

    /// A worker registers again. If it had another connection to a node that has gone, it may have
    /// answered there, and the report may be lost. So requests after their deadline no longer use
    /// its credit.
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

    /// A session to a node begins. Earlier reports may be lost, so they are sent again.
    pub(in crate::services) fn release_again(&self, context: &mut Context, peer: Instance) {
        let mut connections: BTreeMap<&Reporter, Vec<RequestId>> = BTreeMap::new();
        for (by, id) in self.answered.0.iter().filter(|(by, _)| by.at.0 != peer) {
            connections.entry(by).or_default().push(*id);
        }
        for (by, requests) in connections {
            by.report(context, peer, None, requests);
        }
    }
}

/// Notes another connection of a client's socket.
fn note_sibling(context: &mut Context, client: ClientId, sibling: WorkerId) {
    if let Some(client) = context.clients.get_mut(&client) {
        client.siblings.note(sibling);
    }
}

impl Reporter {
    fn report_to_all(&self, context: &mut Context, requests: &[RequestId]) {
        let others = context.mesh.live().iter().filter(|it| **it != self.at.0);
        for node in others.copied().collect::<BTreeSet<Instance>>() {
            self.report(context, node, None, requests.to_vec());
        }
    }

    fn report(
        &self,
        context: &mut Context,
        to: Instance,
        worker: Option<ClientId>,
        requests: Vec<RequestId>,
    ) {
        let at = self.at;
        // An older node cannot check the scope.
        let relayed = match self.scope.clone().filter(|_| context.mesh.merges(to)) {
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
