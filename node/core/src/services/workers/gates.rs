//! At the worker's node, holds back a request without a deadline until the requester's node permits
//! it to run. That node resends such requests if they seem lost (`asks/searches.rs`), and they must
//! not run twice. Without faults, only a node's first request to a service needs this permission.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Work, Workers};
use crate::mesh::{Instance, Time};
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{RequestId, Waiting};

/// The requests without a deadline that this node holds back until the requester's node permits
/// them to run, by that node and the service. This keeps a resent request from running twice.
pub(super) type Gates = BTreeMap<GateKey, Gate>;

/// The requester's node and the service whose requests pass through one [`Gate`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GateKey {
    requester: Instance,
    service: Bytes,
}

/// Holds back one node's requests to one service until that node permits them to run, so that a
/// resent request cannot run twice. This applies only to requests without a deadline.
///
/// Invariant: requests reach the workers in order, and this node has asked for permission for the
/// first one that waits. The service's owner counts each waiting request against a worker's credit,
/// which limits their number.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// Requests with numbers up to this one may have been resent, so they run only with permission
    /// from the requester's node. While this is `None`, all requests need that permission.
    fence: Option<RequestSeq>,
    held: VecDeque<Work>,
}

impl Workers {
    /// Passes a request without a deadline to its worker. If the request may have been resent,
    /// first holds it back until the requester's node permits it to run, so that it cannot run
    /// twice.
    pub(super) fn pass_gate(&mut self, context: &mut Context, work: Work) {
        let requester = Instance(work.request.id.requester);
        let key = GateKey {
            requester,
            service: work.service.clone(),
        };
        if !context.mesh.is_live(requester) {
            return self.discard(context, work);
        }
        let gate = self.gates.entry(key.clone()).or_default();
        gate.held.push_back(work);
        if gate.held.len() == 1 {
            self.advance_gate(context, &key);
        }
    }

    /// Passes the held-back requests of one requester's node and service (`key`) to their workers,
    /// in order. Stops at the first request that may have been resent, and asks that node whether
    /// it may run.
    fn advance_gate(&mut self, context: &mut Context, key: &GateKey) {
        while let Some(gate) = self.gates.get_mut(key)
            && let Some(work) = gate.held.pop_front()
        {
            let id = work.request.id;
            if gate.fence.is_none_or(|fence| id.number <= fence) {
                gate.held.push_front(work);
                let GateKey { requester, service } = key.clone();
                return context.tell(requester, Waiting::AskClearance { id, service });
            }
            self.accept(context, work);
        }
    }

    /// Drops a request instead of giving it to its worker. The request is queued as already
    /// expired, so that the usual path frees the credit that the service's owner has reserved for
    /// it.
    fn discard(&mut self, context: &mut Context, mut work: Work) {
        work.request.until = Time::ZERO;
        if self.service(work.worker, &work.service).is_some() {
            self.accept(context, work);
        }
    }

    /// Handles the answer of a requester's node on whether the held-back request `id` may run:
    /// passes the request to its worker, or drops it. From now on, that node's requests to
    /// `service` with numbers above `fence` run without asking.
    pub(in crate::services) fn handle_clearance(
        &mut self,
        context: &mut Context,
        id: RequestId,
        service: Bytes,
        is_granted: bool,
        fence: RequestSeq,
    ) {
        let key = GateKey {
            requester: Instance(id.requester),
            service,
        };
        if let Some(gate) = self.gates.get_mut(&key)
            && gate.held.front().is_some_and(|it| it.request.id == id)
            && let Some(work) = gate.held.pop_front()
        {
            gate.fence = gate.fence.max(Some(fence));
            if is_granted {
                self.accept(context, work)
            } else {
                self.discard(context, work)
            }
            self.advance_gate(context, &key);
        }
    }

    /// Lists the requests of `service` that wait or run here, for the node `from`, which resends
    /// its requests that no node has. If a request of `from` with a number up to `fence` arrives
    /// later, it runs only with that node's permission.
    ///
    /// Returns `None` if a worker is also connected to other nodes. The list could overtake a reply
    /// that travels through them, so an answered request would seem lost.
    pub(in crate::services) fn handle_search(
        &mut self,
        context: &Context,
        from: Instance,
        service: &Bytes,
        fence: RequestSeq,
    ) -> Option<Vec<RequestId>> {
        let mut found = Vec::new();
        let key = GateKey {
            requester: from,
            service: service.clone(),
        };
        if let Some(gate) = self.gates.get_mut(&key) {
            gate.fence = gate.fence.map(|it| it.max(fence));
            found.extend(gate.held.iter().map(|it| it.request.id));
        }

        for (client, worker) in &self.workers {
            let in_flight = worker.in_flight.iter();
            found.extend(
                in_flight
                    .filter(|(_, request)| request.service == service)
                    .map(|(id, _)| id),
            );
            if let Some(served) = worker.services.get(service) {
                if !context.siblings(*client).is_empty() {
                    return None;
                }
                found.extend(served.queue.iter().map(|it| it.id));
            }
        }

        Some(found)
    }

    /// Holds back the requests without a deadline from `node` until that node again permits them to
    /// run. Call it when messages to or from `node` may be lost, because this node may then not
    /// know which requests were resent.
    pub(in crate::services) fn reset_gates(&mut self, context: &mut Context, node: Instance) {
        for key in self
            .gates
            .keys()
            .filter(|key| key.requester == node)
            .cloned()
            .collect::<Vec<_>>()
        {
            self.gates.entry(key.clone()).or_default().fence = None;
            self.advance_gate(context, &key);
        }
    }

    /// Drops the requests that wait for their requester's node to let them run, if that node has
    /// gone.
    pub(super) fn close_gates(&mut self, context: &mut Context) {
        for (key, gate) in std::mem::take(&mut self.gates) {
            if context.mesh.is_live(key.requester) {
                self.gates.insert(key, gate);
            } else {
                for work in gate.held {
                    self.discard(context, work);
                }
            }
        }
    }

    /// The number of requests that wait for their requester's node to let them run.
    pub(super) fn held_at_gates(&self) -> usize {
        self.gates.values().map(|it| it.held.len()).sum()
    }
}
