//! Sends requests across an uplink, and enforces their deadlines. Edge and hub both use this code.
//!
//! A request stays in a queue until the uplink has room, so that it can still be dropped if it
//! expires. It is sent with the time of the hub's clock, from which the receiver computes how long
//! it was in transit.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::context::Context;
use super::stream::Stream;
use super::timers::{REQUEST_GRACE, V1_REQUESTS_REFUSED_FOR, V1_REQUESTS_STALE_AFTER};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::settings::MIN_DEADLINE;
use crate::wire::edges::{Deadline, Frame};
use crate::wire::services::Code;

/// The estimated memory overhead of a request that waits for the uplink, in addition to its body.
const REQUEST_BYTES: usize = 256;

pub(super) const EXPIRED: &str = "its deadline has passed while it waited for the uplink";

#[derive(Debug)]
pub(super) struct Request {
    pub(super) id: Bytes,
    pub(super) service: Bytes,
    pub(super) body: Bytes,
}

/// The unanswered requests for the other end of an uplink. Each has a `T`, which identifies who
/// gets the reply.
///
/// Invariant: `open` has all these requests, and `waiting` has exactly those that are not sent yet.
/// `waiting` has no empty lists.
#[derive(Debug)]
pub(super) struct Outstanding<T> {
    open: BTreeMap<Bytes, Open<T>>,
    /// The unsent requests by service, each with the time of its arrival.
    waiting: BTreeMap<Bytes, VecDeque<(Request, Time)>>,
    waiting_bytes: usize,
    /// When the last frame or ping from the other end of the uplink arrived.
    heard_at: Time,
}

#[derive(Debug)]
struct Open<T> {
    requester: T,
    until: Option<Time>,
    /// Once the request is sent: the offset of its end in the uplink session's byte stream.
    end: Option<u64>,
}

impl<T> Default for Outstanding<T> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            heard_at: Time::ZERO,
        }
    }
}

impl<T> Outstanding<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn memory(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn has_waiting(&self, service: &[u8]) -> bool {
        self.waiting.contains_key(service)
    }

    /// The number of unsent requests, and the age of the oldest.
    pub(super) fn waiting(&self, now: Time) -> (u64, Option<Time>) {
        let count: usize = self.waiting.values().map(VecDeque::len).sum();
        let firsts = self.waiting.values().map(|queue| &queue[0]);
        let oldest = firsts.map(|(_, arrived_at)| *arrived_at).min();
        (count as u64, oldest.map(|it| now.saturating_sub(it)))
    }

    /// Queues a request for the uplink, unless an unanswered request has the same id. Only queries
    /// whether a service has a worker are repeated under one id.
    pub(super) fn add(&mut self, request: Request, requester: T, until: Option<Time>, now: Time) {
        if !self.open.contains_key(&request.id) {
            let end = None;
            self.open.insert(
                request.id.clone(),
                Open {
                    requester,
                    until,
                    end,
                },
            );
            self.waiting_bytes += REQUEST_BYTES + request.body.len();
            let queue = self.waiting.entry(request.service.clone()).or_default();
            queue.push_back((request, now));
        }
    }

    /// Sends as many waiting requests as the uplink session has room for, and none without a
    /// `stream`. Removes the requests that have expired unsent, and returns their ids and
    /// requesters.
    pub(super) fn send(
        &mut self,
        context: &Context<'_>,
        mut stream: Option<&mut Stream>,
    ) -> Vec<(Bytes, T)> {
        invariant("only waiting requests count as waiting bytes", || {
            self.waiting.is_empty() == (self.waiting_bytes == 0)
        });

        let mut expired = Vec::new();
        let mut has_progressed = true;
        while std::mem::take(&mut has_progressed) {
            self.waiting.retain(|service, queue| {
                let (first, _) = &queue[0];
                let open = self
                    .open
                    .get_mut(&first.id)
                    .expect("a waiting request is open");
                let is_expired = open
                    .until
                    .is_some_and(|it| it + REQUEST_GRACE <= context.now);
                let stream = stream.as_deref_mut().filter(|candidate| {
                    !is_expired
                        && candidate.has_room()
                        && candidate.has_room_in(service, first.body.len())
                });
                if !is_expired && stream.is_none() {
                    return true;
                }

                let (request, _) = queue.pop_front().expect("it has a first one");
                self.waiting_bytes -= REQUEST_BYTES + request.body.len();
                if let Some(stream) = stream {
                    let until = open.until.filter(|_| stream.speaks(2));
                    stream.send_in(service, &request.into_frame(context, until));
                    open.end = Some(stream.end());
                } else if let Some(open) = self.open.remove(&request.id) {
                    expired.push((request.id, open.requester));
                }

                has_progressed = true;
                !queue.is_empty()
            });
        }

        expired
    }

    pub(super) fn note_heard(&mut self, now: Time) {
        self.heard_at = now;
    }

    /// Records that a frame from the other end of the uplink has arrived `now`. Splits a
    /// `TimedRequest` into a plain `Request` and its deadline, and returns other frames unchanged.
    pub(super) fn receive(&mut self, frame: Frame, now: Time) -> (Frame, Option<Deadline>) {
        self.heard_at = now;
        match frame {
            Frame::TimedRequest(id, service, deadline, body) => {
                (Frame::Request { id, service, body }, Some(deadline))
            }
            other => (other, None),
        }
    }

    /// Closes a sent request whose reply has arrived, and returns who gets the reply.
    pub(super) fn answer(&mut self, id: &[u8]) -> Option<T> {
        let is_sent = self.open.get(id)?.end.is_some();
        if !is_sent {
            return None;
        }
        self.open.remove(id).map(|it| it.requester)
    }

    /// Removes the sent requests whose requesters satisfy `selects`, and returns these requesters.
    pub(super) fn take_sent(&mut self, selects: impl Fn(&T) -> bool) -> Vec<T> {
        let sent = self.take_if(|it| it.end.is_some() && selects(&it.requester));
        sent.into_values().map(|it| it.requester).collect()
    }

    fn take_if(&mut self, selects: impl Fn(&Open<T>) -> bool) -> BTreeMap<Bytes, Open<T>> {
        let (taken, rest) = std::mem::take(&mut self.open)
            .into_iter()
            .partition(|(_, open)| selects(open));
        self.open = rest;
        taken
    }

    /// Moves the requests that have not been sent yet into a new collection, for another uplink
    /// session.
    pub(super) fn take_unsent(&mut self) -> Self {
        Self {
            open: self.take_if(|it| it.end.is_none()),
            waiting: std::mem::take(&mut self.waiting),
            waiting_bytes: std::mem::take(&mut self.waiting_bytes),
            heard_at: self.heard_at,
        }
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = T> + use<T> {
        std::mem::take(self)
            .open
            .into_values()
            .map(|it| it.requester)
    }

    /// Whether resuming the uplink session would resend an expired request to a peer that would run
    /// it. Only a peer with version 1 of the uplink protocol would, because it gets no deadlines.
    pub(super) fn would_resend_expired(&self, stream: &Stream, now: Time) -> bool {
        let is_stale = |open: &Open<T>| {
            let is_unacked = open.end.is_some_and(|end| end > stream.acked());
            is_unacked && open.until.is_some_and(|at| at <= now)
        };
        !stream.speaks(2) && self.open.values().any(is_stale)
    }

    /// Whether the uplink session should end, because the peer has been silent for so long that it
    /// may resend expired requests. That applies only to protocol version 1, which carries no
    /// deadlines. It is `false` while a request that this end has sent can still get a reply in
    /// time.
    pub(super) fn may_get_expired(&self, stream: &Stream, now: Time) -> bool {
        let is_alive = |it: &Open<T>| it.end.is_some() && it.until.is_none_or(|at| now < at);
        !stream.speaks(2)
            && self.heard_at + V1_REQUESTS_STALE_AFTER <= now
            && !self.open.values().any(is_alive)
    }
}

impl Request {
    fn into_frame(self, context: &Context<'_>, until: Option<Time>) -> Frame {
        let Self { id, service, body } = self;
        let Some(until) = until else {
            return Frame::Request { id, service, body };
        };
        let deadline = Deadline {
            sent: context.hub_time(),
            left_ms: (until + REQUEST_GRACE)
                .saturating_sub(context.now)
                .as_millis() as u32,
        };
        Frame::TimedRequest(id, service, deadline, body)
    }

    /// Passes a request from across the uplink to the services of this mesh, unless it has expired.
    pub(super) fn submit(
        self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        requester: ClientId,
        deadline: Option<Deadline>,
    ) {
        let Self { id, service, body } = self;
        let (usual, most) = context.base.services().deadlines(&service);
        let left = deadline
            .map(|it| Time::from_millis(it.left_ms.into()).saturating_sub(context.since(it.sent)));
        // Version 1 of the uplink protocol carries no deadlines. So treat a request in that version
        // as expired if this node has just been paused for longer than the service's usual
        // deadline.
        let pause = context.base.mesh().pause().filter(|_| !stream.speaks(2));
        let is_outdated = pause.is_some_and(|paused| {
            paused.length >= usual && context.now < paused.resumed_at + V1_REQUESTS_REFUSED_FOR
        });
        if is_outdated || left.is_some_and(|it| it < MIN_DEADLINE) {
            let failure = (Code::Timeout.name().into(), EXPIRED.into());
            return stream.send(&Frame::Reply(id, Err(failure)));
        }

        match left.map(|it| it.min(most).max(MIN_DEADLINE).as_millis().to_string()) {
            Some(millis) => {
                let head = [
                    b"$zmesh.request-within",
                    &id[..],
                    &service,
                    millis.as_bytes(),
                ];
                context.command(requester, &head, &body);
            }
            None => context.command(requester, &[b"$zmesh.request", &id, &service], &body),
        }
    }
}
