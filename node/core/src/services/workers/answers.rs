//! Writes requests to workers, and sends their replies to the requesters' nodes.
//!
//! A worker can answer a request that another connection was given. Then only that connection's
//! node and the requester's node know the service, so they check the right of a restricted client.

use std::sync::Arc;

use bytes::Bytes;

use super::{Answer, Workers};
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::services::Step;
use crate::services::context::Context;
use crate::services::reply::Reply;
use crate::services::verbs::Sender;
use crate::settings::{Right, Scope};
use crate::wire::services::{Code, Message, RequestId};

const UNASKED: &str =
    "it answers no request: send one reply to each, after all frames up to the empty one";

impl Workers {
    /// Handles the reply of a REP or ROUTER socket. If the socket can have several requests, the
    /// `first` frame is the request's id.
    pub(in crate::services) fn finish_unchanged(
        &mut self,
        context: &mut Context,
        client: ClientId,
        first: &[u8],
        answer: Answer,
    ) {
        let dialed = context.dialed_worker(client);
        let id = match (dialed, context.clients.get(&client).map(|it| it.sender)) {
            (Some(worker), _) => self.take_request(worker, client, context.now),
            (_, Some(Sender::Router)) => RequestId::parse(first),
            _ => self
                .workers
                .get(&client)
                .and_then(|it| it.in_flight.keys().next().copied()),
        };
        match id {
            Some(id) => self.finish(context, dialed.unwrap_or(client), id, answer),
            // The error is only logged, because a REP or ROUTER socket would take it for a request.
            None => context
                .outputs
                .push_back(Output::Dropped(client, UNASKED.into())),
        }
    }

    /// Sends a worker's final reply to the requester's node, and frees the worker's credit. The
    /// worker may have got the request from another node, or over an earlier connection.
    pub(in crate::services) fn finish(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
        answer: Answer,
    ) {
        let answer = answer.and_then(|body| match context.is_full(Instance(id.requester)) {
            true => {
                Err("its answer was dropped: too many bytes wait for the requester's node".into())
            }
            false => Ok(body),
        });
        if self.send(context, client, id, answer, true) && !self.release(context, client, id) {
            self.release_elsewhere(context, client, id);
        }
    }

    /// A worker has failed a request.
    pub(in crate::services) fn fail(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
        reason: &[u8],
    ) {
        let requester = Instance(id.requester);
        let text = String::from_utf8_lossy(reason).into_owned();
        let Some(scope) = self.scope_or_deny(context, client, id) else {
            return;
        };
        context.note(id, Step::Answered(client));
        let number = id.number;
        let failed = Message::Failed {
            number,
            scope,
            text,
        };
        context.send(requester, failed);
        if !self.release(context, client, id) {
            self.release_elsewhere(context, client, id);
        }
    }

    /// Sends a reply or a part of one. Returns `false` if the client is known to lack the right.
    pub(in crate::services) fn send(
        &self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
        answer: Answer,
        is_last: bool,
    ) -> bool {
        let Some(scope) = self.scope_or_deny(context, client, id) else {
            return false;
        };
        let (requester, number) = (Instance(id.requester), id.number);
        let body = match answer {
            Ok(body) => body.into(),
            Err(text) => {
                // Fail the request only if the worker is known to have the right to serve it.
                // Otherwise, the request ends at its deadline.
                if scope.is_none() {
                    context.fail(id, Code::WorkerLost, text);
                }
                return true;
            }
        };
        if is_last {
            context.note(id, Step::Answered(client));
        }
        let message = match scope {
            Some(scope) => Message::AnswerWithin {
                scope,
                number,
                is_last,
                body,
            },
            None if is_last => Message::Answer { number, body },
            None => Message::Part { number, body },
        };
        context.send(requester, message);
        true
    }

    /// Like [`Workers::unchecked_scope`]. If the client may not answer the request, it gets
    /// `denied`, and the result is `None`.
    fn scope_or_deny(
        &self,
        context: &mut Context,
        client: ClientId,
        id: RequestId,
    ) -> Option<Option<Arc<Scope>>> {
        let scope = self.unchecked_scope(context, client, id).ok();
        if scope.is_none() {
            let id = Bytes::from(id.to_string());
            context.deny(client, &Reply::PLAIN, Right::Serve, &id);
        }
        scope
    }

    /// Checks whether a client may answer a request. If this node does not know the request's
    /// service, returns the client's scope for the requester's node to check.
    fn unchecked_scope(
        &self,
        context: &Context,
        client: ClientId,
        id: RequestId,
    ) -> Result<Option<Arc<Scope>>, ()> {
        let Some(scope) = context
            .clients
            .get(&client)
            .and_then(|it| it.scope.as_ref())
        else {
            return Ok(None);
        };
        match self.service_of(Some(client), id) {
            Some(service) => scope.allows(service).then_some(None).ok_or(()),
            None => Ok(Some(Arc::clone(scope))),
        }
    }

    /// The service of a request that a worker of this node has. `client` is searched first.
    pub(super) fn service_of(&self, client: Option<ClientId>, id: RequestId) -> Option<&Bytes> {
        let likely = client.and_then(|it| self.workers.get(&it));
        let mut workers = likely.into_iter().chain(self.workers.values());
        workers
            .find_map(|it| it.in_flight.get(&id))
            .map(|it| &it.service)
    }
}

/// Writes a request in the format that its worker expects.
pub(super) fn write_request(context: &mut Context, worker: ClientId, id: RequestId, body: &Bytes) {
    let Some(client) = context.clients.get_mut(&worker) else {
        return;
    };
    if client.sender == Sender::Rep {
        return context.write(worker, &[b""], body);
    }
    let id = id.show();
    if client.sender == Sender::Router {
        return context.write(worker, &[id.as_bytes(), b""], body);
    }
    match &mut client.majordomo {
        Some(ready) => {
            let frames = ready.request(&id, context.now);
            context.write(worker, &frames, body);
        }
        None => context.write(worker, &[id.as_bytes()], body),
    }
}
