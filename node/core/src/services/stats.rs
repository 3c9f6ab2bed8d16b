//! Statistics of services, and the trace of what has happened to each request at this node.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{AskedStats, Failing, Services};
use crate::memory::Usage;
use crate::mesh::{ClientId, Instance, Time};
use crate::stats::Times;
use crate::wire::services::{Code, RequestId};

/// This node's statistics of request/reply: totals since its start, and current counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// How long replies took, for requests of this node's clients.
    pub answered: Times,
    /// Failed requests of this node's clients, by [`Code`].
    pub failed: [u64; Code::ALL.len()],
    /// The number of requests of this node's clients that still wait for their reply.
    pub in_flight: usize,
    /// How many times this node has retried a request of its clients.
    pub retries: u64,
    /// Services with an open circuit breaker.
    pub breakers_open: usize,
    /// Services that this node owns.
    pub services: usize,
    /// Requests that wait here for a worker.
    pub waiting: usize,
    /// Clients of this node that are workers.
    pub workers: usize,
}

/// A service, as its owner sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceStats {
    /// The service's name.
    pub name: Bytes,
    /// Requests that wait for a worker.
    pub waiting: usize,
    /// The service's workers.
    pub workers: Vec<WorkerStats>,
}

/// A worker, as the owner of a service sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerStats {
    /// The worker's node.
    pub node: Instance,
    /// The worker's connection at its node.
    pub client: ClientId,
    /// The worker's credit: how many requests it can have at a time.
    pub credit: u32,
    /// Requests that the worker has in flight.
    pub outstanding: u32,
}

/// An event in the life of a request: its time, the id of the request or retry, and what happened.
pub type TracedStep = (Time, RequestId, Step);

/// An event in the life of a request, which a node records so that the request can be traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The requester's node has sent the request. The value is the service's owner, or the
    /// requester's node itself if the request has skipped the owner.
    Asked(Instance),
    /// The owner has no free worker for the request.
    Waits,
    /// The request was assigned to a worker at the given node.
    Given(Instance),
    /// The worker's node wrote the request to the worker.
    Handed(ClientId),
    /// The worker answered the request.
    Answered(ClientId),
    /// The requester got the reply, or an error.
    Ended(Option<Code>),
}

/// The buffers of requests at a node, without those of its links, in multiples of `Limits::bytes`:
/// for workers, for retries, for held requests, and two for those without a deadline.
const REQUEST_BUFFERS: usize = 5;

/// A request without a deadline that has no reply yet.
#[derive(Clone, Debug)]
pub struct WaitingRequest {
    /// The name of its service.
    pub service: Bytes,
    /// The client that waits for the reply. `None` if callers keep giving up and disconnecting.
    pub caller: Option<ClientId>,
    /// For how long it has waited.
    pub age: Time,
}

impl Services {
    /// The memory of requests and replies. `unread` is that of the clients' reply queues.
    pub(crate) fn tables(&self, unread: usize) -> [Usage; 3] {
        let context = &self.context;
        let budgets = self.context.budgets;
        let peers = context.mesh.live();
        let on_links: usize = peers.iter().map(|it| context.links.bytes(*it)).sum();
        let requests = self.pools.bytes + self.asks.stored_bytes() + on_links;
        let buffers = REQUEST_BUFFERS + peers.len();
        let max_request_bytes = context.limits.bytes.saturating_mul(buffers);
        let replies = unread + self.gets.collected_bytes();
        [
            Usage::new("pages", self.reads.page_bytes(), budgets.page_bytes()),
            Usage::new("replies", replies, budgets.reply_bytes()),
            Usage::new("requests", requests, max_request_bytes),
        ]
    }

    /// How many reads of this node's followers were answered with a gap.
    pub fn follower_gaps(&self) -> u64 {
        self.reads.gaps()
    }

    /// How many of this node's clients wait for the next messages of a topic.
    pub fn followers_of(&self, topic: &[u8]) -> usize {
        let reads = self
            .reads
            .followed()
            .filter(|(_, followed)| *followed == topic);
        reads
            .map(|(client, _)| client)
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// The topics for whose next messages a client waits.
    pub fn followed_by(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.reads.topics_of(client).map(|it| &it[..])
    }

    /// The statistics of up to `max` services that this node owns, sorted by name.
    pub fn list(&self, max: usize) -> Vec<ServiceStats> {
        self.pools.list(max)
    }

    /// Of the services that this node owns, the `max` with the most requests in flight.
    pub fn busiest(&self, max: usize) -> Vec<ServiceStats> {
        self.pools.busiest(max)
    }

    /// Statistics of the requests that this node's clients have sent, by service. Lists only the
    /// `max` services with the most requests.
    pub fn asked(&self, max: usize, now: Time) -> Vec<AskedStats> {
        self.asks.by_service.list(max, now)
    }

    /// The services for which the requests of this node's clients are failing, sorted by name.
    pub fn failing(&self, now: Time) -> Vec<Failing> {
        let has_rule = |name: &[u8]| self.context.rule(name).name.as_bytes() == name;
        let pending = self.asks.pending_since();
        self.asks.by_service.failing(has_rule, &pending, now)
    }

    /// For each service, the oldest request without a deadline whose client waits, and for how long
    /// callers have given up on it.
    pub fn waiting_requests(&self, now: Time) -> impl Iterator<Item = WaitingRequest> {
        let oldest = self.asks.awaited_since(&self.context).into_iter();
        let open = oldest.map(move |(service, (since, caller))| WaitingRequest {
            service: service.clone(),
            caller: Some(caller),
            age: now.saturating_sub(since),
        });
        let given_up = self.asks.given_up(now);
        open.chain(given_up.map(|(service, age)| WaitingRequest {
            service: service.clone(),
            caller: None,
            age,
        }))
    }

    /// For each client that gets no errors: its oldest open request, or else its last request if
    /// that has failed. Such a client may not expect a reply.
    pub fn unanswered_requests(&self, now: Time) -> impl Iterator<Item = WaitingRequest> {
        let open = self.asks.oldest_by_client();
        self.context.clients.iter().filter_map(move |(id, client)| {
            let since = open.get(id).copied().or(client.unanswered_since)?;
            let age = now.saturating_sub(since);
            Some(WaitingRequest {
                service: client.target.as_ref()?.service.clone(),
                caller: Some(*id),
                age,
            })
        })
    }

    /// The time after which other requests to this service fail.
    pub fn deadline_of(&self, service: &[u8]) -> Time {
        self.context.rule(service).deadline
    }

    /// This node's statistics of request/reply, summed over all services.
    pub fn stats(&self) -> Stats {
        Stats {
            answered: self.asks.times.clone(),
            failed: self.context.failed,
            in_flight: self.asks.open.len(),
            retries: self.asks.retries.count,
            breakers_open: self.asks.breakers.open(),
            services: self.pools.len(),
            waiting: self.pools.waiting() + self.asks.held(),
            workers: self.workers.len(),
        }
    }

    /// The services that a client offers, sorted by name.
    pub fn services_of(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.workers.services_of(client).map(|it| &it[..])
    }

    /// The trace of a request: the events that this node still remembers of it and of its retries,
    /// oldest first.
    pub fn steps_of(&self, id: RequestId) -> Vec<TracedStep> {
        let same = |other: &RequestId| other.requester == id.requester && other.number == id.number;
        self.context
            .steps
            .iter()
            .filter(|(_, other, _)| same(other))
            .copied()
            .collect()
    }
}
