//! Requests of programs at an endpoint. As in plain ZeroMQ, they have no deadline and get no error.
//!
//! Such a request is called *patient*. It is *pending* while it waits at the requester's node,
//! because the service has no worker or too many requests. That node polls the service's owner
//! until there is a worker. The request does not wait at the owner, because after the owner's death
//! nobody would know whether a worker has got it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::{Asks, Quota};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::services::context::Context;
use crate::services::management::IS_SERVED;
use crate::services::timers::ASK_FOR_WORKER_EVERY;
use crate::services::workers::Workers;
use crate::settings::MAX_DEADLINE;
use crate::wire::RequestSeq;
use crate::wire::services::{Code, Margin, Message, Patience, RequestId};

/// The requests without a deadline that wait at this node until their service has a worker.
#[derive(Debug, Default)]
pub(super) struct Pending {
    services: BTreeMap<Bytes, Line>,
    pub(super) next_tick: Option<Time>,
    /// The total body size of all open requests without a deadline, whether they still wait at this
    /// node or were sent.
    pub(super) bytes: usize,
    /// How many of them have ended without a reply, because this node stops.
    abandoned: usize,
}

/// The requests that wait at this node for a worker of one service.
#[derive(Debug, Default)]
struct Line {
    /// The request number with which this node asks the owner whether the service has a worker.
    question: RequestSeq,
    requests: BTreeSet<RequestSeq>,
    /// The requests that wait because their restricted client has exceeded its quota of open
    /// requests. They wait separately, so that they delay no other requests.
    excess: BTreeSet<RequestSeq>,
}

/// The additional state of a request without a deadline.
#[derive(Debug)]
pub(super) struct Patient {
    pub(super) body: Bytes,
    /// When this node concluded that the request may be lost, and reported that to the driver or
    /// retried the request.
    reported_at: Option<Time>,
    /// Whether the service's owner may have forwarded the request to another node.
    pub(super) is_passed_on: bool,
    /// Whether a worker may have run the request even if no node reports having it. The request
    /// must not be resent then.
    pub(super) may_have_run: bool,
}

impl Patient {
    pub(super) fn new(body: Bytes) -> Self {
        Self {
            body,
            reported_at: None,
            is_passed_on: false,
            may_have_run: false,
        }
    }

    /// Forgets that the previous attempt may have been forwarded or run, because the request is
    /// sent anew.
    pub(super) fn note_sent(&mut self) {
        self.is_passed_on = false;
        self.may_have_run = false;
    }
}

impl Pending {
    pub(super) fn has(&self, service: &[u8]) -> bool {
        self.services
            .get(service)
            .is_some_and(|it| !it.requests.is_empty())
    }
}

impl Asks {
    /// For each service whose requests wait at this node for a worker: when the oldest of these
    /// requests was made.
    pub(in crate::services) fn pending_since(&self) -> BTreeMap<&Bytes, Time> {
        self.pending
            .services
            .iter()
            .filter_map(|(service, line)| {
                let mut asks = line.requests.iter().filter_map(|it| self.open.get(it));
                Some((service, asks.next()?.since))
            })
            .collect()
    }

    /// For each service, when the oldest of its requests without a deadline was made, and by whom.
    /// One that a worker has counts only if its client has no other: some programs expect no
    /// replies.
    pub(in crate::services) fn awaited_since(
        &self,
        context: &Context,
    ) -> BTreeMap<&Bytes, (Time, ClientId)> {
        let awaited = self
            .open
            .values()
            .filter(|it| it.patient.is_some())
            .filter(|it| it.owner.is_none() || is_blocked(context, it.client));
        let mut oldest = BTreeMap::new();
        for ask in awaited.filter(|it| !it.client.is_internal()) {
            let made = (ask.since, ask.client);
            let first = oldest.entry(&ask.service).or_insert(made);
            *first = made.min(*first);
        }
        oldest
    }

    /// For each client with requests without a deadline, when the oldest of them was made.
    pub(in crate::services) fn oldest_by_client(&self) -> BTreeMap<ClientId, Time> {
        let mut oldest = BTreeMap::new();
        for ask in self.open.values().filter(|it| it.patient.is_some()) {
            let since = oldest.entry(ask.client).or_insert(ask.since);
            *since = ask.since.min(*since);
        }
        oldest
    }

    /// The service and time of each request that waits here for a worker, if it was made by `time`
    /// or is the only one of its client.
    pub(in crate::services) fn waiting_for_workers(
        &self,
        context: &Context,
        time: Time,
    ) -> impl Iterator<Item = (&Bytes, Time)> {
        self.pending
            .services
            .values()
            .flat_map(|it| &it.requests)
            .filter_map(|it| self.open.get(it))
            .filter(move |it| it.since <= time || is_blocked(context, it.client))
            .filter(|it| !it.client.is_internal())
            .map(|it| (&it.service, it.since))
    }

    pub(in crate::services) fn abandoned(&self) -> usize {
        self.pending.abandoned
    }

    /// The client of each open request that was made at or before `time`. Skips requests without a
    /// deadline that still wait at this node for a worker.
    pub(in crate::services) fn running_since(&self, time: Time) -> impl Iterator<Item = ClientId> {
        self.open
            .values()
            .filter(|it| it.patient.is_none() || it.owner.is_some())
            .filter(move |it| it.since <= time)
            .map(|it| it.client)
    }

    /// The services from which this node's clients await replies, so that a drain keeps their
    /// workers serving.
    ///
    /// A client whose requests have no deadline counts only if it has exactly one open request.
    /// With overlapping requests, it might never become idle, because the node cannot refuse them
    /// with an error.
    pub(in crate::services) fn awaited_services(&self, context: &Context) -> BTreeSet<Bytes> {
        self.open
            .values()
            .filter(|it| !it.client.is_internal())
            .filter(|it| it.patient.is_none() || is_blocked(context, it.client))
            .map(|it| it.service.clone())
            .collect()
    }

    /// Whether the node may read from a client whose requests have no deadline: the total size of
    /// all such requests must be below the byte limit. The limit is doubled for a client without
    /// open requests, so that the backlog of a service without workers does not block other
    /// services.
    pub(in crate::services) fn takes_patient(&self, context: &Context, has_requests: bool) -> bool {
        let limit = if has_requests {
            context.limits.bytes
        } else {
            2 * context.limits.bytes
        };
        self.pending.bytes < limit
    }

    /// Holds a request at this node until its service has a worker. No worker has got the request
    /// yet.
    pub(super) fn add_pending(&mut self, context: &Context, number: RequestSeq, quota: Quota) {
        let Some(ask) = self.open.get_mut(&number) else {
            return;
        };

        ask.owner = None;
        ask.worker = None;
        invariant("only requests without a deadline are pending", || {
            ask.patient.is_some()
        });

        let line = self
            .pending
            .services
            .entry(ask.service.clone())
            .or_insert_with(|| {
                self.last += 1;
                Line {
                    question: self.last,
                    ..Line::default()
                }
            });
        match quota {
            Quota::Within => line.requests.insert(number),
            Quota::Exceeded => line.excess.insert(number),
        };
        self.pending
            .next_tick
            .get_or_insert(context.now + ASK_FOR_WORKER_EVERY);
    }

    /// For each service whose requests wait at this node, asks its owner whether it has a worker
    /// now. Does nothing until the next poll is due.
    pub(super) fn ask_for_workers(&mut self, context: &mut Context, workers: &Workers) {
        if self.pending.next_tick.is_none_or(|at| context.now < at) {
            return;
        }

        let mut ended = Vec::new();
        self.pending.services.retain(|service, line| {
            for numbers in [&mut line.requests, &mut line.excess] {
                numbers.retain(|it| self.open.contains_key(it));
                if self.is_withdrawn {
                    ended.extend(std::mem::take(numbers));
                }
            }

            if line.requests.is_empty() && line.excess.is_empty() {
                return false;
            }

            let requester = context.me.0;
            let number = line.question;
            let id = RequestId {
                requester,
                number,
                attempt: 0,
            };
            let is_at_hub = context
                .forwarding
                .as_ref()
                .is_some_and(|it| it.takes(service));
            let question = Message::Ask {
                id,
                passed_on: false,
                patience: Patience(ASK_FOR_WORKER_EVERY),
                service: Bytes::from_static(IS_SERVED),
                body: last_frame(service).into(),
                margin: Margin::NONE,
            };
            if workers.serves(service) && !context.needs_owner(service) {
                let body = last_frame(b"200").into();
                context.send(context.me, Message::Answer { number, body });
            } else if is_at_hub && !workers.serves(service) {
                context.forward(id, Bytes::from_static(IS_SERVED), last_frame(service), None);
            } else {
                context.send(context.owner_of(service), question);
            }
            true
        });
        self.pending.abandoned += ended.len();
        for number in ended {
            let text = "this node stops, and the service still has no worker".into();
            self.end(context, number, Err((Code::Timeout, text)));
        }
        let waits = !self.pending.services.is_empty();
        self.pending.next_tick = waits.then(|| context.now + ASK_FOR_WORKER_EVERY);
    }

    /// Handles the answer to this node's question whether a service has a worker. If it has one,
    /// sends the requests that wait here for that service.
    pub(super) fn take_answer(
        &mut self,
        context: &mut Context,
        question: RequestSeq,
        answer: &Bytes,
    ) {
        let asked = self
            .pending
            .services
            .iter()
            .find(|(_, line)| line.question == question);
        if let Some((service, _)) = asked
            && answer.ends_with(b"200")
        {
            let service = service.clone();
            let max = context.rule(&service).in_flight;
            self.send_pending(context, &service, max as usize);
        }
    }

    /// Sends up to `max` of the requests that wait at this node for a worker of `service`. Also
    /// sends one of those that wait because their restricted client has exceeded its quota of open
    /// requests.
    pub(super) fn send_pending(&mut self, context: &mut Context, service: &Bytes, max: usize) {
        let Some(line) = self.pending.services.get_mut(service) else {
            return;
        };
        let mut due: Vec<RequestSeq> = std::iter::from_fn(|| line.requests.pop_first())
            .take(max)
            .collect();
        due.extend(line.excess.pop_first());
        for number in due {
            let patient = self.open.get(&number).and_then(|it| it.patient.as_ref());
            if let Some(body) = patient.map(|it| it.body.clone()) {
                self.send_patient(context, number, body);
            }
        }
    }

    pub(super) fn send_patient(&mut self, context: &mut Context, number: RequestSeq, body: Bytes) {
        let Some(service) = self.open.get(&number).map(|it| &it.service) else {
            return;
        };
        // Keep the request at this node if the service's owner is dead, until a new ring names the
        // next owner.
        if !context.mesh.is_live(context.owner_of(service)) {
            return self.add_pending(context, number, Quota::Within);
        }
        self.send(number, body);
    }

    /// Starts a timer for a request without a deadline that may be lost, but must not be resent
    /// because it may have run. If no worker is known to have the request when the timer expires,
    /// the node reports it to the driver as possibly lost.
    pub(super) fn start_loss_timer(&mut self, context: &Context, number: RequestSeq) {
        if let Some(ask) = self.open.get_mut(&number)
            && let Some(patient) = &mut ask.patient
        {
            patient.may_have_run = true;
            let until = context.now + context.rule(&ask.service).deadline;
            self.deadlines.push(Reverse((until, number)));
        }
    }

    /// Returns whether a request stays open although its timer has expired. Only a request without
    /// a deadline can: its timer runs because it may be lost. If no worker is known to have it, it
    /// is retried, or reported to the driver as possibly lost.
    pub(super) fn survives_loss_timer(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
    ) -> bool {
        let Some(ask) = self.open.get_mut(&number) else {
            return false;
        };
        let Some(patient) = &mut ask.patient else {
            return false;
        };
        if let Some(node) = ask.worker {
            return context.mesh.is_live(node);
        }
        if ask.owner.is_none() {
            return true;
        }

        // The request already counts as possibly lost. Still keep it open until `MAX_DEADLINE` has
        // passed since then, because it may just be waiting for a busy worker.
        if let Some(at) = patient.reported_at {
            return context.now < at + MAX_DEADLINE;
        }

        patient.reported_at = Some(context.now);
        let id = ask.id;
        let service = ask.service.clone();
        let code = Code::WorkerLost;
        if !self.schedule_retry(context, number) {
            let text = "a node has gone while it waited for a worker: it may get no reply".into();
            context.failed[code as usize] += 1;
            context.outputs.push_back(Output::Failed {
                id,
                service,
                code,
                text,
            });
            self.deadlines
                .push(Reverse((context.now + MAX_DEADLINE, number)));
        }

        true
    }
}

/// Whether a client waits for exactly one reply.
fn is_blocked(context: &Context, client: ClientId) -> bool {
    context
        .clients
        .get(&client)
        .is_some_and(|it| it.in_flight == 1)
}
