//! Passes the requests of an edge's node to the hub's services. In the other direction, it
//! registers a worker at the hub for each service that the edge's node offers.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::clients::ClientKind;
use crate::command::MAX_NAME_BYTES;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, fits};
use crate::edges::requests::{EXPIRED, Outstanding, Request};
use crate::edges::stream::Stream;
use crate::mesh::{ClientId, Time};
use crate::wire::edges::{Failure, Frame};

/// The most services that a node of an edge can offer. An ordinary client has the same limit.
const MAX_SERVICES: usize = 1000;

/// The most characters of an edge's error text that are passed on when it has lost a request.
const MAX_ERROR_CHARS: usize = 1024;

/// The hub's end of an uplink session for requests. For each service of the edge, an internal
/// client acts as a worker at the hub.
///
/// Invariant: such a worker is registered for its service only while the edge is connected and has
/// not moved. Its client stays open while the edge offers the service, or has an unanswered request
/// from it.
#[derive(Debug)]
pub(super) struct Requests {
    requester: ClientId,
    workers: BTreeMap<Bytes, Worker>,
    /// The hub's unanswered requests to the edge's services, each with the internal client that has
    /// accepted it as a worker.
    outstanding: Outstanding<ClientId>,
    /// Whether the uplink session was just resumed on a new connection, and has yet to be checked
    /// for expired requests.
    is_resumed: bool,
    /// Whether this node drains, and no longer waits for the edge to move.
    is_retired: bool,
}

/// The internal client that represents one of the edge's services at the hub.
#[derive(Debug)]
struct Worker {
    client: ClientId,
    /// The credit with which the edge offers the service, or 0 if it no longer does.
    credit: u32,
}

impl Requests {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            requester: context.open(ClientKind::Dealer, owner),
            workers: BTreeMap::new(),
            outstanding: Outstanding::default(),
            is_resumed: false,
            is_retired: false,
        }
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.workers
            .values()
            .map(|worker| worker.client)
            .chain([self.requester])
    }

    pub(super) fn memory(&self) -> usize {
        self.outstanding.memory()
    }

    pub(super) fn waiting(&self, now: Time) -> (u64, Option<Time>) {
        self.outstanding.waiting(now)
    }

    pub(super) fn note_heard(&mut self, now: Time) {
        self.outstanding.note_heard(now);
    }

    /// Gives the edge's workers no more requests. Returns whether that is a change.
    pub(super) fn retire(&mut self) -> bool {
        !std::mem::replace(&mut self.is_retired, true)
    }

    pub(super) fn note_resumed(&mut self) {
        self.is_resumed = true;
    }

    /// Whether the uplink session must end instead of being resumed, because either side could
    /// resend expired requests. That happens only with version 1 of the uplink protocol, which
    /// carries no deadlines.
    fn is_stale(&self, context: &Context<'_>, stream: &Stream) -> bool {
        let is_serving = context.base.services().asks(self.requester);
        self.outstanding.would_resend_expired(stream, context.now)
            || (!is_serving && self.outstanding.may_get_expired(stream, context.now))
    }

    pub(super) fn set_online(&mut self, context: &mut Context<'_>, is_online: bool) {
        for (service, worker) in &self.workers {
            let credit = if is_online { worker.credit } else { 0 };
            register(context, worker.client, service, credit);
        }
    }

    /// Exchanges requests and replies with the edge, and updates which services it offers. Fails if
    /// the edge breaks the protocol, or if the resumed session could resend expired requests.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        owner: &Owner,
    ) -> Result<(), Broken> {
        if std::mem::take(&mut self.is_resumed) && self.is_stale(context, stream) {
            return Err(Broken);
        }

        let limits = context.common.settings.limits;
        // Read the edge's frames until it has too many open requests at the hub. Ignore that limit
        // while the hub awaits replies from the edge, because they arrive in the same byte stream.
        while stream.has_frame()
            && (!self.outstanding.is_empty() || context.base.may_read(self.requester))
            && let Some(frame) = stream.take()?
        {
            let (frame, deadline) = self.outstanding.receive(frame, context.now);
            match frame {
                Frame::Request { id, service, body }
                    if id.len() <= MAX_NAME_BYTES && fits(&body, limits) =>
                {
                    Request { id, service, body }.submit(context, stream, self.requester, deadline);
                }
                Frame::Reply(id, reply) if reply.iter().all(|it| fits(it, limits)) => {
                    self.reply(context, &id, reply)
                }
                Frame::Serve(offers) => self.serve(context, owner, offers.into_iter().collect()),
                _ => return Err(Broken),
            }
        }

        // An edge that moves offers its services at its next node.
        if stream.is_moving() || self.is_retired {
            self.serve(context, owner, BTreeMap::new());
        }

        // Send the waiting requests first, because `read_workers` skips a service that has any.
        // The second call sends those that were just read.
        let has_room = stream.has_room();
        self.send(context, stream);
        if has_room {
            self.read_workers(context);
            self.send(context, stream);
            context.read(self.requester, |message| {
                let (id, reply) = answer_in(message);
                stream.send_by_length(&Frame::Reply(id, reply));
            });
        }

        Ok(())
    }

    fn send(&mut self, context: &mut Context<'_>, stream: &mut Stream) {
        for (id, worker) in self.outstanding.send(context, Some(stream)) {
            let services = &mut context.base.patterns.services;
            services.handle_lost_at_edge(worker, &id, EXPIRED.into(), context.now);
        }
    }

    /// Takes new requests from the internal clients that represent the edge's services, and queues
    /// them for the uplink. A service that still has unsent requests is skipped.
    fn read_workers(&mut self, context: &mut Context<'_>) {
        self.workers.retain(|service, worker| {
            if !self.outstanding.has_waiting(service) {
                worker.read_requests(context, service, &mut self.outstanding);
            }

            let is_needed = worker.is_needed(context);
            if !is_needed {
                self.outstanding
                    .take_sent(|client| *client == worker.client);
                context.close(worker.client);
            }
            is_needed
        });
    }

    fn reply(&mut self, context: &mut Context<'_>, id: &[u8], reply: Result<Bytes, Failure>) {
        let Some(worker) = self.outstanding.answer(id) else {
            return;
        };
        match reply {
            Ok(body) => context.command(worker, &[id], &body),
            Err((code, text)) if code == "failed" => {
                context.command(worker, &[b"$zmesh.fail-request", id, text.as_bytes()], b"")
            }
            Err((_, text)) => {
                let text = String::from_iter(text.chars().take(MAX_ERROR_CHARS));
                let text = format!("at an edge: {text}");
                context
                    .base
                    .patterns
                    .services
                    .handle_lost_at_edge(worker, id, text, context.now);
            }
        }
    }

    fn serve(&mut self, context: &mut Context<'_>, owner: &Owner, offers: BTreeMap<Bytes, u32>) {
        for service in offers.keys().filter(|it| it.len() <= MAX_NAME_BYTES) {
            let count = self.workers.len();
            if count < MAX_SERVICES && super::steps::has_room(context, count) {
                self.workers
                    .entry(service.clone())
                    .or_insert_with(|| Worker {
                        client: context.open(ClientKind::Dealer, owner),
                        credit: 0,
                    });
            }
        }
        for (service, worker) in &mut self.workers {
            let new = offers.get(service).copied().unwrap_or(0);
            if worker.credit != new {
                worker.credit = new;
                register(context, worker.client, service, new);
            }
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.requester);
        for worker in self.workers.into_values() {
            context.close(worker.client);
        }
    }
}

impl Worker {
    /// Moves the requests that the hub has given to this worker into `outstanding`.
    fn read_requests(
        &self,
        context: &mut Context<'_>,
        service: &Bytes,
        outstanding: &mut Outstanding<ClientId>,
    ) {
        let mut requests = Vec::new();
        context.read(self.client, |message| {
            if message.first() != b"$zmesh.error" {
                requests.push(Request {
                    id: Bytes::copy_from_slice(message.first()),
                    service: service.clone(),
                    body: message.from(1),
                });
            }
        });

        for request in requests {
            let until = context
                .base
                .services()
                .deadline_at(self.client, &request.id);
            outstanding.add(request, self.client, until, context.now);
        }
    }

    /// Whether the edge still offers the service, or has yet to answer one of its requests.
    fn is_needed(&self, context: &Context<'_>) -> bool {
        self.credit > 0 || context.base.services().in_flight_of(self.client) > 0
    }
}

fn register(context: &mut Context<'_>, worker: ClientId, service: &[u8], credit: u32) {
    if credit > 0 {
        context.command(
            worker,
            &[b"$zmesh.serve", service, credit.to_string().as_bytes()],
            b"",
        );
    } else if context.base.services().serves(worker) {
        context.command(worker, &[b"$zmesh.unserve", service], b"");
    }
}
