//! Sends the hub the requests that no worker of the edge serves, and passes the hub's requests to
//! the edge's workers.

use bytes::Bytes;

use super::facts::Facts;
use super::sessions::{Sessions, Slot};
use crate::clients::ClientKind;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, fits};
use crate::edges::requests::{Outstanding, Request};
use crate::edges::stream::Stream;
use crate::edges::terms::TOO_LARGE;
use crate::memory::compact;
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::services::Forwarding;
use crate::wire::edges::{Fact, Frame, Kind, MAX_ITEMS, Terms, encode};
use crate::wire::services::{Code, RequestId};

/// New requests for the hub fail with `busy` while this many bytes wait in the uplink session for
/// requests.
const MAX_BACKLOG: usize = 16 << 20;

/// The edge's end of an uplink session for requests.
///
/// Invariant: a request is sent in at most one session, and fails when that ends.
#[derive(Debug, Default)]
pub(super) struct Requests {
    slot: Slot,
    /// The internal client that passes the hub's requests to the edge's workers. It ends with the
    /// uplink session.
    requester: Option<ClientId>,
    outstanding: Outstanding<RequestId>,
    /// The services of this node's workers, each with its credit.
    offers: Vec<(Bytes, u32)>,
    has_offered: bool,
}

impl Requests {
    pub(super) fn is_idle(&self) -> bool {
        self.outstanding.is_empty()
    }

    pub(super) fn note_heard(&mut self, now: Time) {
        self.outstanding.note_heard(now);
    }

    /// The uplink session for requests, the number of unsent requests, and the age of the oldest.
    pub(super) fn waiting(&self, now: Time) -> (Slot, (u64, Option<Time>)) {
        (self.slot, self.outstanding.waiting(now))
    }

    /// Updates which services this node offers to the hub, and which requests it forwards there.
    pub(super) fn update_services(
        &mut self,
        context: &mut Context<'_>,
        facts: &mut Facts,
        sessions: &Sessions,
        local: &Prefixes,
    ) {
        let offers: Vec<_> = context
            .base
            .services()
            .offers()
            .into_iter()
            .filter(|(service, _)| !local.covers(service))
            .take(MAX_ITEMS)
            .collect();
        facts.share(
            context,
            Fact::Offered(offers.iter().map(|(service, _)| service.clone()).collect()),
        );
        if offers != self.offers {
            self.has_offered = false;
        }
        self.offers = offers;

        let served = facts.offered_elsewhere(context.base.mesh());
        let forwarding = Forwarding::new(local.clone(), served, sessions.terms().is_some());
        context.base.patterns.services.handle_forwarding(forwarding);
    }

    /// Exchanges requests and replies with the hub. Opens a new uplink session if the previous one
    /// has ended or is stale.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        local: &Prefixes,
    ) {
        if self.is_stale(context, sessions) {
            sessions.close(self.slot);
        }
        self.end_if_closed(context, sessions);
        if sessions.open(&mut self.slot, &Kind::Requests, context.now) {
            self.requester = Some(context.open(ClientKind::Dealer, &Owner::default()));
            self.has_offered = false;
        }

        let is_flowing = sessions.is_flowing(self.slot);
        let (Some(terms), Some(stream)) = (sessions.terms().cloned(), sessions.stream(self.slot))
        else {
            return self.wait_for_uplink(context, sessions.is_open(self.slot));
        };

        self.send(context, stream, &terms, is_flowing);
        if self.receive(context, stream, local).is_err() {
            sessions.close(self.slot);
        }
    }

    /// If the current uplink session leads to a draining node of the hub, splits it off and returns
    /// it, with the requests that were already sent. The unsent requests stay in `self`, for the
    /// hub's next node.
    pub(super) fn take_former(&mut self, sessions: &Sessions) -> Option<Self> {
        if !sessions.is_former(self.slot) {
            return None;
        }
        let offers = self.offers.clone();
        let outstanding = self.outstanding.take_unsent();
        Some(std::mem::replace(
            self,
            Self {
                offers,
                outstanding,
                ..Self::default()
            },
        ))
    }

    /// Exchanges the remaining replies with a hub node that drains, while new requests go to
    /// another hub node. Returns whether the uplink session to the draining node is still open.
    pub(super) fn advance_draining(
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
            for id in self.outstanding.take_sent(|_| true) {
                fail(
                    context,
                    id,
                    Code::WorkerLost,
                    "the uplink has broken: it may have been executed",
                );
            }
        }
    }

    /// Whether the uplink session must end instead of being resumed, because either side could
    /// resend expired requests. That happens only with version 1 of the uplink protocol, which
    /// carries no deadlines.
    fn is_stale(&self, context: &Context<'_>, sessions: &Sessions) -> bool {
        let now = context.now;
        let is_offline = sessions.terms().is_none();
        let is_serving = || {
            self.requester
                .is_some_and(|it| context.base.services().asks(it))
        };
        let Some(stream) = sessions.peek(self.slot) else {
            return false;
        };
        if !sessions.is_flowing(self.slot) && self.outstanding.would_resend_expired(stream, now) {
            return true;
        }
        is_offline
            && !self.offers.is_empty()
            && !is_serving()
            && self.outstanding.may_get_expired(stream, now)
    }

    /// Fails new requests for the hub while the uplink is down. Earlier requests go on waiting if
    /// their uplink session can still be resumed (`has_session`), and fail otherwise.
    fn wait_for_uplink(&mut self, context: &mut Context<'_>, has_session: bool) {
        let mut failed = Vec::new();
        if has_session {
            _ = self.outstanding.send(context, None)
        } else {
            failed.extend(self.outstanding.take_all())
        }
        let services = &mut context.base.patterns.services;
        failed.extend(std::iter::from_fn(|| services.take_forwarded()).map(|it| it.id));
        for id in failed {
            let text = "no worker of this edge serves it, and the uplink is down";
            fail(context, id, Code::NoWorker, text);
        }
    }

    /// Sends this node's offers if the hub lacks them, then its requests and replies. Fails a new
    /// request that is too large, or if too many bytes wait for the uplink.
    fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        terms: &Terms,
        is_flowing: bool,
    ) {
        if !self.has_offered {
            self.has_offered = true;
            stream.send(&Frame::Serve(self.offers.clone()));
        }

        while let Some(new) = context.base.patterns.services.take_forwarded() {
            if !fits(&new.body, terms.limits()) {
                fail(context, new.id, Code::BadRequest, TOO_LARGE);
            } else if stream.backlog() + self.outstanding.memory() >= MAX_BACKLOG {
                let text = "too many bytes wait for the uplink: ask later";
                fail(context, new.id, Code::Busy, text);
            } else {
                let request = Request {
                    id: encode(&(new.id.number, new.id.attempt)).into(),
                    service: new.service,
                    body: compact(&new.body),
                };
                self.outstanding
                    .add(request, new.id, new.until, context.now);
            }
        }

        // Send the waiting requests, and ignore the expired ones that the call returns. Their
        // requesters have already got a timeout error.
        self.outstanding
            .send(context, is_flowing.then_some(&mut *stream));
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

    /// Passes the hub's requests and replies to this node's services. A request for a `local`
    /// service, or a reply to an unknown request, is a protocol error.
    fn receive(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        local: &Prefixes,
    ) -> Result<(), Broken> {
        while let Some(frame) = stream.take()? {
            let (frame, deadline) = self.outstanding.receive(frame, context.now);
            match frame {
                Frame::Request { id, service, body } if !local.covers(&service) => {
                    let requester = self.requester.ok_or(Broken)?;
                    Request { id, service, body }.submit(context, stream, requester, deadline);
                }
                Frame::Reply(id, reply) => {
                    let code = |name: &str| {
                        Code::ALL
                            .iter()
                            .find(|(known, _)| *known == name)
                            .map_or(Code::WorkerLost, |(_, code)| *code)
                    };
                    let id = self.outstanding.answer(&id).ok_or(Broken)?;
                    let reply = reply.map_err(|(name, text)| (code(&name), text));
                    context
                        .base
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
        .base
        .patterns
        .services
        .handle_hub_reply(id, Err((code, text.into())), context.now);
}
