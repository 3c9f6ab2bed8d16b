//! The worker pool of a service, at its owner, which chooses the worker for each request.

use std::collections::{BTreeMap, BTreeSet};

use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, WorkerId};

/// A worker's credit, and how much of it is free.
#[derive(Debug, Default)]
pub(super) struct PooledWorker {
    pub(super) credit: u32,
    free: u32,
    /// The pool's count of assigned requests when this worker last got a request or registered. The
    /// worker with the lowest value has waited longest for a request.
    picked: u64,
}

impl PooledWorker {
    pub(super) fn outstanding(&self) -> u32 {
        self.credit.saturating_sub(self.free)
    }
}

/// The workers of one service, as its owner tracks them. A request goes to the least busy worker.
#[derive(Debug, Default)]
pub(super) struct WorkerPool {
    workers: BTreeMap<WorkerId, PooledWorker>,
    /// The workers with free credit, by node, in the order in which they are picked.
    free: BTreeMap<Instance, BTreeSet<Rank>>,
    /// The workers that have got more requests than their credit. The excess waits at their nodes.
    overbooked: BTreeSet<WorkerId>,
    outstanding: usize,
    picked: u64,
}

/// Orders a node's workers: fewest requests in flight first, and then the longest wait for a
/// request.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    outstanding: u32,
    picked: u64,
    client: ClientId,
}

impl WorkerPool {
    pub(super) fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        !self.free.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&WorkerId, &PooledWorker)> {
        self.workers.iter()
    }

    /// Number of requests that all workers have in flight.
    pub(super) fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// Whether a worker has more than one request in flight.
    pub(super) fn has_backlog(&self, worker: WorkerId) -> bool {
        self.workers
            .get(&worker)
            .is_some_and(|it| it.outstanding() > 1)
    }

    /// Adds a worker, or updates its total and free credit. Returns whether the worker is new or
    /// its total credit has changed.
    pub(super) fn insert(&mut self, worker: WorkerId, credit: u32, free: u32) -> bool {
        let picked = self.picked;
        let is_new = self.workers.entry(worker).or_default().credit != credit;
        self.change(worker, |state| {
            *state = PooledWorker {
                credit,
                free,
                picked,
            }
        });
        is_new
    }

    /// Removes a worker. Returns whether it was there.
    pub(super) fn remove(&mut self, worker: WorkerId) -> bool {
        self.change(worker, |state| *state = PooledWorker::default());
        self.overbooked.remove(&worker);
        self.workers.remove(&worker).is_some()
    }

    /// Removes the workers of the nodes for which `stays` is false. Returns whether there were any.
    pub(super) fn keep_nodes(&mut self, stays: impl Fn(Instance) -> bool) -> bool {
        let workers = self.workers.keys().copied();
        let gone: Vec<WorkerId> = workers.filter(|(node, _)| !stays(*node)).collect();
        for worker in &gone {
            self.remove(*worker);
        }
        invariant("a pool counts the requests of all its workers", || {
            let each = self.workers.values().map(|it| it.outstanding() as usize);
            self.outstanding == each.sum::<usize>()
        });
        invariant("exactly the workers with free credit can be picked", || {
            let listed: usize = self.free.values().map(BTreeSet::len).sum();
            listed == self.workers.values().filter(|it| it.free > 0).count()
        });
        !gone.is_empty()
    }

    /// Records that a worker has got more requests than its credit allows. It then counts as having
    /// no free credit, and the excess requests can later move to another worker.
    pub(super) fn note_overbooked(&mut self, worker: WorkerId) {
        if self.workers.contains_key(&worker) {
            self.change(worker, |state| state.free = 0);
            self.overbooked.insert(worker);
        }
    }

    /// If any worker is free, takes the set of workers that have more requests than credit, so that
    /// the caller can reassign the excess. Returns an empty set if the service has only one worker,
    /// because reassigning could reorder that worker's requests.
    pub(super) fn take_overbooked(&mut self) -> BTreeSet<WorkerId> {
        if !self.has_room() {
            return BTreeSet::new();
        }

        let overbooked = std::mem::take(&mut self.overbooked);
        if self.workers.len() > 1 {
            overbooked
        } else {
            BTreeSet::new()
        }
    }

    pub(super) fn is_overbooked(&self) -> bool {
        !self.overbooked.is_empty()
    }

    /// Frees some of a worker's credit.
    pub(super) fn free_credit(&mut self, worker: WorkerId, count: u32) {
        self.change(worker, |state| {
            state.free = state.free.saturating_add(count).min(state.credit);
        });
    }

    /// Picks the least busy worker for a request, and uses one of its credits. Among equals,
    /// prefers a worker at the requester's node, and then the one that has waited longest. Skips
    /// the nodes for which `has_link_room` is false, because the link to them is full.
    pub(super) fn pick(
        &mut self,
        requester: Instance,
        has_link_room: impl Fn(Instance) -> bool,
    ) -> Option<WorkerId> {
        let best = self
            .free
            .iter()
            .filter(|(node, _)| has_link_room(**node))
            .filter_map(|(node, free)| Some((*node, free.first()?)))
            .min_by_key(|(node, it)| (it.outstanding, *node != requester, it.picked));
        let worker = best.map(|(node, rank)| (node, rank.client))?;
        self.picked += 1;
        let picked = self.picked;
        self.change(worker, |state| {
            state.free -= 1;
            state.picked = picked;
        });
        Some(worker)
    }

    fn change(&mut self, (node, client): WorkerId, change: impl FnOnce(&mut PooledWorker)) {
        let Some(state) = self.workers.get_mut(&(node, client)) else {
            return;
        };
        let rank = |state: &PooledWorker| Rank {
            outstanding: state.outstanding(),
            picked: state.picked,
            client,
        };
        let free = self.free.entry(node).or_default();
        free.remove(&rank(state));
        self.outstanding -= state.outstanding() as usize;
        change(state);
        self.outstanding += state.outstanding() as usize;
        if state.free > 0 {
            free.insert(rank(state));
        } else if free.is_empty() {
            self.free.remove(&node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_are_picked_by_load_then_by_locality_then_by_waiting_time() {
        let [here, there, far] = [1, 2, 3].map(Instance);
        let mut pool = WorkerPool::default();
        for (node, client, credit) in [(here, 1, 2), (there, 2, 2), (there, 3, 1), (far, 4, 9)] {
            pool.insert((node, ClientId(client)), credit, credit);
        }
        let mut next = |requester| {
            let worker = pool.pick(requester, |node| node != far);
            worker.map(|(_, client)| client.0)
        };
        assert_eq!([next(there), next(there), next(there)], [2, 3, 1].map(Some));
        assert_eq!(
            [next(here), next(here), next(here)],
            [Some(1), Some(2), None]
        );
        assert_eq!(pool.outstanding(), 5);
        pool.free_credit((there, ClientId(2)), 9);
        assert_eq!(pool.outstanding(), 3);
        pool.keep_nodes(|node| node == there);
        assert_eq!((pool.outstanding(), pool.iter().count()), (1, 2));
        assert!(pool.remove((there, ClientId(2))) && !pool.remove((there, ClientId(2))));
        assert_eq!(pool.pick(there, |_| true), None);
    }
}
