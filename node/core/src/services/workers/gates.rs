//! Holds requests without a deadline back until their requester's node allows them to run. See
//! `asks/searches.rs`. Without faults, only a node's first request to a service waits for this.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Work, Workers};
use crate::mesh::{Instance, Time};
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{RequestId, Waiting};

/// The requests that wait for permission to run, by requester's node and service.
pub(super) type Gates = BTreeMap<(Instance, Bytes), Gate>;

/// Holds back one node's requests to one service until that node permits them to run.
///
/// Invariant: requests pass in order, and permission has been asked for the first one that waits.
/// Each waiting request uses a worker's credit at the owner, which limits their number.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// Requests with higher numbers run without asking their requester's node. `None` until that
    /// node has answered once.
    fence: Option<RequestSeq>,
    held: VecDeque<Work>,
}

impl Workers {
    /// Passes a request without a deadline to its worker, as soon as it may run.
    pub(super) fn pass_gate(&mut self, context: &mut Context, work: Work) {
        let key = (Instance(work.request.id.requester), work.service.clone());
        if !context.mesh.is_live(key.0) {
            return self.discard(context, work);
        }
        let gate = self.gates.entry(key.clone()).or_default();
        gate.held.push_back(work);
        if gate.held.len() == 1 {
            self.advance(context, &key);
        }
    }

    /// Passes held-back requests to their workers. Stops at the first that needs permission to run,
    /// and asks the requester's node for it.
    fn advance(&mut self, context: &mut Context, key: &(Instance, Bytes)) {
        while let Some(gate) = self.gates.get_mut(key)
            && let Some(work) = gate.held.pop_front()
        {
            let id = work.request.id;
            if gate.fence.is_none_or(|fence| id.number <= fence) {
                gate.held.push_front(work);
                let service = key.1.clone();
                return context.tell(key.0, Waiting::AskClearance { id, service });
            }
            self.accept(context, work);
        }
    }

    /// Drops a request that must not run. It is treated as expired, which frees its credit.
    fn discard(&mut self, context: &mut Context, mut work: Work) {
        work.request.until = Time::ZERO;
        if self.service(work.worker, &work.service).is_some() {
            self.accept(context, work);
        }
    }

    /// The requester's node has said whether a held-back request may run. Requests with numbers
    /// above `fence` need no such permission.
    pub(in crate::services) fn handle_clearance(
        &mut self,
        context: &mut Context,
        id: RequestId,
        service: Bytes,
        is_granted: bool,
        fence: RequestSeq,
    ) {
        let key = (Instance(id.requester), service);
        if let Some(gate) = self.gates.get_mut(&key)
            && gate.held.front().is_some_and(|it| it.request.id == id)
            && let Some(work) = gate.held.pop_front()
        {
            gate.fence = gate.fence.max(Some(fence));
            match is_granted {
                true => self.accept(context, work),
                false => self.discard(context, work),
            }
            self.advance(context, &key);
        }
    }

    /// Lists a service's requests at this node, for node `from`, which searches for lost requests.
    /// Those with numbers up to `fence` that arrive later need its permission to run. Returns
    /// `None` if a worker replies through other nodes, because the list could overtake a reply.
    pub(in crate::services) fn handle_search(
        &mut self,
        context: &Context,
        from: Instance,
        service: &Bytes,
        fence: RequestSeq,
    ) -> Option<Vec<RequestId>> {
        let mut found = Vec::new();
        if let Some(gate) = self.gates.get_mut(&(from, service.clone())) {
            gate.fence = gate.fence.map(|it| it.max(fence));
            found.extend(gate.held.iter().map(|it| it.request.id));
        }
        for (client, worker) in &self.workers {
            let in_flight = worker.in_flight.iter();
            found.extend(
                in_flight
                    .filter(|it| it.1.service == service)
                    .map(|it| it.0),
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

    /// Makes requests from `node` wait for its permission to run again, because messages to or from
    /// that node may be lost.
    pub(in crate::services) fn reset_gates(&mut self, context: &mut Context, node: Instance) {
        for key in Vec::from_iter(self.gates.keys().filter(|it| it.0 == node).cloned()) {
            self.gates.entry(key.clone()).or_default().fence = None;
            self.advance(context, &key);
        }
    }

    /// Drops the held requests of nodes that have gone.
    pub(super) fn close_gates(&mut self, context: &mut Context) {
        for (key, gate) in std::mem::take(&mut self.gates) {
            if context.mesh.is_live(key.0) {
                self.gates.insert(key, gate);
            } else {
                gate.held
                    .into_iter()
                    .for_each(|it| self.discard(context, it));
            }
        }
    }

    /// The number of requests that wait for their requester's node to let them run.
    pub(super) fn held_at_gates(&self) -> usize {
        self.gates.values().map(|it| it.held.len()).sum()
    }
}
