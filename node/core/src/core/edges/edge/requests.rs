//! Sends the hub the requests that no worker of the edge takes, and passes on those of the hub.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::facts::Facts;
use super::sessions::{Sessions, Slot};
use crate::core::ClientKind;
use crate::core::edges::Broken;
use crate::core::edges::context::{Context, Owner, answer_in, fits};
use crate::core::edges::stream::Stream;
use crate::core::edges::terms::TOO_LARGE;
use crate::mesh::ClientId;
use crate::names::Prefixes;
use crate::services::Forwarding;
use crate::wire::edges::{Fact, Frame, Kind, MAX_ITEMS, Terms, encode};
use crate::wire::services::{Code, RequestId};

/// Requests fail while so many bytes of them wait for the line.
const MAX_BACKLOG: usize = 16 << 20;

/// Invariant: a request is sent in at most one session, and fails when that ends.
#[derive(Debug, Default)]
pub(super) struct Requests {
    slot: Slot,
    /// Sends the hub's requests. It ends with the session.
    requester: Option<ClientId>,
    sent: BTreeMap<Bytes, RequestId>,
    /// The services of this node's workers, and those that the hub knows.
    offers: Vec<(Bytes, u32)>,
    has_offered: bool,
}

impl Requests {
    pub(super) fn is_idle(&self) -> bool {
        self.sent.is_empty()
    }

    /// Workers or the uplink may have come or gone.
    pub(super) fn review(
        &mut self,
        context: &mut Context<'_>,
        facts: &mut Facts,
        sessions: &Sessions,
        local: &Prefixes,
    ) {
        let offers = Vec::from_iter(
            context
                .core
                .services()
                .offers()
                .into_iter()
                .filter(|it| !local.covers(&it.0))
                .take(MAX_ITEMS),
        );
        facts.share(
            context,
            Fact::Offered(offers.iter().map(|it| it.0.clone()).collect()),
        );
        self.has_offered &= std::mem::replace(&mut self.offers, offers) == self.offers;
        let served = facts.offered_elsewhere(context.core.mesh());
        let forwarding = Forwarding::new(local.clone(), served, sessions.terms().is_some());
        context.core.patterns.services.handle_forwarding(forwarding);
    }

    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        local: &Prefixes,
    ) {
        self.end_if_closed(context, sessions);
        if sessions.open(&mut self.slot, &Kind::Requests, context.now) {
            (self.requester, self.has_offered) = (
                Some(context.open(ClientKind::Dealer, &Owner::default())),
                false,
            );
        }
        let (Some(terms), Some(stream)) = (sessions.terms().cloned(), sessions.stream(self.slot))
        else {
            while let Some((id, ..)) = context.core.patterns.services.take_forwarded() {
                fail(
                    context,
                    id,
                    Code::NoWorker,
                    "no worker of this edge serves it, and the uplink is down",
                );
            }
            return;
        };
        self.send(context, stream, &terms);
        if self.receive(context, stream, local).is_err() {
            sessions.close(self.slot);
        }
    }

    /// Takes the open requests out, if the hub's node leaves. New ones go to the next.
    pub(super) fn take_former(&mut self, sessions: &Sessions) -> Option<Self> {
        if !sessions.is_former(self.slot) {
            return None;
        }
        let offers = self.offers.clone();
        Some(std::mem::replace(
            self,
            Self {
                offers,
                ..Self::default()
            },
        ))
    }

    /// Carries what remains of a former session, until the hub ends it. Returns whether it goes on.
    pub(super) fn finish(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        local: &Prefixes,
    ) -> bool {
        if let (Some(terms), Some(stream)) = (sessions.terms().cloned(), sessions.stream(self.slot))
        {
            stream.send_move();
            self.send_replies(context, stream, &terms);
            if self.receive(context, stream, local).is_err() {
                sessions.close(self.slot);
            }
        }
        self.end_if_closed(context, sessions);
        self.requester.is_some()
    }

    fn end_if_closed(&mut self, context: &mut Context<'_>, sessions: &Sessions) {
        if !sessions.is_open(self.slot)
            && let Some(requester) = self.requester.take()
        {
            context.close(requester);
            for id in std::mem::take(&mut self.sent).into_values() {
                fail(
                    context,
                    id,
                    Code::WorkerLost,
                    "the uplink has broken: it may have been executed",
                );
            }
        }
    }

    fn send(&mut self, context: &mut Context<'_>, stream: &mut Stream, terms: &Terms) {
        if !std::mem::replace(&mut self.has_offered, true) {
            stream.send(&Frame::Serve(self.offers.clone()));
        }
        while let Some((request, service, body)) = context.core.patterns.services.take_forwarded() {
            if !fits(&body, terms.limits()) {
                fail(context, request, Code::BadRequest, TOO_LARGE);
            } else if stream.backlog() >= MAX_BACKLOG {
                fail(
                    context,
                    request,
                    Code::Busy,
                    "too many bytes wait for the uplink: ask later",
                );
            } else {
                let id = Bytes::from(encode(&(request.number, request.attempt)));
                // The question for a worker is repeated under one id.
                if self.sent.insert(id.clone(), request).is_none() {
                    stream.send_in(&service.clone(), &Frame::Request { id, service, body });
                }
            }
        }
        self.send_replies(context, stream, terms);
    }

    fn send_replies(&self, context: &mut Context<'_>, stream: &mut Stream, terms: &Terms) {
        if let Some(requester) = self.requester {
            context.read(requester, |message| {
                let (id, mut reply) = answer_in(message);
                if reply.as_ref().is_ok_and(|it| !fits(it, terms.limits())) {
                    reply = Err((
                        Code::WorkerLost.name().into(),
                        format!("the reply was dropped: {TOO_LARGE}"),
                    ));
                }
                stream.send_by_length(&Frame::Reply(id, reply));
            });
        }
    }

    fn receive(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        local: &Prefixes,
    ) -> Result<(), Broken> {
        while let Some(frame) = stream.take()? {
            match frame {
                Frame::Request { id, service, body } if !local.covers(&service) => {
                    context.command(
                        self.requester.ok_or(Broken)?,
                        &[b"$zmesh.request", &id, &service],
                        &body,
                    );
                }
                Frame::Reply(id, reply) => {
                    let code = |name: &str| {
                        Code::ALL
                            .iter()
                            .find(|it| it.0 == name)
                            .map_or(Code::WorkerLost, |it| it.1)
                    };
                    let (id, reply) = (
                        self.sent.remove(&id).ok_or(Broken)?,
                        reply.map_err(|it| (code(&it.0), it.1)),
                    );
                    context
                        .core
                        .patterns
                        .services
                        .handle_hub_reply(id, reply, context.now);
                }
                _ => return Err(Broken),
            }
        }
        Ok(())
    }
}

fn fail(context: &mut Context<'_>, id: RequestId, code: Code, text: &str) {
    context
        .core
        .patterns
        .services
        .handle_hub_reply(id, Err((code, text.into())), context.now);
}
