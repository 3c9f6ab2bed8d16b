//! Requests and gets that cross an uplink.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, Span, WIDEST, frames, item_at};

use super::Services;
use super::context::Context;
use super::gets::Get;
use super::verbs::{self, Verb};
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::settings::{MAX_DEADLINE, Right};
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

    /// Whether a request could go to the hub if the uplink were not down.
    pub(super) fn misses_hub(&self, service: &[u8]) -> bool {
        !self.is_online && !self.local.covers(service)
    }

    /// Whether a request goes to the hub.
    pub(super) fn takes(&self, service: &[u8]) -> bool {
        self.is_online && !self.local.covers(service) && !self.served.contains(service)
    }
}

/// A request for the hub.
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
    /// The services of this node's workers, each with the sum of their credits.
    pub(crate) fn offers(&self) -> BTreeMap<Bytes, u32> {
        self.workers.offers()
    }

    pub(crate) fn handle_forwarding(&mut self, forwarding: Forwarding) {
        self.context.forwarding = Some(forwarding);
    }

    /// The next request for the hub. An output for [`ClientId::INTERNAL`] announces each such
    /// request.
    pub(crate) fn take_forwarded(&mut self) -> Option<Forwarded> {
        self.context.forwarded.pop_front()
    }

    /// The deadline of a service, and the longest that a requester may choose.
    pub(crate) fn deadlines(&self, service: &[u8]) -> (Time, Time) {
        let rule = self.context.rule(service);
        (rule.deadline, rule.max_deadline.unwrap_or(rule.deadline))
    }

    /// The deadline of a request that a worker was given, unless it comes from an endpoint.
    pub(crate) fn deadline_at(&self, worker: ClientId, id: &[u8]) -> Option<Time> {
        let until = RequestId::parse(id).and_then(|id| self.workers.until(worker, id));
        // Return time zero for a request that the worker no longer has, so that it counts as
        // expired. A deadline far in the future stands for none.
        Some(until.unwrap_or_default()).filter(|it| *it <= self.context.now + 2 * MAX_DEADLINE)
    }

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
            Err((code, text)) => self
                .asks
                .fail_attempt(context, id.number, id.attempt, code, text),
        }
        self.dispatch_local();
    }

    /// At a hub: fails a request that got no reply at the edge for which `worker` stands.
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

    /// The prefix, if a message is a get that its client may send.
    pub(crate) fn permitted_get(
        &self,
        client: ClientId,
        chunk: &Bytes,
        span: &Span,
    ) -> Option<Bytes> {
        let (prefix, rule) = (
            self.parse_get(client, chunk, span)?.prefix,
            &self.context.clients.get(&client)?.rule,
        );
        rule.as_ref()
            .is_none_or(|it| it.allows(Right::Subscribe, &prefix))
            .then_some(prefix)
    }

    /// Answers the get in `message` with the error `timeout`.
    pub(crate) fn fail_get(&mut self, client: ClientId, message: &Bytes, text: &str) {
        if let Ok(Item::Message(span)) = item_at(message, 0, WIDEST)
            && let Some(get) = self.parse_get(client, message, &span)
        {
            self.context
                .write_error(client, &get.reply, Code::Timeout, text, "");
        }
    }

    fn parse_get(&self, client: ClientId, chunk: &Bytes, span: &Span) -> Option<Get> {
        frames(chunk, span.range()).find(|it| chunk[it.1.clone()].starts_with(b"$zmesh.get"))?;
        match verbs::parse(chunk, span, self.context.clients.get(&client)?.sender) {
            Ok(Verb::Get(get)) => Some(get),
            _ => None,
        }
    }
}
