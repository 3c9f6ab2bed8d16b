//! Workers with plain REP or ROUTER sockets. They cannot send `$zmesh.serve`, so their node
//! registers them for their service.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Workers;
use crate::mesh::ClientId;
use crate::services::context::Context;
use crate::wire::services::Code;

/// The service and credit with which the node registers a REP or ROUTER socket as a worker. They
/// come from the settings of the socket's endpoint, or from the user name in its handshake.
#[derive(Clone, Debug)]
pub(in crate::services) struct Offer {
    pub(in crate::services) service: Bytes,
    pub(in crate::services) credit: u32,
    pub(in crate::services) socket: Socket,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Socket {
    Rep,
    /// A REP socket that can send a late reply over its next connection.
    ReconnectingRep {
        has_ids: bool,
    },
    /// A worker's ROUTER socket that has connected to this node.
    Router,
    /// A worker's ROUTER socket that this node dials. All connections to the socket count as one
    /// worker, which has this id.
    Dialed(ClientId),
}

impl Workers {
    /// Permanently stops giving requests to a connection of a REP or ROUTER worker. It can still
    /// answer its current requests.
    pub(in crate::services) fn retire(&mut self, context: &mut Context, client: ClientId) {
        self.set_serving(context, client, false);
        if let Some(state) = context.clients.get_mut(&client) {
            state.is_dismissed = true;
        }
    }

    /// Sets whether a connection gets new requests. It can still answer its current requests.
    pub(in crate::services) fn set_serving(
        &mut self,
        context: &mut Context,
        client: ClientId,
        serves: bool,
    ) {
        let state = context.clients.get(&client).filter(|it| !it.is_dismissed);
        let Some(offer) = state.and_then(|it| it.offer.clone()) else {
            return;
        };
        if let Socket::Dialed(worker) = offer.socket {
            self.set_usable(context, worker, client, serves);
        } else if serves {
            self.serve(context, client, offer.service, offer.credit);
        } else {
            self.stop_serving(context, client, &offer.service);
        }
    }

    /// Reports the idempotent requests on the stalled worker connection `client` as lost, so that
    /// the requesters' nodes retry them at other workers. The stalled worker may still answer, and
    /// the requester gets whichever reply comes first.
    pub(in crate::services) fn retry_elsewhere(&self, context: &mut Context, client: ClientId) {
        let dialed = context.dialed_worker(client);
        let worker = self.workers.get(&dialed.unwrap_or(client));
        let requests = worker
            .into_iter()
            .flat_map(|it| &it.in_flight)
            .filter(|(id, request)| {
                let is_here = dialed.is_none_or(|it| self.request_at(it, client) == Some(**id));
                is_here && context.rule(&request.service).idempotent
            });
        for id in requests.map(|(id, _)| *id).collect::<BTreeSet<_>>() {
            let text = "its worker does not answer: it may have been executed".into();
            context.fail(id, Code::WorkerLost, text);
        }
    }
}
