//! Takes the workers of a draining node out of service: first the slow ones, and then all.
//!
//! A program may have no worker on another host. So a paused worker returns while a client of this
//! node waits for its service.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Worker, Workers};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::services::context::Context;
use crate::services::timers::SLOW_REQUEST_AFTER;

/// Which workers get no more requests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pause {
    /// The workers with a slow request, if they have no credit left or have got that request since
    /// this time.
    SlowSince(Time),
    AllSince(Time),
}

/// The workers that a drain has paused.
///
/// Invariant: a paused worker still offers its service, but no owner has its registration.
#[derive(Debug, Default)]
pub(super) struct Leaving {
    has_begun: bool,
    /// The credit of each paused worker and service.
    paused: BTreeMap<ClientId, BTreeMap<Bytes, u32>>,
}

impl Leaving {
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// A worker registers. Returns whether the drain keeps it out of service.
    pub(super) fn holds_back(&mut self, client: ClientId, service: &Bytes, credit: u32) -> bool {
        let paused = self
            .paused
            .get_mut(&client)
            .and_then(|it| it.get_mut(service));
        paused.map(|it| *it = credit).is_some() || self.has_begun && client.is_internal()
    }

    /// Forgets that a worker is paused for `service`, or for all services if that is `None`.
    pub(super) fn forget(&mut self, client: ClientId, service: Option<&Bytes>) {
        match self.paused.get_mut(&client).zip(service) {
            Some((paused, service)) => drop(paused.remove(service)),
            None => drop(self.paused.remove(&client)),
        }
    }
}

impl Pause {
    fn applies(self, worker: &Worker, service: &Bytes, now: Time) -> bool {
        let Self::SlowSince(time) = self else {
            return true;
        };
        let is_blocked = worker.services[service].free_credit() == 0;
        let mut requests = worker.in_flight.values().filter(|it| it.service == service);
        requests.any(|it| now >= it.since + SLOW_REQUEST_AFTER && (is_blocked || it.since >= time))
    }
}

impl Workers {
    /// The node begins to drain. Edges move their workers to another node.
    pub(in crate::services) fn handle_leaving(&mut self, context: &mut Context) {
        self.leaving.has_begun = true;
        for client in Vec::from_iter(self.workers.range(ClientId::INTERNAL..).map(|it| *it.0)) {
            self.stop_all(context, client);
        }
    }

    /// A worker gets no more requests of any service.
    pub(in crate::services) fn stop_all(&mut self, context: &mut Context, client: ClientId) {
        self.leaving.forget(client, None);
        for service in Vec::from_iter(self.services_of(client).cloned()) {
            self.stop_serving(context, client, &service);
        }
    }

    /// When the workers got the requests that they have.
    pub(in crate::services) fn begin_times(&self) -> impl Iterator<Item = Time> {
        let requests = self.workers.values().flat_map(|it| it.in_flight.values());
        requests.map(|it| it.since)
    }

    /// Pauses workers, except those of the `needed` services.
    pub(in crate::services) fn pause(
        &mut self,
        context: &mut Context,
        pause: Pause,
        needed: &BTreeSet<Bytes>,
    ) {
        let (mut pausing, mut returning) = (Vec::new(), Vec::new());
        for (client, worker) in &self.workers {
            let services = worker.services.iter().filter(|it| !needed.contains(it.0));
            let due = services.filter(|it| pause.applies(worker, it.0, context.now));
            // A worker stays while a request to all workers waits for it, because that request
            // would fail.
            let due = due.filter(|it| !it.1.queue.iter().any(|it| it.is_pinned));
            pausing.extend(due.map(|(service, it)| (*client, service.clone(), it.credit)));
        }
        for (client, services) in &self.leaving.paused {
            let due = services.iter().filter(|it| needed.contains(it.0));
            returning.extend(due.map(|(service, credit)| (*client, service.clone(), *credit)));
        }
        for (client, service, credit) in pausing {
            self.stop_serving(context, client, &service);
            self.leaving
                .paused
                .entry(client)
                .or_default()
                .insert(service, credit);
        }
        for (client, service, credit) in returning {
            invariant("a paused worker is not registered", || {
                self.service(client, &service).is_none()
            });
            self.leaving.forget(client, Some(&service));
            self.serve(context, client, service, credit);
        }
    }

    /// The local services whose new requests a drain can refuse. A service stays open while another
    /// service works on a request from before `time`, because that worker may call it.
    pub(in crate::services) fn closing_services(&self, time: Time) -> BTreeSet<Bytes> {
        let requests = self.workers.values().flat_map(|it| it.in_flight.values());
        let busy = BTreeSet::from_iter(requests.filter(|it| it.since < time).map(|it| &it.service));
        let active = self.workers.values().flat_map(|it| it.services.keys());
        let all = active.chain(self.leaving.paused.values().flat_map(BTreeMap::keys));
        all.filter(|service| busy.iter().all(|it| it == service))
            .cloned()
            .collect()
    }

    /// Whether a worker still has a request of a service for which it is paused.
    pub(in crate::services) fn is_any_paused_busy(&self) -> bool {
        self.leaving.paused.iter().any(|(client, services)| {
            let mut requests = self
                .workers
                .get(client)
                .into_iter()
                .flat_map(|it| it.in_flight.values());
            requests.any(|it| services.contains_key(&it.service))
        })
    }
}
