//! Finds the requests without a deadline that were lost with a third node, and sends them again.
//!
//! Such a request must not run twice. So a worker's node asks the requester's node for *clearance*
//! before it runs the first, and is then known as a *host* of the service. A search asks all hosts
//! for their requests, and raises their *fence*: a request up to that number needs a clearance if
//! it still arrives. A request that no host has cannot have run, because its reply would have come
//! first.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Ask, Asks};
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{RequestId, Waiting};

/// For each service that this node's endpoints call: the nodes that may run its requests, and the
/// current search for lost requests.
///
/// Invariant: no request with a number above `fence` was sent again after a search.
#[derive(Debug, Default)]
pub(super) struct Searches {
    hosts: BTreeMap<Bytes, BTreeSet<Instance>>,
    open: BTreeMap<Bytes, Search>,
    fence: RequestSeq,
}

#[derive(Debug, Default)]
struct Search {
    fence: RequestSeq,
    awaited: BTreeSet<Instance>,
    missing: BTreeSet<RequestId>,
}

impl Ask {
    fn is_sent_patiently(&self) -> bool {
        self.patient.is_some() && self.owner.is_some()
    }

    fn may_have_run(&self) -> bool {
        self.patient.as_ref().is_none_or(|it| it.may_have_run)
    }
}

impl Asks {
    /// A worker's node asks whether it may run a request.
    pub(in crate::services) fn decide_clearance(
        &mut self,
        context: &mut Context,
        from: Instance,
        id: RequestId,
        service: Bytes,
    ) {
        let Searches { hosts, open, fence } = &mut self.searches;
        hosts.entry(service.clone()).or_default().insert(from);
        if let Some(search) = open.get_mut(&service) {
            search.missing.remove(&id);
        }
        // Allow only the current attempt of an open request. If the requester has left, the request
        // still runs, as in plain ZeroMQ, unless a search may have resent it.
        let ask = self.open.get(&id.number);
        let (is_granted, fence) = (ask.map_or(id.number > *fence, |it| it.id == id), *fence);
        context.tell(
            from,
            Waiting::Clearance {
                id,
                service,
                is_granted,
                fence,
            },
        );
    }

    /// Node `from` has forwarded a request without a deadline to node `to`, which may already be
    /// dead.
    pub(in crate::services) fn handle_passed_on(
        &mut self,
        context: &mut Context,
        from: Instance,
        id: RequestId,
        to: Instance,
    ) {
        if let Some(ask) = self.attempt(id.number, id.attempt)
            && let Some(patient) = &mut ask.patient
        {
            // Forget the worker's node if that node has returned the request, so that its death
            // does not fail the request.
            ask.worker.take_if(|it| *it == from);
            patient.is_passed_on = true;
            if !context.mesh.is_live(to) {
                self.search(context, [id.number]);
            }
        }
    }

    /// Searches for the requests that another node may have lost on their way to node `to`.
    pub(in crate::services) fn handle_interrupted(&mut self, context: &mut Context, to: Instance) {
        let unsure = self.attempts(|ask| {
            ask.worker == Some(to) || ask.patient.as_ref().is_some_and(|it| it.is_passed_on)
        });
        self.search(context, unsure.into_iter().map(|it| it.number));
    }

    /// Searches for the requests whose path includes a `lost` node, which has gone or has lost
    /// messages.
    pub(in crate::services) fn search_after(
        &mut self,
        context: &mut Context,
        lost: &BTreeSet<Instance>,
    ) {
        let (mesh, hosts) = (&context.mesh, &mut self.searches.hosts);
        let open = std::mem::take(&mut self.searches.open).into_values();
        let mut numbers = BTreeSet::from_iter(open.flat_map(|it| it.missing).map(|it| it.number));
        for (number, ask) in &mut self.open {
            if let Some(patient) = &mut ask.patient {
                let hosts = hosts.get(&ask.service);
                patient.may_have_run |= hosts.is_some_and(|it| !it.is_disjoint(lost));
                let mut way = ask.owner.iter().chain(&ask.worker);
                if patient.is_passed_on || way.any(|it| lost.contains(it)) {
                    // Assume that the request was forwarded to another node, because the report of
                    // that may be among the lost messages.
                    patient.is_passed_on = true;
                    numbers.insert(*number);
                }
            }
        }
        hosts.retain(|_, nodes| {
            nodes.retain(|it| mesh.is_live(*it) || mesh.is_cut_off_from(*it));
            !nodes.is_empty()
        });
        self.search(context, numbers);
    }

    /// Asks the nodes that could have these requests whether they do. Requests with a deadline are
    /// skipped.
    pub(super) fn search(
        &mut self,
        context: &mut Context,
        numbers: impl IntoIterator<Item = RequestSeq>,
    ) {
        let mut services = BTreeSet::new();
        for number in numbers {
            let Some(ask) = self.open.get(&number).filter(|it| it.is_sent_patiently()) else {
                continue;
            };
            let mut hosts = self.searches.hosts.get(&ask.service).into_iter().flatten();
            if ask.may_have_run() || hosts.any(|it| !context.mesh.is_live(*it)) {
                self.doubt(context, number);
            } else {
                let search = self.searches.open.entry(ask.service.clone()).or_default();
                search.missing.insert(ask.id);
                services.insert(ask.service.clone());
            }
        }
        for service in services {
            self.last += 1;
            let (fence, searches) = (self.last, &mut self.searches);
            invariant("each search raises the fence", || fence > searches.fence);
            let search = searches.open.entry(service.clone()).or_default();
            (searches.fence, search.fence) = (fence, fence);
            search.awaited = searches.hosts.get(&service).cloned().unwrap_or_default();
            // Also ask this node, whose workers run its requests without asking first. And ask the
            // owner, so that requests that wait there are not resent and keep their turn.
            search
                .awaited
                .extend([context.me, context.owner_of(&service)]);
            for node in &search.awaited {
                let service = service.clone();
                context.tell(*node, Waiting::Search { service, fence });
            }
        }
    }

    /// A node has answered a search. After the last answer, the missing requests are sent again.
    pub(in crate::services) fn handle_found(
        &mut self,
        context: &Context,
        from: Instance,
        service: &Bytes,
        fence: RequestSeq,
        found: Option<Vec<RequestId>>,
    ) {
        let search = self.searches.open.get_mut(service);
        let Some(search) = search.filter(|it| it.fence == fence) else {
            return;
        };
        search.awaited.remove(&from);
        for id in found.iter().flatten() {
            search.missing.remove(id);
        }
        if found.is_some() && !search.awaited.is_empty() {
            return;
        }
        for id in self
            .searches
            .open
            .remove(service)
            .unwrap_or_default()
            .missing
        {
            let ask = self.attempt(id.number, id.attempt);
            match ask.filter(|it| it.is_sent_patiently()) {
                Some(ask) if found.is_some() && !ask.may_have_run() && id.attempt < u8::MAX => {
                    ask.id.attempt += 1;
                    self.add_pending(context, id.number, false);
                }
                Some(_) => self.doubt(context, id.number),
                None => {}
            }
        }
    }
}
