//! The requester's node: keeps each request until it has a reply or reaches its deadline.

mod asked;
mod breaker;
mod patient;
mod retries;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::asked::Asked;
pub use self::asked::AskedStats;
use self::breaker::{Breakers, Verdict};
use self::patient::{ENDLESS, Parked, Patient};
use self::retries::Retries;
use super::context::Context;
use super::reply::{Form, Reply};
use super::shares::Shares;
use super::verbs::Request;
use super::{Step, management};
use crate::command::Version;
use crate::memory::Shrink;
use crate::memory::compact;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::settings::{ClientRule, Scope};
use crate::stats::Times;
use crate::wire::services::{Code, Message, Patience, RequestId};

/// How many deadlines of finished requests may remain, in addition to the number of open requests.
const SPARE_DEADLINES: usize = 1000;

/// The reply of a worker, or an error.
type Outcome = Result<Bytes, (Code, String)>;

/// A request of a client of this node.
#[derive(Debug)]
pub(super) struct Ask {
    /// The id of its current attempt.
    id: RequestId,
    client: ClientId,
    reply: Reply,
    service: Bytes,
    since: Time,
    /// Its deadline.
    until: Time,
    /// Its body, if the request may be retried.
    retry_body: Option<Bytes>,
    patient: Option<Patient>,
    /// The request to send instead if the service has no worker.
    otherwise: Option<Box<Request>>,
    /// The owner that this attempt was sent to. `None` while it waits for a retry.
    owner: Option<Instance>,
    /// When this attempt was sent.
    sent: Time,
    /// The node of the worker that has it.
    worker: Option<Instance>,
    /// The rule of its client, if that is restricted, and the size of its body.
    share: Option<(Arc<ClientRule>, usize)>,
}

/// All requests of this node's clients.
#[derive(Debug, Default)]
pub(super) struct Asks {
    /// The requests without a reply, by number.
    pub(super) open: HashMap<u64, Ask, FixedState>,
    /// Deadlines, including some of finished requests.
    deadlines: BinaryHeap<Reverse<(Time, u64)>>,
    last: u64,
    /// Bytes of the bodies that are stored for retries.
    retry_bytes: usize,
    shares: Shares,
    parked: Parked,
    pub(super) breakers: Breakers,
    pub(super) retries: Retries,
    /// The node is disconnecting its clients, and refuses new requests.
    pub(super) is_withdrawn: bool,
    /// How long replies took.
    pub(super) times: Times,
    /// Outcomes by service.
    pub(super) by_service: Asked,
}

impl Asks {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        let deadline = self.deadlines.peek().map(|Reverse((at, _))| *at);
        let all = [
            deadline,
            self.retries.next_deadline(),
            self.parked.next_tick,
        ];
        all.into_iter().flatten().min()
    }

    /// A client sends a request.
    pub(super) fn ask(&mut self, context: &mut Context, client: ClientId, request: Request) {
        let Request {
            reply,
            service,
            body,
            otherwise,
        } = request;
        self.last += 1;
        let number = self.last;
        let asking = context.clients.get_mut(&client);
        let restricted = asking.as_ref().and_then(|it| it.rule.clone());
        let in_flight = asking.map_or(0, |it| it.begin(&reply.address));
        let is_over = !reply.address.is_empty() && in_flight > context.limits.proxied_in_flight;
        let rule = context.rule(&service);
        let patient = reply.is_patient().then(|| Patient::new(compact(&body)));
        let is_patient = patient.is_some();
        self.parked.bytes += patient.as_ref().map_or(0, |it| it.body.len());
        let until = context.now + if is_patient { ENDLESS } else { rule.deadline };
        let may_keep = rule.idempotent && self.retry_bytes + body.len() <= context.limits.bytes;
        let retry_body = may_keep.then(|| compact(&body));
        self.retry_bytes += retry_body.as_ref().map_or(0, Bytes::len);
        let id = RequestId {
            requester: context.me.0,
            number,
            attempt: 0,
        };
        let ask = Ask {
            id,
            client,
            reply,
            service: service.clone(),
            since: context.now,
            until,
            retry_body,
            patient,
            otherwise,
            owner: None,
            sent: context.now,
            worker: None,
            share: restricted.map(|it| (it, body.len())),
        };
        let is_greedy = ask.share.as_ref().is_some_and(|(client, bytes)| {
            let request = (&service, *bytes);
            !self
                .shares
                .add(&client.name, request, rule.in_flight, &context.limits)
        });
        self.open.insert(number, ask);
        if is_patient && !self.is_withdrawn {
            // The limits slow such a client down instead.
            return match is_greedy || self.parked.has(&service) {
                true => self.park(context, number, is_greedy),
                false => self.send_patient(context, number, body),
            };
        }
        self.deadlines.push(Reverse((until, number)));
        let refused = match (is_over, is_greedy) {
            (true, _) => Some("this socket has too many requests that wait: ask later".into()),
            (_, true) => Some("this client has too many requests in flight: ask later".into()),
            _ => self.refusal(context, number, &service),
        };
        match refused {
            Some(text) => self.end(context, number, Err((Code::Busy, text))),
            None => self.send(context, number, body),
        }
    }

    /// Why a new request is refused, if it is.
    fn refusal(&mut self, context: &Context, number: u64, service: &Bytes) -> Option<String> {
        if self.open.len() > context.limits.node_in_flight {
            return Some("this node has too many requests that wait: ask later".into());
        }
        if self.is_withdrawn {
            return Some("this node is about to stop: ask another one".into());
        }
        let is_open = |number| self.open.contains_key(&number);
        match self.breakers.check(service, number, context.now, is_open) {
            Verdict::Refuse { failures, wait } => {
                let next = wait.as_secs_f64();
                Some(format!(
                    "the last {failures} requests of this service failed: try again in \
                     {next:.1} s"
                ))
            }
            Verdict::Pass => None,
        }
    }

    /// Sends an attempt to the owner of its service.
    fn send(&mut self, context: &mut Context, number: u64, body: Bytes) {
        let Some(ask) = self.open.get_mut(&number) else {
            return;
        };
        let owner = context.cached_owner_of(management::subject(&ask.service, &body));
        ask.owner = Some(owner);
        ask.sent = context.now;
        context.note(ask.id, Step::Asked(owner));
        let message = Message::Ask {
            id: ask.id,
            passed_on: false,
            patience: Patience(ask.until.saturating_sub(context.now)),
            service: ask.service.clone(),
            body: body.into(),
        };
        context.send(owner, message);
    }

    /// An attempt was given to a worker of this node, or to none (`None`), because it did not get
    /// there.
    pub(super) fn set_worker(
        &mut self,
        context: &Context,
        number: u64,
        attempt: u8,
        node: Option<Instance>,
    ) {
        let Some(ask) = self.attempt(number, attempt) else {
            return;
        };
        ask.worker = node;
        // The owner may not know yet that the node has gone. But it can also be a new node, so this
        // is not an error.
        if node.is_some_and(|it| it != context.me && !context.mesh.live().contains(&it)) {
            self.retry(context, number);
        }
    }

    /// A request, if this is its current attempt.
    fn attempt(&mut self, number: u64, attempt: u8) -> Option<&mut Ask> {
        let ask = self.open.get_mut(&number);
        ask.filter(|ask| ask.id.attempt == attempt)
    }

    /// An attempt has failed. This is ignored if the request has a newer attempt, or is finished.
    pub(super) fn fail_attempt(
        &mut self,
        context: &mut Context,
        number: u64,
        attempt: u8,
        code: Code,
        text: String,
    ) {
        let Some(ask) = self.attempt(number, attempt) else {
            return;
        };
        if ask.patient.is_some() && matches!(code, Code::NoWorker | Code::Busy) {
            return self.park(context, number, false);
        }
        let (service, sent) = (ask.service.clone(), ask.sent);
        let is_lost = code == Code::WorkerLost;
        if is_lost {
            self.count_failure(context, &service, number, sent);
        }
        if (is_lost || attempt > 0) && self.retry(context, number) {
            return;
        }
        // An earlier attempt may have been done, whatever happened to this one.
        let failure = match attempt {
            0 => (code, text),
            _ => (
                Code::WorkerLost,
                format!("its workers were lost; at last: {text}"),
            ),
        };
        self.end(context, number, Err(failure));
    }

    fn count_failure(&mut self, context: &Context, service: &Bytes, number: u64, sent: Time) {
        let most = context.rule(service).breaker;
        self.breakers
            .failed(service, number, sent, most, context.now);
    }

    /// Ends a request with a reply or an error. Later ones are ignored.
    pub(super) fn end(&mut self, context: &mut Context, number: u64, outcome: Outcome) {
        let Some(mut ask) = self.open.remove(&number) else {
            return self.take_answer(context, number, &outcome.unwrap_or_default());
        };
        self.open.shrink();
        self.release(&ask);
        self.drop_old_deadlines();
        context.end_request(ask.client, &ask.reply.address);
        let code = outcome.as_ref().err().map(|(code, _)| *code);
        if code == Some(Code::NoWorker)
            && let Some(otherwise) = ask.otherwise.take()
        {
            return self.ask(context, ask.client, *otherwise);
        }
        self.by_service.count(&ask.service, code, context.now);
        context.note(ask.id, Step::Ended(code));
        match outcome {
            Ok(body) => {
                self.times.observe(context.now.saturating_sub(ask.since), 1);
                self.breakers.succeeded(&ask.service);
                context.write(ask.client, &ask.reply.head(true), &body);
                self.send_parked(context, &ask.service, 1);
            }
            Err((code, text)) => {
                let id = ask.id.to_string();
                context.write_error(ask.client, &ask.reply, code, &text, &id);
                context.outputs.push_back(Output::Failed {
                    id: ask.id,
                    service: ask.service,
                    code,
                    text,
                });
            }
        }
    }

    /// Writes a part of a reply. Only clients with MDP/0.2 support parts.
    pub(super) fn write_partial(&mut self, context: &mut Context, number: u64, body: &Bytes) {
        if let Some(ask) = self.open.get_mut(&number)
            && let Form::Majordomo(format) = &ask.reply.form
            && format.version == Version::V2
        {
            // A retry would repeat the part.
            self.retry_bytes -= ask.retry_body.take().map_or(0, |body| body.len());
            context.write(ask.client, &ask.reply.head(false), body);
        }
    }

    /// A restricted client has answered a request. That only counts within its scope.
    pub(super) fn answer_within(
        &mut self,
        context: &mut Context,
        scope: &Scope,
        number: u64,
        body: Bytes,
        is_last: bool,
    ) {
        match self.open.get(&number) {
            Some(ask) if !scope.allows(&ask.service) => {}
            _ if is_last => self.end(context, number, Ok(body)),
            _ => self.write_partial(context, number, &body),
        }
    }

    /// Ends requests that have reached their deadline, and sends the retries that are due.
    pub(super) fn handle_timeout(&mut self, context: &mut Context) {
        while let Some(Reverse((at, number))) = self.deadlines.peek().copied()
            && at <= context.now
        {
            self.deadlines.pop();
            if self.outlasts_doubt(context, number) {
                continue;
            }
            let Some(ask) = self.open.get(&number) else {
                continue;
            };
            let seconds = at.saturating_sub(ask.since).as_secs_f64();
            let where_it_is = match (ask.worker, ask.id.attempt) {
                (Some(_), _) => "a worker has it and may still do it",
                (None, 0) => "it waited for a worker, or was lost with a node or a link",
                (None, _) => "its workers were lost, and no other took it in time",
            };
            let text = format!("no answer within {seconds} s: {where_it_is}");
            let service = ask.service.clone();
            // Each timeout counts, whenever its request was sent.
            self.count_failure(context, &service, number, context.now);
            self.end(context, number, Err((Code::Timeout, text)));
        }
        self.drop_old_deadlines();
        self.send_retries(context);
        self.ask_for_workers(context);
    }

    /// Nodes have gone. Their workers may have had requests, or requests were waiting there.
    pub(super) fn handle_gone(&mut self, context: &mut Context, gone: &BTreeSet<Instance>) {
        let is_gone = |node: Option<Instance>| node.is_some_and(|it| gone.contains(&it));
        let lost = self.attempts(|ask| is_gone(ask.worker));
        // If the owner has gone, nobody knows whether a worker has the request.
        let unsure = self
            .attempts(|ask| ask.retry_body.is_some() && ask.worker.is_none() && is_gone(ask.owner));
        for id in lost {
            let text = "the node of its worker has gone: it may have been executed".into();
            self.fail_attempt(context, id.number, id.attempt, Code::WorkerLost, text);
        }
        for id in unsure {
            // If there is no time for a retry, the deadline is near.
            self.retry(context, id.number);
        }
        if !gone.is_empty() {
            self.doubt_patient(context);
        }
    }

    /// The current attempts of all requests that match, sorted.
    fn attempts(&self, holds: impl Fn(&Ask) -> bool) -> BTreeSet<RequestId> {
        let those = self.open.values().filter(|ask| holds(ask));
        those.map(|ask| ask.id).collect()
    }

    /// A client has disconnected, so its requests are dropped.
    pub(super) fn forget(&mut self, client: ClientId) {
        let gone = self.open.extract_if(|_, ask| ask.client == client);
        for (_, ask) in gone.collect::<Vec<_>>() {
            self.release(&ask);
        }
        self.drop_old_deadlines();
    }

    /// Frees what a request that is no longer open counted against the limits.
    fn release(&mut self, ask: &Ask) {
        self.parked.bytes -= ask.patient.as_ref().map_or(0, |it| it.body.len());
        if let Some((client, bytes)) = &ask.share {
            self.shares.remove(&client.name, (&ask.service, *bytes));
        }
        self.retry_bytes -= ask.retry_body.as_ref().map_or(0, Bytes::len);
    }

    /// Removes deadlines of finished requests if there are too many, and those at the front.
    fn drop_old_deadlines(&mut self) {
        if self.deadlines.len() > 2 * self.open.len() + SPARE_DEADLINES {
            let open = &self.open;
            self.deadlines.retain(|it| open.contains_key(&it.0.1));
        }
        while let Some(Reverse((_, number))) = self.deadlines.peek()
            && !self.open.contains_key(number)
        {
            self.deadlines.pop();
        }
    }
}
