//! The requester's node: keeps each request until it has a reply or reaches its deadline.

mod admission;
mod all;
mod asked;
mod breaker;
mod failing;
mod given_up;
mod lost;
mod patient;
mod retries;
mod routes;
mod sample;
mod searches;
mod shortcuts;
mod timeouts;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::all::Surveys;
use self::asked::Asked;
pub use self::asked::AskedStats;
use self::breaker::Breakers;
pub use self::failing::{Failing, Trouble};
use self::given_up::GivenUp;
use self::patient::{Patient, Pending};
use self::retries::Retries;
use self::routes::Routes;
use self::searches::Searches;
use super::Step;
use super::context::Context;
use super::shares::Shares;
use super::verbs::Request;
use crate::command::{Form, Reply, Version};
use crate::invariants::invariant;
use crate::memory::Shrink;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::settings::{ClientRule, Scope};
use crate::stats::Times;
use crate::wire::RequestSeq;
use crate::wire::services::{Code, Margin, RequestId};

/// How many entries the heap of deadlines may have beyond twice the number of open requests. Above
/// that, the deadlines of finished requests are removed.
const SPARE_DEADLINES: usize = 1000;

/// Whether a request fits into the quota of open requests that a restricted client has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quota {
    Within,
    Exceeded,
}

/// The reply of a worker, or an error.
type Outcome = Result<Bytes, (Code, String)>;

/// A request of a client of this node.
#[derive(Debug)]
pub(super) struct Ask {
    /// The id of the request's current attempt.
    id: RequestId,
    client: ClientId,
    reply: Reply,
    service: Bytes,
    since: Time,
    /// The request's deadline.
    until: Time,
    /// How much earlier the requester gives up. The request stays open until its deadline, by
    /// which the service is judged.
    margin: Margin,
    /// A copy of the request's body, if the request may be retried.
    retry_body: Option<Bytes>,
    patient: Option<Patient>,
    /// The request to send instead if the service has no worker.
    fallback: Option<Box<Request>>,
    /// The node that picks this attempt's worker, usually the service's owner. `None` until sent.
    owner: Option<Instance>,
    /// When the request's current attempt was sent.
    sent: Time,
    /// The node of the worker that has the request.
    worker: Option<Instance>,
    /// The worker's node, if the request went there directly and skipped the owner.
    host: Option<Instance>,
    /// For a restricted client: its rule, and the size of the request's body, which counts towards
    /// that client's quota of bytes in open requests.
    share: Option<(Arc<ClientRule>, usize)>,
    /// If this is one worker's part of a request to all workers: the number of the whole request.
    survey: Option<RequestSeq>,
    /// Whether the requester is a socket behind a proxy, and has too many open requests.
    exceeds_proxy_limit: bool,
    /// Whether the requester has chosen a shorter deadline than the service has. A timeout then
    /// says nothing about the workers.
    has_short_deadline: bool,
}

/// All requests of this node's clients.
#[derive(Debug, Default)]
pub(super) struct Asks {
    /// The requests without a reply, by number.
    pub(super) open: HashMap<RequestSeq, Ask, FixedState>,
    /// The requests' deadlines, earliest first. Those of finished requests are removed lazily.
    deadlines: BinaryHeap<Reverse<(Time, RequestSeq)>>,
    pub(super) last: RequestSeq,
    /// The total size of the request bodies that are stored to be retried or sent to all workers.
    retry_bytes: usize,
    shares: Shares,
    pending: Pending,
    given_up: GivenUp,
    routes: Routes,
    searches: Searches,
    surveys: Surveys,
    pub(super) breakers: Breakers,
    pub(super) retries: Retries,
    /// The node is disconnecting its clients, and refuses new requests.
    pub(super) is_withdrawn: bool,
    /// The services for which this draining node already refuses its clients' new requests, because
    /// their workers at this node are about to be disconnected.
    pub(super) closed: BTreeSet<Bytes>,
    /// A histogram of the time from a request to its reply.
    pub(super) times: Times,
    /// The counts of answered and failed requests, for each service.
    pub(super) by_service: Asked,
}

impl Asks {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        let deadline = self.deadlines.peek().map(|Reverse((at, _))| *at);
        let all = [
            deadline,
            self.retries.next_deadline(),
            self.pending.next_tick,
            self.routes.shortcuts.next_deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Notes the node whose worker has got this attempt of a request. `None` means that the attempt
    /// has reached no worker after all.
    pub(super) fn set_worker(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        attempt: u8,
        node: Option<Instance>,
    ) {
        let Some(ask) = self.attempt(number, attempt) else {
            return;
        };
        ask.worker = node;
        // If the worker's node is not known to be alive, the request may be lost, so retry it or
        // ask which node has it. Do not fail it: that node may just be too new to be known here.
        if node.is_some_and(|it| it != context.me && !context.mesh.live().contains(&it)) {
            self.schedule_retry(context, number);
            self.start_search(context, [number]);
        }
    }

    /// The open request with this number, if `attempt` is its current attempt.
    fn attempt(&mut self, number: RequestSeq, attempt: u8) -> Option<&mut Ask> {
        let ask = self.open.get_mut(&number);
        ask.filter(|ask| ask.id.attempt == attempt)
    }

    /// Retries a request whose attempt has failed, or ends it with an error. Does nothing if the
    /// request has a newer attempt, or is finished.
    pub(super) fn fail_attempt(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        attempt: u8,
        code: Code,
        text: String,
    ) {
        let Some(ask) = self.attempt(number, attempt) else {
            return;
        };
        if ask.patient.is_some() && matches!(code, Code::NoWorker | Code::Busy) {
            return self.add_pending(context, number, Quota::Within);
        }
        if ask.survey.is_some() {
            return self.end(context, number, Err((code, text)));
        }

        let service = ask.service.clone();
        let sent = ask.sent;
        let is_lost = code == Code::WorkerLost;
        if is_lost {
            self.count_failure(context, &service, number, sent);
        }
        if (is_lost || attempt > 0) && self.schedule_retry(context, number) {
            return;
        }

        // If the request was retried, report `worker_lost` instead of the last error. That code
        // tells the client that an earlier attempt may have run.
        let failure = match attempt {
            0 => (code, text),
            _ => (
                Code::WorkerLost,
                format!("its workers were lost; at last: {text}"),
            ),
        };
        self.end(context, number, Err(failure));
    }

    fn count_failure(
        &mut self,
        context: &Context,
        service: &Bytes,
        number: RequestSeq,
        sent: Time,
    ) {
        let threshold = context.rule(service).breaker;
        self.breakers
            .count_failure(service, number, sent, threshold, context.now);
    }

    /// Ends a request with a reply or an error. Later outcomes of the request are ignored.
    pub(super) fn end(&mut self, context: &mut Context, number: RequestSeq, outcome: Outcome) {
        let Some(mut ask) = self.remove(context, number) else {
            return self.take_answer(context, number, &outcome.unwrap_or_default());
        };
        let code = outcome.as_ref().err().map(|(code, _)| *code);
        if code == Some(Code::NoWorker)
            && let Some(fallback) = ask.fallback.take()
        {
            return self.handle_request(context, ask.client, *fallback);
        }

        match code {
            Some(Code::Timeout) if ask.has_short_deadline => self
                .by_service
                .count_short_timeout(&ask.service, context.now),
            _ => self.by_service.count(&ask.service, code, context.now),
        }

        context.note(ask.id, Step::Ended(code));
        match outcome {
            outcome if ask.survey.is_some() => self.end_part(context, &ask, outcome),
            Ok(body) => {
                self.times.observe(context.now.saturating_sub(ask.since), 1);
                self.breakers.succeeded(&ask.service);
                self.given_up.note_reply(&ask.service);
                context.write(ask.client, &ask.reply.head(true), &body);
                self.send_pending(context, &ask.service, 1);
            }
            Err((code, text)) => {
                if let Some(client) = context.clients.get_mut(&ask.client) {
                    client.note_failure(ask.since);
                }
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

    /// Removes an open request.
    fn remove(&mut self, context: &mut Context, number: RequestSeq) -> Option<Ask> {
        let ask = self.open.remove(&number)?;
        self.open.shrink();
        self.release(&ask);
        invariant("only open requests count towards the limits", || {
            !self.open.is_empty() || self.retry_bytes + self.pending.bytes == 0
        });
        self.drop_old_deadlines();
        context.end_request(ask.client, &ask.reply.address);
        Some(ask)
    }

    /// A worker has failed a request. That counts as an answer, so the request is not retried, and
    /// the circuit breaker closes.
    pub(super) fn handle_failed(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        scope: Option<&Scope>,
        text: String,
    ) {
        let ask = self.open.get(&number);
        if let Some(ask) = ask.filter(|ask| scope.is_none_or(|it| it.allows(&ask.service))) {
            let service = ask.service.clone();
            self.breakers.succeeded(&service);
            self.end(context, number, Err((Code::Failed, text)));
            self.send_pending(context, &service, 1);
        }
    }

    /// Writes a partial reply to the requester, if it speaks Majordomo 0.2. Others get no parts.
    pub(super) fn write_partial(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        body: &Bytes,
    ) {
        if let Some(ask) = self.open.get_mut(&number)
            && let Form::Majordomo(format) = &ask.reply.form
            && format.version == Version::V2
        {
            // Drop the stored body, so that the request is never retried. A retry would send the
            // client this part of the reply again.
            self.retry_bytes -= ask.retry_body.take().map_or(0, |body| body.len());
            context.write(ask.client, &ask.reply.head(false), body);
        }
    }

    /// Passes on the reply of a worker with restricted rights. Ignores the reply unless `scope`,
    /// the services that the worker may serve, includes the request's service.
    pub(super) fn answer_within(
        &mut self,
        context: &mut Context,
        scope: &Scope,
        number: RequestSeq,
        body: Bytes,
        is_last: bool,
    ) {
        match self.open.get(&number) {
            Some(ask) if !scope.allows(&ask.service) => {}
            _ if is_last => self.end(context, number, Ok(body)),
            _ => self.write_partial(context, number, &body),
        }
    }

    /// Removes a finished request from the routing state, the byte counts and its client's quota.
    fn release(&mut self, ask: &Ask) {
        self.routes.forget(ask);
        self.pending.bytes -= ask.patient.as_ref().map_or(0, |it| it.body.len());
        if let Some((client, bytes)) = &ask.share {
            self.shares.remove(&client.name, &ask.service, *bytes);
        }
        self.retry_bytes -= ask.retry_body.as_ref().map_or(0, Bytes::len);
        if !self.surveys.is_empty() {
            let survey = self.surveys.remove(&ask.id.number);
            self.retry_bytes -= survey.map_or(0, |it| it.body.len());
        }
    }

    /// Pops the deadlines of finished requests from the top of the heap of deadlines. If the heap
    /// has grown too large, removes all deadlines of finished requests.
    fn drop_old_deadlines(&mut self) {
        if self.deadlines.len() > 2 * self.open.len() + SPARE_DEADLINES {
            let open = &self.open;
            self.deadlines
                .retain(|Reverse((_, number))| open.contains_key(number));
        }
        while let Some(Reverse((_, number))) = self.deadlines.peek()
            && !self.open.contains_key(number)
        {
            self.deadlines.pop();
        }
    }
}
