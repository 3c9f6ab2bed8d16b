//! Checks of requests. Each has one outcome before its deadline, and its reply comes from a worker
//! that had it. If the service is not idempotent, only one worker gets the request. Without faults,
//! each request gets a reply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::ClientId;
use zmesh_core::wire::services::RequestId;

use super::Verdict::Violation;
use super::{Excuse, Kind, Planted, Watch};
use crate::sim::Time;
use crate::sim::patterns::requests::{MOST_REPORTS, PRICES, REPORTS, RISK};
use crate::sim::process::ProcessId;

/// How long a request counts towards the limit of its service. The owner learns a little later than
/// the requester that it is complete.
const COUNTED: Time = Duration::from_secs(2);

/// A client of a node.
type ClientAt = (ProcessId, ClientId);

#[derive(Debug)]
struct Request {
    requester: ClientAt,
    service: usize,
    /// Its number at the requester's node.
    number: u64,
    at: Time,
    /// Its deadline, by the clock of the requester's node.
    until: Time,
    /// Whether that node had an open circuit breaker for a service at this moment.
    had_open_breaker: bool,
    /// The workers that got it, with the number of previous attempts, if it is known.
    given: Vec<(Option<u8>, ClientAt)>,
    is_over: bool,
}

/// What the checks know about requests.
#[derive(Debug, Default)]
pub(super) struct Requests {
    requests: Vec<Request>,
    /// The tags of the requests to each node, in the order of their numbers there.
    asked: BTreeMap<ProcessId, Vec<u32>>,
    /// Requests without an outcome, by their deadline.
    open: BTreeSet<(ProcessId, Time, u32)>,
}

impl Watch {
    /// Notes a request that a client sends. Returns its tag.
    pub fn asked(
        &mut self,
        requester: ClientAt,
        service: usize,
        until: Time,
        had_open_breaker: bool,
    ) -> u32 {
        let tag = self.requests.requests.len() as u32;
        let asked = self.requests.asked.entry(requester.0).or_default();
        asked.push(tag);
        self.requests.requests.push(Request {
            requester,
            service,
            number: asked.len() as u64,
            at: self.now,
            until,
            had_open_breaker,
            given: Vec::new(),
            is_over: false,
        });
        self.requests.open.insert((requester.0, until, tag));
        self.counts.requests += 1;
        tag
    }

    /// Notes that a requester has disconnected, so it expects no more outcomes.
    pub fn requester_gone(&mut self, requester: ClientAt) {
        let Requests { requests, open, .. } = &mut self.requests;
        open.retain(|(_, _, tag)| requests[*tag as usize].requester != requester);
    }

    /// Checks a request that a worker gets. REP sockets get no id. Returns its tag, or `None` if it
    /// is invalid.
    pub fn check_delivery(
        &mut self,
        worker: ClientAt,
        id: Option<&[u8]>,
        body: &[Bytes],
    ) -> Option<u32> {
        let (tag, padding) = body.first()?.split_first_chunk()?;
        let tag = u32::from_be_bytes(*tag);
        let rest = padding.iter().chain(body.get(1)?);
        let intact = body.len() == 2 && rest.into_iter().all(|byte| *byte == tag as u8);
        let request = self.requests.requests.get_mut(tag as usize)?;
        let requester = self.mine.get(&request.requester.0)?.0;
        // A REP socket does not get the number of the attempt.
        let mut attempt = None;
        if let Some(id) = id {
            let id = RequestId::parse(id)?;
            if (id.requester, id.number) != (requester.0, request.number) {
                return None;
            }
            attempt = Some(id.attempt);
        }
        if !intact {
            return None;
        }
        let again = |(other, _): &(Option<u8>, ClientAt)| {
            request.service != PRICES || attempt.is_some() && *other == attempt
        };
        let is_again = request.given.iter().any(again);
        request.given.push((attempt, worker));
        if is_again {
            let text = format!("{worker:?} got request {tag} as the second worker: {request:?}");
            self.report(Kind::DeliveredTwice, text);
        }
        Some(tag)
    }

    /// The reply of a worker, if it sends one. It contains the tag and the worker.
    pub fn answer(&self, (process, client): ClientAt, tag: u32) -> Option<Vec<u8>> {
        let (tag, client) = match self.planted {
            Some(Planted::NoAnswer) if self.calm => return None,
            Some(Planted::MixedAnswer) => (tag ^ 1, client.0),
            Some(Planted::ForgedAnswer) => (tag, client.0 + 1),
            _ => (tag, client.0),
        };
        Some([tag, process.0, client].map(u32::to_be_bytes).concat())
    }

    /// Checks a reply that a requester gets, with the id that it had given to the request, if any.
    pub fn check_reply(&mut self, requester: ClientAt, name: Option<&Bytes>, body: &[Bytes]) {
        let numbers: Vec<u32> = match body {
            [body] => body
                .chunks(4)
                .flat_map(<[u8; 4]>::try_from)
                .map(u32::from_be_bytes)
                .collect(),
            _ => Vec::new(),
        };
        let [tag, process, client] = numbers[..] else {
            let text = format!("{requester:?} got a changed reply: {body:?}");
            return self.report(Kind::WrongAnswer, text);
        };
        if name.is_some_and(|name| name[..] != tag.to_be_bytes()) {
            let text = format!("{requester:?} got the reply to request {tag} for {name:?}");
            return self.report(Kind::WrongAnswer, text);
        }
        if !self.end_request(requester, tag) {
            return;
        }
        let request = &self.requests.requests[tag as usize];
        let worker = (ProcessId(process), ClientId(client));
        if !request.given.iter().any(|(_, it)| *it == worker) {
            let text = format!("{worker:?} answered request {tag}: {request:?}");
            self.report(Kind::WrongWorker, text);
        }
    }

    /// Checks an error that a requester gets. `id` is the id of the request, or the one that the
    /// requester had given.
    pub fn check_error(&mut self, requester: ClientAt, id: &Bytes, [code, text]: [&Bytes; 2]) {
        let tag = match RequestId::parse(id) {
            Some(id) => {
                let asked = self.requests.asked.get(&requester.0);
                asked.and_then(|tags| tags.get((id.number as usize).checked_sub(1)?).copied())
            }
            None => id[..].try_into().ok().map(u32::from_be_bytes),
        };
        let (Some(tag), true) = (tag, code != "bad_request") else {
            return self.refused(requester.0, &format!("{code:?} {text:?} {id:?}"));
        };
        self.counts.failed_requests += 1;
        if !self.end_request(requester, tag) {
            return;
        }
        let request = &self.requests.requests[tag as usize];
        let may_be_busy = match request.service {
            RISK => request.had_open_breaker,
            REPORTS => self.has_many_reports(),
            _ => false,
        };
        let is_old = !self.calm || request.at <= self.calm_at;
        let verdict = Violation
            .unless(code == "busy" && may_be_busy, Excuse::ServiceBusy)
            .unless(is_old, Excuse::ErrorDuringFaults);
        self.judge(Kind::Unanswered, verdict, |watch| {
            let request = &watch.requests.requests[tag as usize];
            format!("{code:?} {text:?} for {request:?}")
        });
    }

    fn has_many_reports(&self) -> bool {
        let is_new = |it: &&Request| it.at + COUNTED >= self.now;
        let lately = self.requests.requests.iter().rev().take_while(is_new);
        let reports = lately.filter(|it| it.service == REPORTS);
        reports.count() > MOST_REPORTS as usize
    }

    /// Notes an outcome. Returns `false` if the request is not this requester's, or already had
    /// one.
    fn end_request(&mut self, requester: ClientAt, tag: u32) -> bool {
        let request = self.requests.requests.get_mut(tag as usize);
        let Some(request) = request.filter(|it| it.requester == requester) else {
            let text =
                format!("{requester:?} got the outcome of request {tag}, of another requester");
            self.report(Kind::WrongAnswer, text);
            return false;
        };
        let again = self.planted == Some(Planted::SecondOutcome);
        if std::mem::replace(&mut request.is_over, true) || again {
            let text = format!("second outcome of request {tag}: {request:?}");
            self.report(Kind::Outcomes, text);
            return false;
        }
        self.requests
            .open
            .remove(&(requester.0, request.until, tag));
        true
    }

    /// Checks that no request at this node has passed its deadline without an outcome. `now` is the
    /// time on the node's clock.
    pub fn check_open(&mut self, process: ProcessId, now: Time) {
        let first = (process, Time::ZERO, 0);
        while let Some(late) = self
            .requests
            .open
            .range(first..(process, now, 0))
            .next()
            .copied()
        {
            self.requests.open.remove(&late);
            let request = &self.requests.requests[late.2 as usize];
            let text = format!("request {} has no outcome: {request:?}", late.2);
            self.report(Kind::Overdue, text);
        }
    }
}
