//! Writes requests to workers, and sends their replies to the requesters' nodes.
//!
//! A worker can get a request from one node and reply through another, which does not know the
//! request's service. If the worker is a restricted client, its right to serve that service is then
//! checked by the nodes that do know: the one that gave it the request, and the requester's node.

use std::sync::Arc;

use bytes::Bytes;

use super::{Answer, Queued, Workers};
use crate::command::Reply;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::services::Step;
use crate::services::context::Context;
use crate::services::verbs::Sender;
use crate::settings::{Right, Scope};
use crate::wire::services::{Code, Message, Patience, RequestId};

const UNSOLICITED_REPLY: &str =
    "it answers no request: send one reply to each, after all frames up to the empty one";

impl Workers {
    /// Finds the request that a worker with a REP or ROUTER socket has answered, and sends the
    /// reply to the requester. If the connection can carry several requests at a time, the reply's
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
            // The reply matches no request, so drop it and log that. Send no error, because a REP
            // or ROUTER socket would mistake the error for a request.
            None => context
                .outputs
                .push_back(Output::Dropped(client, UNSOLICITED_REPLY.into())),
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
        let answer = answer.and_then(|body| {
            if context.is_full(Instance(id.requester)) {
                Err("its answer was dropped: too many bytes wait for the requester's node".into())
            } else {
                Ok(body)
            }
        });
        let is_last = true;
        let is_permitted = self.send(context, client, id, answer, is_last);
        if !is_permitted {
            return;
        }

        if !self.release(context, client, id) {
            self.release_elsewhere(context, client, id);
        }
    }

    /// Tells the requester's node that the worker `client` has reported request `id` as failed, and
    /// frees the worker's credit.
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

    /// Sends a final or partial reply of the worker `client` to the requester's node. Returns
    /// `false` instead if this node knows that the worker has no right to serve the request's
    /// service.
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

        let requester = Instance(id.requester);
        let number = id.number;
        let body = match answer {
            Ok(body) => body.into(),
            Err(text) => {
                // The reply was dropped, so fail the request, but only if the worker is known to
                // have the right to serve it. A restricted client must not be able to fail other
                // services' requests. In doubt, the request ends at its deadline.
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

    /// Checks whether `client` has the right to answer request `id`. If not, sends it `denied` and
    /// returns `None`. Returns `Some(None)` if it has the right. If this node cannot tell, returns
    /// the services that the client may serve, for the requester's node to check.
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

    /// Checks whether `client` has the right to answer request `id`: `Ok(None)` if so, and `Err` if
    /// not. If this node does not know the request's service, returns the services that the client
    /// may serve, for the requester's node to check.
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
            Some(service) if scope.allows(service) => Ok(None),
            Some(_) => Err(()),
            None => Ok(Some(Arc::clone(scope))),
        }
    }

    /// The service of request `id`, if a worker of this node is working on it. `client` is the
    /// worker that probably has the request, and only speeds up the search.
    pub(super) fn service_of(&self, client: Option<ClientId>, id: RequestId) -> Option<&Bytes> {
        let likely = client.and_then(|it| self.workers.get(&it));
        likely
            .into_iter()
            .chain(self.workers.values())
            .find_map(|it| it.in_flight.get(&id))
            .map(|it| &it.service)
    }
}

/// Writes a request in the format that its worker expects.
pub(super) fn write_request(context: &mut Context, worker: ClientId, request: &Queued) {
    let id = request.id;
    let body = &request.body;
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
    let left = request.until.saturating_sub(context.now);
    if client.gets_deadlines && !Patience(left).is_endless() {
        let times = [request.margin.before(left), left];
        let head = id.with_numbers(times.map(|it| it.as_millis() as u32));
        return context.write(worker, &[head.as_bytes()], body);
    }

    match &mut client.majordomo {
        Some(ready) => {
            let frames = ready.request(id.as_str(), context.now);
            context.write(worker, &frames, body);
        }
        None => context.write(worker, &[id.as_bytes()], body),
    }
}
