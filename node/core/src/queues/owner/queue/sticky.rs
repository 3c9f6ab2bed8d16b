//! Delivers the messages of one topic to the same subscriber of a group, if the subscribers ask for
//! that. A topic can move to another subscriber only while none of its messages is in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::retry::{MAX_EXAMINED, Retry};
use super::worker_pool::{Load, WorkerPool};
use crate::mesh::{WorkerId, mix};
use crate::queues::copy::{Bucket, Lane, Store, Topics};
use crate::wire::queues::TaskId;

/// Decides which worker (subscriber) of a group gets the messages of each topic.
///
/// **Invariant:** a topic without messages in flight is assigned to the same worker until the
/// worker pool changes. `open` contains every [`Lane`] of the queue that has a deliverable message.
#[derive(Debug, Default)]
pub(super) struct Sticky {
    /// The position of the round-robin over the queue's lanes.
    turn: Option<Turn>,
    /// Caches which worker gets the topics in each hash bucket. The cache is valid while the worker
    /// pool has the version `pool_version`.
    chosen: BTreeMap<Bucket, WorkerId>,
    buckets: BTreeSet<(WorkerId, Bucket)>,
    pool_version: u64,
    /// The lanes of the queue that may have a message that a worker can take now. Only these are
    /// searched, so that one worker's report does not cause a search of all workers' lanes.
    open: BTreeSet<Lane>,
}

/// The turn of the lane that the last delivered message came from.
#[derive(Clone, Copy, Debug)]
struct Turn {
    lane: Lane,
    is_over: bool,
}

impl Sticky {
    /// Ends the turn of the lane that the last delivered message came from. The search for the next
    /// message then starts at the queue's next lane, so that no lane starves.
    pub(super) fn end_turn(&mut self) {
        if let Some(turn) = &mut self.turn {
            turn.is_over = true;
        }
    }

    /// Adds lanes of the queue to those that are searched for a deliverable message: the lanes
    /// whose messages have `changed`, and the lanes whose workers have changed, for example by
    /// freeing credit.
    pub(super) fn reopen_lanes(&mut self, changed: BTreeSet<Lane>, workers: &mut WorkerPool) {
        if self.pool_version != workers.version() {
            self.pool_version = workers.version();
            self.chosen = Default::default();
            self.buckets = Default::default();
            self.open.extend((0..=Bucket::MAX).map(Lane::Idle));
            self.open
                .extend(workers.iter().map(|(id, _)| Lane::Held(*id)));
        }
        for worker_id in workers.take_changed() {
            let buckets = self
                .buckets
                .range((worker_id, 0)..=(worker_id, Bucket::MAX));
            self.open
                .extend(buckets.map(|(_, bucket)| Lane::Idle(*bucket)));
            self.open.insert(Lane::Held(worker_id));
        }
        self.open
            .extend(changed.into_iter().chain([Lane::Redelivered]));
    }

    /// Chooses the group's next message to deliver, and the worker that gets it. `attempts` is how
    /// often a message may fail before it becomes a dead letter.
    pub(super) fn next(
        &mut self,
        store: &Store,
        topics: &Topics,
        workers: &mut WorkerPool,
        attempts: u8,
    ) -> Option<(TaskId, WorkerId)> {
        let start = match self.turn {
            Some(turn) if turn.is_over => Excluded(turn.lane),
            Some(turn) => Included(turn.lane),
            None => Unbounded,
        };
        loop {
            let lane = *self
                .open
                .range((start, Unbounded))
                .next()
                .or(self.open.first())?;
            let next = match lane {
                _ if store.in_lane(lane).next().is_none() => None,
                Lane::Redelivered => next_redelivery(store, topics, workers, attempts),
                Lane::Idle(bucket) => first_for(
                    store,
                    workers,
                    lane,
                    self.worker_for_bucket(workers, bucket)?,
                ),
                Lane::Held(holder) if is_serial(workers, holder) => None,
                Lane::Held(holder) => first_for(store, workers, lane, holder),
            };
            if next.is_some() {
                self.turn = Some(Turn {
                    lane,
                    is_over: false,
                });
                return next;
            }
            self.open.remove(&lane);
        }
    }

    /// Chooses the worker for the topics that hash to `bucket`, by rendezvous hashing. The choice
    /// applies only to topics that have no message in flight.
    fn worker_for_bucket(&mut self, workers: &WorkerPool, bucket: Bucket) -> Option<WorkerId> {
        if let Some(worker_id) = self.chosen.get(&bucket) {
            return Some(*worker_id);
        }
        let (&worker_id, _) = workers
            .iter()
            .max_by_key(|(id, worker)| (!worker.is_late(), rank(**id, bucket)))?;
        self.chosen.insert(bucket, worker_id);
        self.buckets.insert((worker_id, bucket));
        Some(worker_id)
    }
}

/// Returns the first message in `lane` together with `worker_id`, if that worker can accept the
/// message now.
fn first_for(
    store: &Store,
    workers: &WorkerPool,
    lane: Lane,
    worker_id: WorkerId,
) -> Option<(TaskId, WorkerId)> {
    let worker = workers.get(&worker_id).filter(|it| it.has_credit())?;
    let (id, _) = store.in_lane(lane).next()?;
    worker.takes(Load::of(store, id)).then_some((id, worker_id))
}

/// Finds the first message that can be redelivered now, and its worker. While a worker has other
/// messages of the same topic, only that worker may get the message. If it is unsuitable for the
/// retry, the message waits until those other messages are finished.
fn next_redelivery(
    store: &Store,
    topics: &Topics,
    workers: &mut WorkerPool,
    attempts: u8,
) -> Option<(TaskId, WorkerId)> {
    let mut tasks = store.in_lane(Lane::Redelivered).take(MAX_EXAMINED);
    tasks.find_map(|(id, task)| {
        let holder = topics.holder_of(task);
        if holder.is_some_and(|it| is_serial(workers, it)) {
            return None;
        }
        let retry = Retry::new(store, task, workers, attempts).only_at(holder);
        let load = Load::of(store, id);
        let chosen = retry.choose_worker(workers, load);
        if chosen.is_none() && load.is_suspect {
            retry.drain_one(workers);
        }
        Some((id, chosen?))
    })
}

fn is_serial(workers: &WorkerPool, worker_id: WorkerId) -> bool {
    workers.get(&worker_id).is_some_and(|it| it.is_serial())
}

/// The score of a worker for a hash bucket of topics, in rendezvous hashing. The worker with the
/// highest score gets these topics.
fn rank((node, client): WorkerId, bucket: Bucket) -> u64 {
    mix(node.0 ^ u64::from(client.0) << 16 ^ u64::from(bucket))
}
