//! Gives requests of this node's clients to its own workers, without the owner.
//!
//! The owner learns of this afterwards, and may have picked the same worker meanwhile. The owner's
//! request then waits here for that worker's next credit, before all local ones. The owner recalls
//! it if another worker is free sooner.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::{Queued, Service, Workers};
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::services::Message;

/// The workers of this node, by service.
///
/// Invariant: each idle worker is in its service's `idle` exactly once. Busy ones are removed only
/// at their turn, so that requests from the owner cost nothing here.
#[derive(Debug, Default)]
pub(super) struct LocalPools(HashMap<Bytes, LocalPool, FixedState>);

#[derive(Debug, Default)]
pub(super) struct LocalPool {
    all: BTreeSet<ClientId>,
    idle: VecDeque<ClientId>,
    /// For each requester's node: the number of its last series of ordered, direct requests of
    /// which this node has returned one. The rest of that series is returned, too, to keep the
    /// order.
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

    /// Forgets the declined requests of nodes that have gone.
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

    /// A worker may have become idle.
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

    /// The workers that take requests of a service.
    pub(in crate::services) fn list(&self, service: &Bytes) -> Vec<ClientId> {
        let pool = self.pools.0.get(service).filter(|_| !self.is_retiring);
        pool.into_iter().flat_map(|it| &it.all).copied().collect()
    }

    /// The next idle worker in turn. It must be given a request.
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

    /// The least busy worker with free credit. It must be given a request.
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

    /// Gives a picked worker a request.
    pub(in crate::services) fn give(
        &mut self,
        context: &mut Context,
        client: ClientId,
        service: &Bytes,
        request: Queued,
    ) {
        let served = self.service(client, service).expect("it was picked");
        served.queue.push_back(request);
        let used = (served.owner, service.clone(), client);
        self.hand_over(context, client, service);
        self.free.note_used(context, used);
    }

    /// Tells an owner now which workers of a service have got local requests. Otherwise it would
    /// take them for idle when it gets the next request of this node.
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

    /// Returns the requests that wait for `client` to the owner, which has another free worker.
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
            match queued.is_pinned {
                true => served.queue.push_back(queued),
                false => queued.send_back(context, served.owner, &service),
            }
        }
    }
}

impl Service {
    /// Notifies the owner if requests wait that another worker could take.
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
