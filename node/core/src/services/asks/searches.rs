//! Finds the requests without a deadline that were lost on their way to a worker, such as with the
//! service's owner, and sends them again.
//!
//! Such a request must not run twice. So a worker's node asks the requester's node for permission
//! (*clearance*) before it runs the first request from there. The requester's node then knows it as
//! a *host* of the service.
//!
//! A search asks all hosts which requests they have. It also gives them a request number, the
//! *fence*: a request up to that number that arrives later needs its own clearance. An unanswered
//! request that no host has cannot have run, because its reply would have arrived before the host's
//! answer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Ask, Asks, Quota};
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{RequestId, Waiting};

/// The state for finding lost requests that have no deadline. For each service, it has the nodes
/// whose workers may run this node's requests, and the current search among those nodes.
///
/// Invariant: searches have only resent requests with numbers up to `fence`.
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
    /// Answers node `from`, which asks whether its worker may run a request without a deadline.
    /// Also remembers that node, so that later searches for lost requests of `service` ask it.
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

        // Permit only the current attempt, so that a resent request does not run twice. If the
        // requester has disconnected, still permit the request, as plain ZeroMQ would run it. The
        // exception is a number up to `fence`, because such a request may have been resent.
        let ask = self.open.get(&id.number);
        let is_granted = ask.map_or(id.number > *fence, |it| it.id == id);
        let fence = *fence;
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

    /// Records that node `from` has forwarded a request without a deadline to node `to`. If `to` is
    /// already dead, starts a search to find out whether the request is lost.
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
            // If `from` is recorded as the node of the request's worker, clear that. It no longer
            // has the request, so its death must not fail the request.
            ask.worker.take_if(|it| *it == from);
            patient.is_passed_on = true;
            if !context.mesh.is_live(to) {
                self.start_search(context, [id.number]);
            }
        }
    }

    /// Handles a peer's notice that requests which it forwarded to node `to` may be lost. Starts a
    /// search for this node's requests without a deadline that may have taken that path.
    pub(in crate::services) fn handle_interrupted(&mut self, context: &mut Context, to: Instance) {
        let maybe_lost = self.attempts(|ask| {
            ask.worker == Some(to) || ask.patient.as_ref().is_some_and(|it| it.is_passed_on)
        });
        self.start_search(context, maybe_lost.into_iter().map(|it| it.number));
    }

    /// Starts a search for the requests without a deadline that may have passed through one of the
    /// `lost` nodes, to resend those that no node has. A `lost` node has gone, or messages to or
    /// from it may be lost.
    pub(in crate::services) fn search_after(
        &mut self,
        context: &mut Context,
        lost: &BTreeSet<Instance>,
    ) {
        let mesh = &context.mesh;
        let hosts = &mut self.searches.hosts;
        let mut numbers: BTreeSet<_> = std::mem::take(&mut self.searches.open)
            .into_values()
            .flat_map(|it| it.missing)
            .map(|it| it.number)
            .collect();
        for (number, ask) in &mut self.open {
            if let Some(patient) = &mut ask.patient {
                let hosts = hosts.get(&ask.service);
                patient.may_have_run |= hosts.is_some_and(|it| !it.is_disjoint(lost));
                let mut path = ask.owner.iter().chain(&ask.worker);
                if patient.is_passed_on || path.any(|it| lost.contains(it)) {
                    // Search for this request. From now on, assume that it was forwarded to an
                    // unknown node, because the notice of such a forwarding may be lost, too.
                    patient.is_passed_on = true;
                    numbers.insert(*number);
                }
            }
        }

        hosts.retain(|_, nodes| {
            nodes.retain(|it| mesh.is_live(*it) || mesh.is_cut_off_from(*it));
            !nodes.is_empty()
        });
        self.start_search(context, numbers);
    }

    /// Starts a search for requests that may be lost, by asking the nodes that could have them.
    /// Skips requests with a deadline, which simply time out.
    pub(super) fn start_search(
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
                self.start_loss_timer(context, number);
            } else {
                let search = self.searches.open.entry(ask.service.clone()).or_default();
                search.missing.insert(ask.id);
                services.insert(ask.service.clone());
            }
        }
        for service in services {
            self.last += 1;
            let fence = self.last;
            let searches = &mut self.searches;
            invariant("each search raises the fence", || fence > searches.fence);

            let search = searches.open.entry(service.clone()).or_default();
            searches.fence = fence;
            search.fence = fence;
            search.awaited = searches.hosts.get(&service).cloned().unwrap_or_default();

            // Besides the nodes that have asked for permission to run requests, ask this node,
            // whose workers need no permission. Also ask the service's owner, so that requests in
            // its queue are not resent and keep their place.
            search
                .awaited
                .extend([context.me, context.owner_of(&service)]);
            for node in &search.awaited {
                let service = service.clone();
                context.tell(*node, Waiting::Search { service, fence });
            }
        }
    }

    /// Handles a node's answer to a search for lost requests: `found` lists the requests that it
    /// has. Once all asked nodes have answered, resends the requests that none of them has.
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
                    self.add_pending(context, id.number, Quota::Within);
                }
                Some(_) => self.start_loss_timer(context, id.number),
                None => {}
            }
        }
    }
}
