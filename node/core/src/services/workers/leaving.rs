//! Pauses the workers of a draining node, so that they get no new requests: first those with slow
//! requests, and then all.
//!
//! A service may have no worker at another node. So a paused worker gets requests again while a
//! client of this node waits for a reply from its service.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{InFlight, Worker, Workers};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::services::client::Client;
use crate::services::context::Context;
use crate::services::timers::SLOW_REQUEST_AFTER;

/// Selects the workers to which a draining node stops giving requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    /// No worker is paused, and those that were paused resume.
    Nobody,
    /// Only the workers that have had a request for at least `SLOW_REQUEST_AFTER`. If a worker
    /// still has free credit, only the requests that it got since the given time count.
    SlowSince(Time),
    AllSince(Time),
}

/// The workers that this node has paused because it drains: they get no new requests.
///
/// Invariant: a paused worker still offers its service, but is not registered at the service's
/// owner.
#[derive(Debug, Default)]
pub(super) struct Leaving {
    has_begun: bool,
    /// For each worker that the drain has paused: its services, each with the credit to register
    /// again if the worker resumes.
    paused: BTreeMap<ClientId, BTreeMap<Bytes, u32>>,
}

impl Leaving {
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Returns whether a worker's registration must be ignored because the drain has paused it. If
    /// so, stores `credit` in case it resumes.
    pub(super) fn holds_back(&mut self, client: ClientId, service: &Bytes, credit: u32) -> bool {
        let paused = self
            .paused
            .get_mut(&client)
            .and_then(|it| it.get_mut(service));
        let Some(paused_credit) = paused else {
            return false;
        };

        *paused_credit = credit;
        true
    }

    /// Removes a worker from the list of those that the drain has paused, without registering it
    /// again. This applies to `service`, or to all its services if that is `None`.
    pub(super) fn forget(&mut self, client: ClientId, service: Option<&Bytes>) {
        match (self.paused.get_mut(&client), service) {
            (Some(paused), Some(service)) => {
                paused.remove(service);
            }
            _ => {
                self.paused.remove(&client);
            }
        }
    }
}

impl Pause {
    fn applies(self, worker: &Worker, service: &Bytes, now: Time) -> bool {
        let Self::SlowSince(time) = self else {
            return self != Self::Nobody;
        };
        let is_blocked = worker.services[service].free_credit() == 0;
        worker
            .in_flight
            .values()
            .filter(|it| it.service == service)
            .any(|it| now >= it.since + SLOW_REQUEST_AFTER && (is_blocked || it.since >= time))
    }
}

impl Workers {
    pub(in crate::services) fn handle_leaving(&mut self) {
        self.leaving.has_begun = true;
    }

    /// The workers that a drain pauses. Those of an edge go on until it has moved to another node.
    fn pausable(&self) -> impl Iterator<Item = (&ClientId, &Worker)> {
        self.workers.range(..ClientId::INTERNAL)
    }

    /// Deregisters a worker from all its services. It can still answer the requests that it has.
    pub(in crate::services) fn stop_all(&mut self, context: &mut Context, client: ClientId) {
        self.leaving.forget(client, None);
        for service in self.services_of(client).cloned().collect::<Vec<_>>() {
            self.stop_serving(context, client, &service);
        }
    }

    /// For each request at a worker that a drain waits for, the time when the worker got it.
    pub(in crate::services) fn begin_times(&self, context: &Context) -> impl Iterator<Item = Time> {
        self.all_awaited(context).map(|it| it.since)
    }

    /// The number of requests at this node's workers and gates that a drain waits for.
    pub(in crate::services) fn count_awaited(&self, context: &Context) -> usize {
        self.all_awaited(context).count() + self.held_at_gates()
    }

    pub(in crate::services) fn is_awaited(&self, context: &Context, client: ClientId) -> bool {
        let worker = context.dialed_worker(client).unwrap_or(client);
        self.awaited_requests(context, worker).next().is_some()
    }

    fn all_awaited(&self, context: &Context) -> impl Iterator<Item = &InFlight> {
        self.workers
            .keys()
            .flat_map(move |it| self.awaited_requests(context, *it))
    }

    /// The requests of a worker that a drain waits for. After its deadline, a request has got an
    /// error, so nobody needs its reply.
    fn awaited_requests(
        &self,
        context: &Context,
        client: ClientId,
    ) -> impl Iterator<Item = &InFlight> {
        let must_reply = context
            .clients
            .get(&client)
            .is_some_and(Client::must_reply_here);
        self.workers
            .get(&client)
            .into_iter()
            .flat_map(|it| it.in_flight.values())
            .filter(move |it| must_reply || context.now < it.until)
    }

    /// In a drain, stops giving requests to the workers that `pause` selects. `needed` has the
    /// services for whose replies this node's clients still wait. Their workers are not paused, and
    /// resume if they were.
    pub(in crate::services) fn pause(
        &mut self,
        context: &mut Context,
        pause: Pause,
        needed: &BTreeSet<Bytes>,
    ) {
        let mut pausing = Vec::new();
        let mut resuming = Vec::new();
        for (client, worker) in self.pausable() {
            let due = worker
                .services
                .iter()
                .filter(|(service, _)| !needed.contains(*service))
                .filter(|(service, _)| pause.applies(worker, service, context.now));
            // Do not pause a worker while a request addressed to all workers is queued for it. No
            // other worker can take that request over, so it would fail.
            let due = due.filter(|(_, served)| !served.queue.iter().any(|it| it.is_pinned));
            pausing.extend(due.map(|(service, it)| (*client, service.clone(), it.credit)));
        }

        for (client, services) in &self.leaving.paused {
            let due = services
                .iter()
                .filter(|(service, _)| pause == Pause::Nobody || needed.contains(*service));
            resuming.extend(due.map(|(service, credit)| (*client, service.clone(), *credit)));
        }

        for (client, service, credit) in pausing {
            self.stop_serving(context, client, &service);
            self.leaving
                .paused
                .entry(client)
                .or_default()
                .insert(service, credit);
        }

        for (client, service, credit) in resuming {
            invariant("a paused worker is not registered", || {
                self.service(client, &service).is_none()
            });
            self.leaving.forget(client, Some(&service));
            self.serve(context, client, service, credit);
        }
    }

    /// The services of this node's workers for which the draining node can refuse new requests. A
    /// service is left out while a local worker of another service still has a request from before
    /// `time`. That worker may need to call the service to finish its request.
    pub(in crate::services) fn closing_services(
        &self,
        context: &Context,
        time: Time,
    ) -> BTreeSet<Bytes> {
        let requests = self.all_awaited(context);
        let busy: BTreeSet<_> = requests
            .filter(|it| it.since < time)
            .map(|it| &it.service)
            .collect();
        self.pausable()
            .flat_map(|(_, worker)| worker.services.keys())
            .chain(self.leaving.paused.values().flat_map(BTreeMap::keys))
            .filter(|service| busy.iter().all(|it| it == service))
            .cloned()
            .collect()
    }

    /// Whether any worker that the drain has paused for a service is still working on a request of
    /// that service.
    pub(in crate::services) fn is_any_paused_busy(&self, context: &Context) -> bool {
        self.leaving.paused.iter().any(|(client, services)| {
            let mut requests = self.awaited_requests(context, *client);
            requests.any(|it| services.contains_key(&it.service))
        })
    }
}
