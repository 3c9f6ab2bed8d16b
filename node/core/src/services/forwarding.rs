//! Requests to services, and `$zmesh.get` commands, that pass between an edge and its hub.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, Span, WIDEST, frames, item_at};

use super::Services;
use super::context::Context;
use super::verbs::{self, Verb};
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::settings::{MAX_DEADLINE, Right};
use crate::values::asking::Get;
use crate::wire::services::{Code, RequestId};

/// Decides at an edge which requests go to the hub, and which stay in the edge.
#[derive(Debug)]
pub(crate) struct Forwarding {
    local: Prefixes,
    served: BTreeSet<Bytes>,
    is_online: bool,
}

impl Forwarding {
    pub(crate) fn new(local: Prefixes, served: BTreeSet<Bytes>, is_online: bool) -> Self {
        Self {
            local,
            served,
            is_online,
        }
    }

    /// Whether a topic or service is configured to stay in this edge.
    pub(super) fn is_local(&self, name: &[u8]) -> bool {
        self.local.covers(name)
    }

    /// Whether the uplink is down, and `service` is one whose requests this edge may forward to the
    /// hub.
    pub(super) fn misses_hub(&self, service: &[u8]) -> bool {
        !self.is_online && !self.local.covers(service)
    }

    /// Whether this edge forwards requests for `service` to the hub. It does if the uplink is up,
    /// and the service is neither configured as local nor served in the edge.
    pub(super) fn takes(&self, service: &[u8]) -> bool {
        self.is_online && !self.local.covers(service) && !self.served.contains(service)
    }
}

/// A request that this edge forwards to its hub.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) id: RequestId,
    pub(crate) service: Bytes,
    pub(crate) body: Bytes,
    /// The request's deadline. A request from an endpoint may have none.
    pub(crate) until: Option<Time>,
}

impl Context {
    pub(super) fn forward(
        &mut self,
        id: RequestId,
        service: Bytes,
        body: Bytes,
        until: Option<Time>,
    ) {
        self.forwarded.push_back(Forwarded {
            id,
            service,
            body,
            until,
        });
        self.outputs.push_back(Output::Client(ClientId::INTERNAL));
    }
}

impl Services {
    /// The services that this node's workers offer, each with the total credit of those workers.
    pub(crate) fn offers(&self) -> BTreeMap<Bytes, u32> {
        self.workers.offers()
    }

    pub(crate) fn handle_forwarding(&mut self, forwarding: Forwarding) {
        self.context.forwarding = Some(forwarding);
    }

    /// Takes the next request that this edge must forward to its hub. Whenever one is queued, an
    /// [`Output::Client`] for [`ClientId::INTERNAL`] tells the caller to call this.
    pub(crate) fn take_forwarded(&mut self) -> Option<Forwarded> {
        self.context.forwarded.pop_front()
    }

    /// The default time that a request to `service` may take, and the longest time that a requester
    /// may choose instead.
    pub(crate) fn deadlines(&self, service: &[u8]) -> (Time, Time) {
        let rule = self.context.rule(service);
        (rule.deadline, rule.max_deadline.unwrap_or(rule.deadline))
    }

    /// The deadline of the request `id` that `worker` was given. `None` if the request has no
    /// deadline, as is usual for one from an endpoint.
    pub(crate) fn deadline_at(&self, worker: ClientId, id: &[u8]) -> Option<Time> {
        let until = RequestId::parse(id).and_then(|id| self.workers.until(worker, id));
        // Return time zero for a request that the worker no longer has, so that it counts as
        // expired. Return `None` for a time far in the future, which is how "no deadline" is
        // stored.
        let until = until.unwrap_or_default();
        let has_deadline = until <= self.context.now + 2 * MAX_DEADLINE;
        has_deadline.then_some(until)
    }

    /// Handles the hub's reply or error for a request that this edge has forwarded.
    pub(crate) fn handle_hub_reply(
        &mut self,
        id: RequestId,
        reply: Result<Bytes, (Code, String)>,
        now: Time,
    ) {
        let context = &mut self.context;
        context.now = now;
        match reply {
            Ok(body) => self.asks.end(context, id.number, Ok(body)),
            Err((Code::Failed, text)) => self.asks.handle_failed(context, id.number, None, text),
            Err((Code::Timeout, text)) if self.asks.has_margin(id.number) => {
                self.asks.handle_expired(context, id.number, text);
            }
            Err((code, text)) => self
                .asks
                .fail_attempt(context, id.number, id.attempt, code, text),
        }
        self.dispatch_local();
    }

    /// At a hub: fails a request that was passed to an edge, and got no reply there. `worker` is
    /// the internal client that represents the edge's workers.
    pub(crate) fn handle_lost_at_edge(
        &mut self,
        worker: ClientId,
        id: &[u8],
        text: String,
        now: Time,
    ) {
        self.context.now = now;
        if let Some(id) = RequestId::parse(id) {
            self.workers
                .finish(&mut self.context, worker, id, Err(text));
        }
        self.dispatch_local();
    }

    /// If the message is a `$zmesh.get` that the client has the right to send, returns the topic
    /// prefix that it asks for.
    pub(crate) fn permitted_get(
        &self,
        client: ClientId,
        chunk: &Bytes,
        span: &Span,
    ) -> Option<Bytes> {
        let prefix = self.parse_get(client, chunk, span)?.prefix;
        let rule = &self.context.clients.get(&client)?.rule;
        rule.as_ref()
            .is_none_or(|it| it.allows(Right::Subscribe, &prefix))
            .then_some(prefix)
    }

    /// At an edge that cannot ask its hub: lets a get of `prefix` return only the topic of exactly
    /// that name, and fail if there is none. This holds until the next call of
    /// [`Services::lift_get_restrictions`].
    pub(crate) fn restrict_get(&mut self, prefix: Bytes) {
        self.gets.restricted.insert(prefix);
    }

    pub(crate) fn lift_get_restrictions(&mut self) {
        self.gets.restricted.clear();
    }

    /// Answers the `$zmesh.get` command in `message` with the error `timeout`.
    pub(crate) fn fail_get(&mut self, client: ClientId, message: &Bytes, text: &str) {
        if let Ok(Item::Message(span)) = item_at(message, 0, WIDEST)
            && let Some(get) = self.parse_get(client, message, &span)
        {
            self.context
                .write_error(client, &get.reply, Code::Timeout, text, "");
        }
    }

    fn parse_get(&self, client: ClientId, chunk: &Bytes, span: &Span) -> Option<Get> {
        frames(chunk, span.range())
            .find(|(_, frame)| chunk[frame.clone()].starts_with(b"$zmesh.get"))?;
        match verbs::parse(chunk, span, self.context.clients.get(&client)?.sender) {
            Ok(Verb::Get(get)) => Some(get),
            _ => None,
        }
    }
}
