//! Keeps a topic's messages together, for groups whose members ask for this. The next message of a
//! topic can only go to another member if no member has an earlier one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::retry::{MAX_EXAMINED, Retry};
use super::worker_pool::{Load, WorkerPool};
use crate::mesh::{WorkerId, mix};
use crate::queues::copy::{Bucket, Lane, Store, Topics};
use crate::wire::queues::TaskId;

/// Decides which member of a group gets the messages of each topic.
///
/// **Invariant:** a topic without messages in flight keeps its member until the worker pool
/// changes. Each [`Lane`] (a line of waiting topics) with a deliverable message is in `open`.
#[derive(Debug, Default)]
pub(super) struct Sticky {
    /// The lane (a line of waiting topics) of the last delivered message, and whether the search
    /// for the next message starts after that lane.
    last: Option<(Lane, bool)>,
    /// The member for each bucket of topics. It is valid while the worker pool has the version
    /// `chosen_among`.
    chosen: BTreeMap<Bucket, WorkerId>,
    buckets: BTreeSet<(WorkerId, Bucket)>,
    chosen_among: u64,
    /// The lanes (lines of waiting topics) that may have a message to deliver. Without this set,
    /// each report of a member would cause a search of all members.
    open: BTreeSet<Lane>,
}

impl Sticky {
    /// Makes the search for the next message start at the following lane (a line of waiting
    /// topics), so that each lane gets its turn.
    pub(super) fn end_turn(&mut self) {
        self.last = self.last.map(|(lane, _)| (lane, true));
    }

    /// Makes the search for the next message include the lanes (lines of waiting topics) whose
    /// messages have `changed`, and those whose members have changed.
    pub(super) fn reopen(&mut self, changed: BTreeSet<Lane>, workers: &mut WorkerPool) {
        if self.chosen_among != workers.version() {
            self.chosen_among = workers.version();
            (self.chosen, self.buckets) = Default::default();
            self.open.extend((0..=Bucket::MAX).map(Lane::Idle));
            self.open.extend(workers.iter().map(|it| Lane::Held(*it.0)));
        }
        for worker_id in workers.take_changed() {
            let buckets = self
                .buckets
                .range((worker_id, 0)..=(worker_id, Bucket::MAX));
            self.open.extend(buckets.map(|it| Lane::Idle(it.1)));
            self.open.insert(Lane::Held(worker_id));
        }
        self.open
            .extend(changed.into_iter().chain([Lane::Redelivered]));
    }

    /// Chooses the next message and its member. `attempts` is the group's limit of attempts for
    /// each message.
    pub(super) fn next(
        &mut self,
        (store, topics): (&Store, &Topics),
        workers: &mut WorkerPool,
        attempts: u8,
    ) -> Option<(TaskId, WorkerId)> {
        let start = match self.last {
            Some((lane, true)) => Excluded(lane),
            Some((lane, false)) => Included(lane),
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
                Lane::Redelivered => redelivered((store, topics), workers, attempts),
                Lane::Idle(bucket) => {
                    first_for(store, workers, lane, self.choose(workers, bucket)?)
                }
                Lane::Held(holder) => first_for(store, workers, lane, holder),
            };
            if next.is_some() {
                self.last = Some((lane, false));
                return next;
            }
            self.open.remove(&lane);
        }
    }

    /// The member that gets the topics of a bucket, unless another member has their messages in
    /// flight.
    fn choose(&mut self, workers: &WorkerPool, bucket: Bucket) -> Option<WorkerId> {
        if let Some(worker_id) = self.chosen.get(&bucket) {
            return Some(*worker_id);
        }
        let ranked = workers
            .iter()
            .max_by_key(|(id, it)| (!it.is_late(), rank(**id, bucket)));
        let worker_id = *ranked?.0;
        self.chosen.insert(bucket, worker_id);
        self.buckets.insert((worker_id, bucket));
        Some(worker_id)
    }
}

/// The first message in a lane of topics, if this member has room for it.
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

/// The first message that can be redelivered now, with its member. If a member has other messages
/// of the same topic but must not get this one, it waits until that member has finished them.
fn redelivered(
    (store, topics): (&Store, &Topics),
    workers: &mut WorkerPool,
    attempts: u8,
) -> Option<(TaskId, WorkerId)> {
    let mut tasks = store.in_lane(Lane::Redelivered).take(MAX_EXAMINED);
    tasks.find_map(|(id, task)| {
        let retry = Retry::new(store, task, workers, attempts).only_at(topics.holder_of(task));
        let load = Load::of(store, id);
        let chosen = retry.choose(workers, load);
        if chosen.is_none() && load.is_suspect {
            retry.drain_one(workers);
        }
        Some((id, chosen?))
    })
}

/// A pseudorandom number for a worker and a bucket, for rendezvous hashing.
fn rank((node, client): WorkerId, bucket: Bucket) -> u64 {
    mix(node.0 ^ u64::from(client.0) << 16 ^ u64::from(bucket))
}
