//! Keeps a topic's messages together, for groups whose members ask for this. The next message of a
//! topic can only go to another member if no member has an earlier one.

use std::collections::BTreeMap;

use super::worker_pool::{Load, WorkerPool};
use crate::mesh::{WorkerId, mix};
use crate::queues::copy::{BUCKETS, Bucket, Store, Task};
use crate::wire::queues::TaskId;

/// Which worker gets the messages of each bucket.
///
/// **Invariant:** an idle bucket keeps its worker for new messages until the pool changes.
#[derive(Debug, Default)]
pub(super) struct Sticky {
    /// Where the next [`Round`] begins, so that each bucket gets its turn.
    next: Bucket,
    /// The worker of each idle bucket, for this version of the worker pool.
    chosen: BTreeMap<Bucket, WorkerId>,
    chosen_among: u64,
}

impl Sticky {
    /// Begins to give tasks by bucket, if a worker asks for this.
    pub(super) fn begin_round(&mut self, store: &Store, workers: &WorkerPool) -> Option<Round<'_>> {
        let is_wanted = workers.is_any_sticky() && store.buckets().is_some();
        is_wanted.then_some(Round {
            at: self.next,
            end: self.next,
            wrapped: false,
            sticky: self,
        })
    }

    /// The worker for a task of an idle bucket: the same one until the pool changes or it has
    /// failed.
    fn choose(
        &mut self,
        store: &Store,
        workers: &WorkerPool,
        bucket: Bucket,
        id: TaskId,
    ) -> Option<WorkerId> {
        let worker_ids = workers.iter().map(|(worker_id, _)| *worker_id);
        let tried = store.get(id).map(Task::tried_by).unwrap_or_default();
        if !tried.is_empty() {
            let when = |worker_id| tried.iter().position(|it| *it == worker_id);
            let late = |worker_id: &WorkerId| workers.is_late(worker_id);
            return worker_ids.min_by_key(|it| (late(it), when(*it), rank(*it, bucket)));
        }
        if self.chosen_among != workers.version() {
            self.chosen_among = workers.version();
            self.chosen.clear();
        }
        if let Some(worker_id) = self.chosen.get(&bucket) {
            return Some(*worker_id);
        }
        let worker_id = worker_ids.max_by_key(|it| (!workers.is_late(it), rank(*it, bucket)))?;
        self.chosen.insert(bucket, worker_id);
        Some(worker_id)
    }
}

/// Visits the buckets in turn, each until it has no task that a worker can take.
#[derive(Debug)]
pub(super) struct Round<'a> {
    sticky: &'a mut Sticky,
    at: Bucket,
    end: Bucket,
    wrapped: bool,
}

impl Round<'_> {
    /// The next task, and its worker.
    pub(super) fn next(
        &mut self,
        store: &Store,
        workers: &mut WorkerPool,
    ) -> Option<(TaskId, WorkerId)> {
        loop {
            let buckets = store.buckets()?;
            let found = buckets.first_from(self.at);
            let Some((bucket, id)) =
                found.filter(|(bucket, _)| !self.wrapped || *bucket < self.end)
            else {
                if self.wrapped {
                    return None;
                }
                (self.at, self.wrapped) = (0, true);
                continue;
            };
            self.at = bucket;
            let worker_id = match (buckets.holder(bucket), store.get(id)) {
                // Another worker should try it, once this one has no more messages of the topic.
                (Some(Some(holder)), Some(task))
                    if task.tried_by().contains(&holder) && workers.len() > 1 =>
                {
                    None
                }
                (Some(holder), _) => holder,
                (None, _) => self.sticky.choose(store, workers, bucket, id),
            };
            let load = Load::of(store, id);
            let takes =
                |worker_id: &WorkerId| workers.get(worker_id).is_some_and(|it| it.takes(load));
            if let Some(worker_id) = worker_id.filter(takes) {
                self.sticky.next = (bucket + 1) % BUCKETS;
                return Some((id, worker_id));
            }
            if let Some(worker_id) = worker_id.filter(|_| load.is_suspect) {
                workers.drain(&worker_id);
            }
            self.at += 1;
        }
    }
}

/// A pseudorandom number for a worker and a bucket, for rendezvous hashing.
fn rank((node, client): WorkerId, bucket: Bucket) -> u64 {
    mix(node.0 ^ u64::from(client.0) << 16 ^ u64::from(bucket))
}
