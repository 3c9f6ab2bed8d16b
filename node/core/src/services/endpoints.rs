//! Requesters and workers at an endpoint, which send neither a service nor a command.

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, frames};

use super::Services;
use super::client::Client;
use super::reply::{Form, Reply};
use super::verbs::{Request, Sender};
use crate::mesh::{ClientId, Time};

/// The longest envelope, and the longest address in it, as in ZeroMQ.
const MOST_ADDRESSES: usize = 16;
const MAX_ADDRESS_BYTES: usize = 255;

/// What an endpoint says about the requests of a client.
#[derive(Debug)]
pub(super) struct Target {
    service: Bytes,
    errors: bool,
}

impl Services {
    /// A REQ or DEALER socket has connected, whose messages are all requests to this service.
    pub fn handle_requester_opened(&mut self, client: ClientId, service: Bytes, errors: bool) {
        let mut state = Client::new(Sender::Requester);
        state.target = Some(Target { service, errors });
        self.context.clients.insert(client, state);
    }

    /// A ROUTER socket has connected as a worker.
    pub fn handle_router_opened(
        &mut self,
        client: ClientId,
        service: Bytes,
        credit: u32,
        now: Time,
    ) {
        self.context.now = now;
        self.context
            .clients
            .insert(client, Client::new(Sender::Router));
        self.workers
            .serve(&mut self.context, client, service, credit);
        self.dispatch_local();
    }

    /// A REP or ROUTER socket gets no more requests.
    pub(crate) fn handle_retired(&mut self, client: ClientId, service: &Bytes, now: Time) {
        self.context.now = now;
        self.workers
            .stop_serving(&mut self.context, client, service);
        self.dispatch_local();
    }
}

impl Client {
    /// Whether its requests have no deadline.
    pub(super) fn is_patient(&self) -> bool {
        self.target.as_ref().is_some_and(|it| !it.errors)
    }

    /// Reads a message, if the client is a requester at an endpoint. As a REP socket does, this
    /// takes the frames up to the first empty one for the envelope of the reply.
    pub(super) fn request(&self, chunk: &Bytes, span: &Span) -> Option<Request> {
        let Target { service, errors } = self.target.as_ref()?;
        let (range, mut envelope) = (span.range(), Vec::new());
        let mut start = range.start;
        for (_, frame) in frames(chunk, range.clone()).take(MOST_ADDRESSES) {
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
            otherwise: None,
        })
    }
}
