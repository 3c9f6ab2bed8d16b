//! Keeps a topic's messages together, for groups whose members ask for this. The next message of a
//! topic can only go to another member if no member has an earlier one.

use std::collections::BTreeMap;

use zmesh_partition::Partition;
use zmesh_zmtp::frames::frames;

use super::worker_pool::WorkerPool;
use crate::mesh::{WorkerId, mix};
use crate::pubsub::subject;
use crate::queues::copy::store::Store;
use crate::queues::copy::task::{Order, State, Task};
use crate::wire::queues::TaskId;

/// The number of buckets that topics are spread over. One member has all messages of a bucket.
const BUCKETS: u16 = 256;

/// A number below [`BUCKETS`].
pub(in crate::queues) type Bucket = u16;

/// The topic of a group's message.
pub(in crate::queues) fn topic_of(body: &[u8]) -> &[u8] {
    let first = frames(body, 0..body.len()).next();
    let topic = first.and_then(|(_, range)| body.get(range));
    subject(topic.unwrap_or_default())
}

/// The ready tasks of each bucket, and the workers that have other tasks of it.
#[derive(Debug, Default)]
pub(in crate::queues) struct Buckets {
    ready: BTreeMap<(Bucket, Order), TaskId>,
    /// How many tasks each worker has, by bucket. `None` is an unknown worker.
    given: BTreeMap<Bucket, BTreeMap<Option<WorkerId>, u32>>,
    /// Where the next [`Round`] begins, so that each bucket gets its turn.
    next: Bucket,
    /// The worker of each idle bucket, for this version of the worker pool.
    chosen: BTreeMap<Bucket, WorkerId>,
    chosen_among: u64,
}

impl Buckets {
    /// The bucket of a message, by its topic.
    pub(in crate::queues) fn of(body: &[u8]) -> Bucket {
        Partition::of_topic(topic_of(body)).get() % BUCKETS
    }

    /// The state of a task has changed.
    pub(in crate::queues) fn change(
        &mut self,
        bucket: Bucket,
        order: Order,
        id: TaskId,
        before: State,
        now: State,
    ) {
        match before {
            State::Ready => drop(self.ready.remove(&(bucket, order))),
            State::Given(worker_id, _) => self.take(bucket, worker_id),
            State::Later(_) | State::Reserved(..) => self.take(bucket, None),
            State::Uncommitted | State::Delayed(_) | State::Dead => {}
        }
        match now {
            State::Ready => drop(self.ready.insert((bucket, order), id)),
            State::Given(worker_id, _) => self.put(bucket, worker_id),
            // The next messages of its topic have to wait for it.
            State::Later(_) | State::Reserved(..) => self.put(bucket, None),
            State::Uncommitted | State::Delayed(_) | State::Dead => {}
        }
    }

    fn put(&mut self, bucket: Bucket, worker_id: Option<WorkerId>) {
        let holders = self.given.entry(bucket).or_default();
        *holders.entry(worker_id).or_default() += 1;
    }

    fn take(&mut self, bucket: Bucket, worker_id: Option<WorkerId>) {
        let Some(holders) = self.given.get_mut(&bucket) else {
            return;
        };
        if let Some(count) = holders.get_mut(&worker_id) {
            *count -= 1;
            if *count == 0 {
                holders.remove(&worker_id);
            }
        }
        if holders.is_empty() {
            self.given.remove(&bucket);
        }
    }

    /// The first ready task, from this bucket on.
    fn first_from(&self, bucket: Bucket) -> Option<(Bucket, TaskId)> {
        let (key, id) = self.ready.range((bucket, 0)..).next()?;
        Some((key.0, *id))
    }

    /// The only worker that may have the next task of a bucket, if the bucket is not idle.
    fn holder(&self, bucket: Bucket) -> Option<Option<WorkerId>> {
        let holders = self.given.get(&bucket)?;
        match holders.len() {
            1 => holders.keys().next().copied(),
            _ => Some(None),
        }
    }
}

/// A pseudorandom number for a worker and a bucket, for rendezvous hashing.
fn rank((node, client): WorkerId, bucket: Bucket) -> u64 {
    mix(node.0 ^ u64::from(client.0) << 16 ^ u64::from(bucket))
}

/// Visits the buckets in turn, each until it has no task that a worker can take.
#[derive(Debug)]
pub(in crate::queues) struct Round {
    at: Bucket,
    end: Bucket,
    wrapped: bool,
}

impl Round {
    /// Begins to give tasks by bucket, if a worker asks for this.
    pub(in crate::queues) fn begin(store: &Store, workers: &WorkerPool) -> Option<Self> {
        let sticky = workers.is_any_sticky();
        let buckets = store.buckets.as_ref().filter(|_| sticky)?;
        Some(Self {
            at: buckets.next,
            end: buckets.next,
            wrapped: false,
        })
    }

    /// The next task, and its worker.
    pub(in crate::queues) fn next(
        &mut self,
        store: &mut Store,
        workers: &mut WorkerPool,
    ) -> Option<(TaskId, WorkerId)> {
        loop {
            let buckets = store.buckets.as_ref()?;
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
                (None, _) => choose(store, workers, bucket, id),
            };
            let load = store.load(id);
            let takes =
                |worker_id: &WorkerId| workers.get(worker_id).is_some_and(|it| it.takes(load));
            if let Some(worker_id) = worker_id.filter(takes) {
                store.buckets.as_mut()?.next = (bucket + 1) % BUCKETS;
                return Some((id, worker_id));
            }
            if let Some(worker_id) = worker_id.filter(|_| load.is_suspect) {
                workers.drain(&worker_id);
            }
            self.at += 1;
        }
    }
}

/// The worker for a task of an idle bucket: the same one until the pool changes or it has failed.
fn choose(store: &mut Store, workers: &WorkerPool, bucket: Bucket, id: TaskId) -> Option<WorkerId> {
    let worker_ids = workers.iter().map(|(worker_id, _)| *worker_id);
    let tried = store.get(id).map(Task::tried_by).unwrap_or_default();
    if !tried.is_empty() {
        let when = |worker_id| tried.iter().position(|it| *it == worker_id);
        let late = |worker_id: &WorkerId| workers.is_late(worker_id);
        return worker_ids.min_by_key(|it| (late(it), when(*it), rank(*it, bucket)));
    }
    let buckets = store.buckets.as_mut()?;
    if buckets.chosen_among != workers.version() {
        buckets.chosen_among = workers.version();
        buckets.chosen.clear();
    }
    if let Some(worker_id) = buckets.chosen.get(&bucket) {
        return Some(*worker_id);
    }
    let worker_id = worker_ids.max_by_key(|it| (!workers.is_late(it), rank(*it, bucket)))?;
    buckets.chosen.insert(bucket, worker_id);
    Some(worker_id)
}
