//! Gives requests of this node's clients straight to this node's workers, skipping the service's
//! owner.
//!
//! The owner learns of this afterwards, and may meanwhile have assigned another request to the same
//! worker. That request waits here, and is the next that the worker gets. If another worker becomes
//! free sooner, the owner takes the request back.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::credit::Served;
use super::{Queued, Service, Workers};
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::services::Message;

/// The workers of this node, by service, for requests that skip the service's owner.
///
/// Invariant: each idle worker is in its service's `idle` list exactly once. A worker that becomes
/// busy stays listed until it reaches the front, so that a request from the owner needs no search
/// in the list.
#[derive(Debug, Default)]
pub(super) struct LocalPools(HashMap<Bytes, LocalPool, FixedState>);

#[derive(Debug, Default)]
pub(super) struct LocalPool {
    all: BTreeSet<ClientId>,
    idle: VecDeque<ClientId>,
    /// Requests over a shortcut that must stay in order share a series number. This has, for each
    /// requester's node, the last series of which this node has declined a request. Later requests
    /// of that series are declined, too, so that they cannot overtake it.
    pub(super) declined: BTreeMap<Instance, u64>,
}

impl LocalPool {
    pub(super) fn has_several(&self) -> bool {
        self.all.len() > 1
    }
}

impl LocalPools {
    pub(super) fn get_mut(&mut self, service: &[u8]) -> Option<&mut LocalPool> {
        self.0.get_mut(service)
    }

    /// For requesters' nodes that are not `live`, forgets which of their requests over shortcuts
    /// this node has declined.
    pub(super) fn keep_nodes(&mut self, live: impl Fn(Instance) -> bool) {
        for pool in self.0.values_mut() {
            pool.declined.retain(|node, _| live(*node));
        }
    }

    pub(super) fn insert(&mut self, service: &Bytes, client: ClientId) {
        self.0
            .entry(compact(service))
            .or_default()
            .all
            .insert(client);
    }

    pub(super) fn remove(&mut self, service: &Bytes, client: ClientId) {
        if let Some(pool) = self.0.get_mut(service) {
            pool.all.remove(&client);
            pool.idle.retain(|it| *it != client);
            if pool.all.is_empty() {
                self.0.remove(service);
            }
        }
    }

    /// Adds a worker to its service's list of idle workers, if it has no requests and is not listed
    /// yet.
    pub(super) fn note_load(&mut self, service: &Bytes, client: ClientId, served: &mut Service) {
        if !served.is_listed
            && served.load() == 0
            && let Some(pool) = self.0.get_mut(service)
        {
            served.is_listed = true;
            pool.idle.push_back(client);
            invariant(
                "only registered workers are listed as idle, each once",
                || pool.all.contains(&client) && pool.idle.len() <= pool.all.len(),
            );
        }
    }
}

impl Workers {
    /// Whether a worker of this node takes requests of a service.
    pub(in crate::services) fn serves(&self, service: &[u8]) -> bool {
        !self.is_retiring && self.pools.0.contains_key(service)
    }

    /// This node's workers for a service. The list is empty if the node is about to stop.
    pub(in crate::services) fn list(&self, service: &Bytes) -> Vec<ClientId> {
        let pool = self.pools.0.get(service).filter(|_| !self.is_retiring);
        pool.into_iter().flat_map(|it| &it.all).copied().collect()
    }

    /// Picks an idle local worker of a service, in round-robin order. The caller must give it a
    /// request, because it is no longer listed as idle.
    pub(in crate::services) fn pick_idle(&mut self, service: &Bytes) -> Option<ClientId> {
        loop {
            let client = self.pools.0.get_mut(service)?.idle.pop_front()?;
            let served = self.service(client, service)?;
            served.is_listed = false;
            if served.load() == 0 {
                return Some(client);
            }
        }
    }

    /// Picks the least busy local worker of a service that has free credit. The caller must give it
    /// a request, because it is no longer listed as idle.
    pub(in crate::services) fn pick_free(&mut self, service: &Bytes) -> Option<ClientId> {
        self.pick_idle(service).or_else(|| {
            let rank = |client: &ClientId| {
                let served = self.workers.get(client)?.services.get(service)?;
                (served.free_credit() > 0).then(|| (served.load(), *client))
            };
            let best = self.pools.0.get(service)?.all.iter().filter_map(rank).min();
            best.map(|(_, client)| client)
        })
    }

    /// Gives a request of a local client to the local worker `client`, skipping the service's
    /// owner. Schedules a report of the used credit to the owner.
    pub(in crate::services) fn give(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: &Bytes,
        request: Queued,
    ) {
        let served = self.service(client, service).expect("it was picked");
        served.queue.push_back(request);
        let used = Served::new(served.owner, service.clone(), client);
        self.hand_over(context, client, service);
        self.free.note_used(context, used);
    }

    /// Tells a service's owner at once which local workers have got requests that it did not
    /// assign. Without this, the owner would take those workers for idle when it assigns this
    /// node's next request.
    pub(in crate::services) fn report_used(
        &mut self,
        context: &mut Context,
        owner: Instance,
        service: &Bytes,
    ) {
        while let Some(client) = self.free.take_used_of(context, owner, service)
            && let Some(served) = self.service(client, service)
        {
            context.send(
                owner,
                Message::Registration(served.registration(client, service)),
            );
        }
    }

    /// Sends the requests that are queued for the busy worker `client` back to the service's owner.
    /// The owner has asked for them, because another worker is free.
    pub(in crate::services) fn handle_recall(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: Bytes,
    ) {
        let Some(served) = self.service(client, &service) else {
            return;
        };
        for queued in std::mem::take(&mut served.queue) {
            if queued.is_pinned {
                served.queue.push_back(queued)
            } else {
                queued.send_back(context, served.owner, &service)
            }
        }
    }
}

impl Service {
    /// Tells the service's owner if requests are queued here for the busy `worker`, so that the
    /// owner can reassign them. Requests addressed to all workers do not count, because they cannot
    /// move.
    pub(super) fn report_overbooked(
        &mut self,
        context: &mut Context,
        worker: ClientId,
        service: Bytes,
    ) {
        if self.queue.iter().any(|it| !it.is_pinned) {
            self.direct.note_reported();
            context.send(self.owner, Message::Overbooked { service, worker });
        }
    }
}
