//! Takes a client's new request, or refuses it because of a limit or an open circuit breaker.

use std::cmp::Reverse;

use bytes::Bytes;

use super::breaker::Verdict;
use super::patient::Patient;
use super::{Ask, Asks};
use crate::command::Refusal;
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::ClientId;
use crate::services::context::Context;
use crate::services::timers::ENDLESS;
use crate::services::verbs::Request;
use crate::wire::RequestSeq;
use crate::wire::services::{Code, Margin, RequestId};

impl Asks {
    /// Accepts a client's request and sends it towards a worker, or refuses it with an error.
    pub(in crate::services) fn ask(
        &mut self,
        context: &mut Context,
        client: ClientId,
        request: Request,
    ) {
        let rule = context.rule(&request.service);
        if let Some(text) = request.deadline.and_then(|it| rule.refuses_deadline(it)) {
            let reply = request.reply;
            return context.refuse(client, &Refusal { reply, text });
        }

        let body = request.body.clone();
        let may_retry = rule.idempotent;
        let (number, is_greedy) = self.add(context, client, request, may_retry);
        let ask = &self.open[&number];
        if ask.patient.is_some() && !self.is_withdrawn {
            // A client without deadlines cannot receive errors, so never refuse its request. Let it
            // wait here if the client exceeds its quota, or if earlier requests already wait.
            if is_greedy || self.pending.has(&ask.service) {
                self.add_pending(context, number, is_greedy)
            } else {
                self.send_patient(context, number, body)
            }
        } else if self.admit(context, number, is_greedy, true) {
            self.send(number, body);
        }
    }

    /// A client sends a request to all workers of a service.
    pub(in crate::services) fn ask_all(
        &mut self,
        context: &mut Context,
        client: ClientId,
        request: Request,
    ) {
        let body = request.body.clone();
        let (number, is_greedy) = self.add(context, client, request, false);
        // Skip the service's circuit breaker: even while it is open, some workers may be healthy.
        if self.admit(context, number, is_greedy, false) {
            self.begin_survey(context, number, &body);
        }
    }

    /// Stores a new request. Returns its number, and whether it exceeds the quota of open requests
    /// that a restricted client has.
    fn add(
        &mut self,
        context: &mut Context,
        client: ClientId,
        request: Request,
        may_retry: bool,
    ) -> (RequestSeq, bool) {
        let Request {
            reply,
            service,
            body,
            deadline,
            otherwise,
        } = request;

        let service = context.compact_name(&service);
        self.last += 1;
        let number = self.last;
        invariant("each request has a new number", || {
            !self.open.contains_key(&number)
        });

        let asking = context.clients.get_mut(&client);
        let restricted = asking.as_ref().and_then(|it| it.rule.clone());
        let timeout = asking.as_ref().and_then(|it| it.timeout);
        let in_flight = asking.map_or(0, |it| it.begin(&reply.address, Some(number)));
        let is_over = !reply.address.is_empty() && in_flight > context.limits.proxied_in_flight;
        let rule = context.rule(&service);
        let patient = reply.is_patient().then(|| Patient::new(compact(&body)));
        let is_patient = patient.is_some();
        self.pending.bytes += patient.as_ref().map_or(0, |it| it.body.len());

        let time = deadline.unwrap_or(rule.deadline);
        let until = context.now + if is_patient { ENDLESS } else { time };
        let may_keep = may_retry && self.retry_bytes + body.len() <= context.limits.bytes;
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
            margin: timeout.map_or(Margin::NONE, |it| Margin::between(it, time)),
            retry_body,
            patient,
            otherwise,
            owner: None,
            sent: context.now,
            worker: None,
            host: None,
            share: restricted.map(|it| (it, body.len())),
            survey: None,
            is_over,
            is_hasty: time < rule.deadline,
        };

        let is_greedy = ask.share.as_ref().is_some_and(|(client, bytes)| {
            let request = (&service, *bytes);
            !self
                .shares
                .add(&client.name, request, rule.in_flight, &context.limits)
        });
        self.open.insert(number, ask);
        (number, is_greedy)
    }

    /// Starts a new request's timer, and checks the limits on open requests. With `breaks`, also
    /// checks the service's circuit breaker. Returns `false` if it has refused the request.
    fn admit(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        is_greedy: bool,
        breaks: bool,
    ) -> bool {
        let ask = &self.open[&number];
        self.deadlines.push(Reverse((ask.until, number)));
        let refused = if ask.is_over {
            Some("this socket has too many requests that wait: ask later".into())
        } else if is_greedy {
            Some("this client has too many requests in flight: ask later".into())
        } else if self.open.len() > context.limits.node_in_flight {
            Some("this node has too many requests that wait: ask later".into())
        } else if self.is_withdrawn || self.closed.contains(&ask.service) {
            Some("this node is about to stop: ask another one".into())
        } else {
            breaks
                .then(|| self.check_breaker(context, number))
                .flatten()
        };
        let Some(text) = refused else {
            return true;
        };
        self.end(context, number, Err((Code::Busy, text)));
        false
    }

    /// Why the circuit breaker refuses a new request, if it does.
    fn check_breaker(&mut self, context: &Context, number: RequestSeq) -> Option<String> {
        let service = &self.open[&number].service;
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
}
