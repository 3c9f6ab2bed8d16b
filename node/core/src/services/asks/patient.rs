//! Requests of programs at an endpoint. As in plain ZeroMQ, they have no deadline and get no error.
//!
//! Such a request is parked at its own node while the service has no worker or no room. That node
//! asks the owner until there is a worker. If it sent the request instead, the death of the owner
//! would leave open whether a worker has it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::Asks;
use crate::mesh::{Instance, Time};
use crate::output::Output;
use crate::services::context::Context;
use crate::services::management::IS_SERVED;
use crate::settings::MAX_DEADLINE;
use crate::wire::services::{Code, Message, Patience, RequestId};

/// The longest patience that a message can carry: 49 days.
pub(super) const ENDLESS: Time = Time::from_millis(u32::MAX as u64);

/// How often the owner is asked whether a service has a worker.
const ASK_EVERY: Time = Time::from_millis(250);

/// The parked requests of all services.
#[derive(Debug, Default)]
pub(super) struct Parked {
    services: BTreeMap<Bytes, Line>,
    pub(super) next_tick: Option<Time>,
    /// The bytes of all patient requests, also of those that were sent.
    pub(super) bytes: usize,
}

/// The parked requests of one service.
#[derive(Debug)]
struct Line {
    /// The number of the question for a worker.
    question: u64,
    requests: BTreeSet<u64>,
}

/// What a patient request has in addition to others.
#[derive(Debug)]
pub(super) struct Patient {
    pub(super) body: Bytes,
    /// It was reported as possibly lost.
    is_reported: bool,
}

impl Patient {
    pub(super) fn new(body: Bytes) -> Self {
        let is_reported = false;
        Self { body, is_reported }
    }
}

impl Parked {
    pub(super) fn has(&self, service: &[u8]) -> bool {
        self.services.contains_key(service)
    }
}

impl Asks {
    /// Whether a patient client may be read. One without requests gets its turn for longer, so that
    /// a service without workers does not stop the others.
    pub(in crate::services) fn takes_patient(&self, context: &Context, has_requests: bool) -> bool {
        self.parked.bytes < context.limits.bytes * if has_requests { 1 } else { 2 }
    }

    /// Keeps a request that no worker has got, until its service has a worker.
    pub(super) fn park(&mut self, context: &Context, number: u64) {
        let Some(ask) = self.open.get_mut(&number) else {
            return;
        };
        (ask.owner, ask.worker) = (None, None);
        let line = self
            .parked
            .services
            .entry(ask.service.clone())
            .or_insert_with(|| {
                self.last += 1;
                let (question, requests) = (self.last, BTreeSet::new());
                Line { question, requests }
            });
        line.requests.insert(number);
        self.parked.next_tick.get_or_insert(context.now + ASK_EVERY);
    }

    /// Asks the owners whether the services of parked requests have a worker.
    pub(super) fn ask_for_workers(&mut self, context: &mut Context) {
        if self.parked.next_tick.is_none_or(|at| context.now < at) {
            return;
        }
        let mut ended = Vec::new();
        self.parked.services.retain(|service, line| {
            line.requests.retain(|it| self.open.contains_key(it));
            if self.is_withdrawn {
                ended.extend(std::mem::take(&mut line.requests));
            }
            let (requester, number) = (context.me.0, line.question);
            let question = Message::Ask {
                id: RequestId {
                    requester,
                    number,
                    attempt: 0,
                },
                passed_on: false,
                patience: Patience(ASK_EVERY),
                service: Bytes::from_static(IS_SERVED),
                body: last_frame(service).into(),
            };
            if !line.requests.is_empty() {
                context.send(context.owner_of(service), question);
            }
            !line.requests.is_empty()
        });
        for number in ended {
            let text = "this node stops, and the service still has no worker".into();
            self.end(context, number, Err((Code::Timeout, text)));
        }
        let waits = !self.parked.services.is_empty();
        self.parked.next_tick = waits.then(|| context.now + ASK_EVERY);
    }

    /// Sends the parked requests of a service, if this is the answer that it has a worker.
    pub(super) fn take_answer(&mut self, context: &mut Context, question: u64, answer: &Bytes) {
        let mut lines = self.parked.services.iter();
        let asked = lines.find(|(_, line)| line.question == question);
        let served = asked
            .filter(|_| answer.ends_with(b"200"))
            .map(|it| it.0.clone());
        let line = served.and_then(|service| self.parked.services.remove(&service));
        for number in line.into_iter().flat_map(|it| it.requests) {
            let patient = self.open.get(&number).and_then(|it| it.patient.as_ref());
            if let Some(body) = patient.map(|it| it.body.clone()) {
                self.send(context, number, body);
            }
        }
    }

    /// Owners have gone. Each has passed its waiting requests on, or has lost them.
    pub(super) fn doubt_patient(&mut self, context: &Context, gone: &BTreeSet<Instance>) {
        for (number, ask) in &mut self.open {
            let waited_there =
                ask.worker.is_none() && ask.owner.is_some_and(|it| gone.contains(&it));
            if ask.patient.is_some() && waited_there {
                let until = context.now + context.rule(&ask.service).deadline;
                self.deadlines.push(Reverse((until, *number)));
            }
        }
    }

    /// The time of a doubted request is over. Returns whether it continues to wait.
    pub(super) fn outlasts_doubt(&mut self, context: &mut Context, number: u64) -> bool {
        let Some(ask) = self.open.get_mut(&number) else {
            return false;
        };
        let Some(patient) = &mut ask.patient else {
            return false;
        };
        if ask.worker.is_some() || ask.owner.is_none_or(|it| context.mesh.is_live(it)) {
            return true;
        }
        // It may still wait for a busy worker at the next owner.
        let is_first = !std::mem::replace(&mut patient.is_reported, true);
        if is_first {
            context.failed[Code::WorkerLost as usize] += 1;
            context.outputs.push_back(Output::Failed {
                id: ask.id,
                service: ask.service.clone(),
                code: Code::WorkerLost,
                text: "the node at which it waited for a worker has gone: it may get no reply"
                    .into(),
            });
            self.deadlines
                .push(Reverse((context.now + MAX_DEADLINE, number)));
        }
        is_first
    }
}
