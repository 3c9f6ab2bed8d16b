//! Takes a client's new request, or refuses it because of a limit or an open circuit breaker.

use std::cmp::Reverse;

use bytes::Bytes;

use super::breaker::Verdict;
use super::patient::Patient;
use super::{Ask, Asks, Quota};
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
    pub(in crate::services) fn handle_request(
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
        let (number, quota) = self.add(context, client, request, may_retry);
        let ask = &self.open[&number];
        if ask.patient.is_some() && !self.is_withdrawn {
            // A client without deadlines cannot receive errors, so never refuse its request. Let it
            // wait here if the client exceeds its quota, or if earlier requests already wait.
            if quota == Quota::Exceeded || self.pending.has(&ask.service) {
                self.add_pending(context, number, quota)
            } else {
                self.send_patient(context, number, body)
            }
        } else {
            let checks_breaker = true;
            if self.admit(context, number, quota, checks_breaker) {
                self.send(number, body);
            }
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
        let may_retry = false;
        let (number, quota) = self.add(context, client, request, may_retry);
        // Skip the service's circuit breaker: even while it is open, some workers may be healthy.
        let checks_breaker = false;
        if self.admit(context, number, quota, checks_breaker) {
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
    ) -> (RequestSeq, Quota) {
        let Request {
            reply,
            service,
            body,
            deadline,
            fallback,
        } = request;

        let service = context.compact_name(&service);
        self.last += 1;
        let number = self.last;
        invariant("each request has a new number", || {
            !self.open.contains_key(&number)
        });

        let state = context.clients.get_mut(&client);
        let restricted = state.as_ref().and_then(|it| it.rule.clone());
        let timeout = state.as_ref().and_then(|it| it.timeout);
        let in_flight = state.map_or(0, |it| it.begin_request(&reply.address, Some(number)));
        let exceeds_proxy_limit =
            !reply.address.is_empty() && in_flight > context.limits.proxied_in_flight;
        let rule = context.rule(&service);
        let patient = reply.is_patient().then(|| Patient::new(compact(&body)));
        let is_patient = patient.is_some();
        self.pending.bytes += patient.as_ref().map_or(0, |it| it.body.len());

        let duration = deadline.unwrap_or(rule.deadline);
        let until = context.now + if is_patient { ENDLESS } else { duration };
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
            margin: timeout.map_or(Margin::NONE, |it| Margin::between(it, duration)),
            retry_body,
            patient,
            fallback,
            owner: None,
            sent: context.now,
            worker: None,
            host: None,
            share: restricted.map(|it| (it, body.len())),
            survey: None,
            exceeds_proxy_limit,
            has_short_deadline: duration < rule.deadline,
        };

        let mut quota = Quota::Within;
        if let Some((client, bytes)) = &ask.share {
            let fits = self.shares.add(
                &client.name,
                &service,
                *bytes,
                rule.in_flight,
                &context.limits,
            );
            if !fits {
                quota = Quota::Exceeded;
            }
        }
        self.open.insert(number, ask);
        (number, quota)
    }

    /// Starts a new request's timer, and checks the limits on open requests. With `checks_breaker`,
    /// also checks the service's circuit breaker. Returns `false` if it has refused the request.
    fn admit(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        quota: Quota,
        checks_breaker: bool,
    ) -> bool {
        let ask = &self.open[&number];
        self.deadlines.push(Reverse((ask.until, number)));
        let refused = if ask.exceeds_proxy_limit {
            Some("this socket has too many requests that wait: ask later".into())
        } else if quota == Quota::Exceeded {
            Some("this client has too many requests in flight: ask later".into())
        } else if self.open.len() > context.limits.node_in_flight {
            Some("this node has too many requests that wait: ask later".into())
        } else if self.is_withdrawn || self.closed.contains(&ask.service) {
            Some("this node is about to stop: ask another one".into())
        } else if checks_breaker {
            self.check_breaker(context, number)
        } else {
            None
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
