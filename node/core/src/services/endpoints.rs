//! Plain ZeroMQ requesters and workers at an endpoint. Their messages contain no service name and
//! no command, because the endpoint's settings name the service.

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, frames};

use super::Services;
use super::client::Client;
use super::verbs::{Request, Sender};
use super::workers::{Offer, Socket};
use crate::command::{Form, Reply};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::services::Waiting;
use crate::workers::ReplyQueue;

/// The most frames in the routing envelope of a request at an endpoint. Each frame may have
/// [`MAX_ADDRESS_BYTES`], which is ZeroMQ's limit for an address.
const MAX_ADDRESSES: usize = 16;
const MAX_ADDRESS_BYTES: usize = 255;

/// The settings of a requester's endpoint: the service to call, and whether the requester gets
/// errors.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) service: Bytes,
    errors: bool,
}

impl Services {
    /// Adds a REQ or DEALER socket at an endpoint, whose messages are all requests to `service`.
    /// Without `errors`, the socket gets no error messages, and its requests have no deadline.
    pub(crate) fn open_requester(
        &mut self,
        client: ClientId,
        out: ReplyQueue,
        service: Bytes,
        errors: bool,
    ) {
        let mut state = Client::new(Sender::Requester, out);
        state.target = Some(Target { service, errors });
        self.context.clients.insert(client, state);
    }

    /// A REP or ROUTER socket has connected, or was dialed. It becomes a worker of `service`.
    pub(crate) fn open_worker(
        &mut self,
        client: ClientId,
        out: ReplyQueue,
        socket: Socket,
        service: Bytes,
        credit: u32,
        now: Time,
    ) {
        let context = &mut self.context;
        let workers = &mut self.workers;
        context.now = now;

        let has_ids = match socket {
            Socket::ReconnectingRep { has_ids } => has_ids,
            Socket::Router => credit > 1,
            Socket::Rep | Socket::Dialed(_) => false,
        };
        let mut state = Client::new(if has_ids { Sender::Router } else { Sender::Rep }, out);
        state.offer = Some(Offer {
            service: service.clone(),
            credit,
            socket,
        });
        context.clients.insert(client, state);
        match socket {
            Socket::Dialed(id) => workers.add_connection(context, id, client, service, credit),
            _ => workers.serve(context, client, service, credit),
        }
        self.dispatch_local();
    }

    /// Stops giving requests to a worker with a REP or ROUTER socket.
    pub(crate) fn handle_retired(&mut self, client: ClientId, now: Time) {
        self.context.now = now;
        self.workers.retire(&mut self.context, client);
        self.dispatch_local();
    }

    /// Stops giving requests to a REP or ROUTER socket that no longer answers PINGs, or resumes
    /// when it answers again. Other workers may retry the idempotent requests of a stalled socket.
    pub(crate) fn handle_stalled(&mut self, client: ClientId, is_stalled: bool, now: Time) {
        self.context.now = now;
        self.workers
            .set_serving(&mut self.context, client, !is_stalled);
        if is_stalled {
            self.workers.retry_elsewhere(&mut self.context, client);
        }
        self.dispatch_local();
    }

    /// Searches for lost requests and closes all shortcuts, after messages to or from `peer` may
    /// have been lost. Without the search, a lost request that has no deadline would wait for ever.
    pub(super) fn recover_waiting(&mut self, peer: Instance) {
        self.workers.reset_gates(&mut self.context, peer);
        self.asks.close_shortcuts(&mut self.context);
        self.asks.search_after(&mut self.context, &[peer].into());
    }

    /// Tells the requesters' nodes that the requests without a deadline which this node has
    /// forwarded to `peer` may be lost. Those nodes cannot notice that themselves.
    pub(super) fn report_interruption(&mut self, peer: Instance) {
        for node in self.context.links.take_requesters(peer) {
            if node != peer && node != self.context.me {
                self.context.tell(node, Waiting::Interrupted(peer));
            }
        }
    }

    /// Handles a message from node `from` about requests that still wait for a reply.
    pub(super) fn dispatch_waiting(&mut self, from: Instance, waiting: Waiting) {
        let context = &mut self.context;
        let asks = &mut self.asks;
        let workers = &mut self.workers;
        match waiting {
            Waiting::Unanswered(mut requests) => {
                requests.retain(|it| !asks.open.contains_key(&it.number));
                if !requests.is_empty() {
                    context.tell(from, Waiting::Abandoned(requests));
                }
            }
            Waiting::Abandoned(requests) => {
                for request in requests.iter() {
                    context.withdrawn.insert(*request);
                }
                workers.abandon(context, requests);
            }
            Waiting::PassedOn { id, to } => asks.handle_passed_on(context, from, id, to),
            Waiting::Interrupted(to) => asks.handle_interrupted(context, to),
            Waiting::AskClearance { id, service } => {
                asks.decide_clearance(context, from, id, service)
            }
            Waiting::Clearance {
                id,
                service,
                is_granted,
                fence,
            } => workers.handle_clearance(context, id, service, is_granted, fence),
            Waiting::Search { service, fence } => {
                let mut requests = workers.handle_search(context, from, &service, fence);
                if let Some(requests) = &mut requests {
                    requests.extend(self.pools.requests_of(&service));
                    requests.retain(|it| it.requester == from.0);
                    requests.sort_unstable();
                }
                context.tell(
                    from,
                    Waiting::Found {
                        service,
                        fence,
                        requests,
                    },
                );
            }
            Waiting::Found {
                service,
                fence,
                requests,
            } => asks.handle_found(context, from, &service, fence, requests),
        }
    }
}

impl Client {
    /// Whether the client's requests have no deadline.
    pub(super) fn is_patient(&self) -> bool {
        self.target.as_ref().is_some_and(|it| !it.errors)
    }

    /// Parses a message as a request, if the client is a requester at an endpoint. As in a REP
    /// socket, the frames up to the first empty one are the envelope, which is sent back with the
    /// reply.
    pub(super) fn request(&self, chunk: &Bytes, span: &Span) -> Option<Request> {
        let Target { service, errors } = self.target.as_ref()?;
        let range = span.range();
        let mut envelope = Vec::new();
        let mut start = range.start;
        for (_, frame) in frames(chunk, range.clone()).take(MAX_ADDRESSES) {
            if frame.len() > MAX_ADDRESS_BYTES || frame.end == range.end {
                break;
            }
            envelope.push(chunk[frame.clone()].to_vec());
            if frame.is_empty() {
                start = frame.end;
                break;
            }
        }

        if start == range.start {
            envelope.clear();
        }
        let errors = *errors;
        let form = Form::Unchanged { envelope, errors };
        Some(Request {
            reply: Reply {
                form,
                ..Reply::PLAIN
            },
            service: service.clone(),
            body: chunk.slice(start..range.end),
            deadline: None,
            fallback: None,
        })
    }
}
