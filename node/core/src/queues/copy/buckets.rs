//! An index of a group's messages by their topics, which are spread over buckets.

use std::collections::BTreeMap;

use zmesh_partition::Partition;
use zmesh_zmtp::frames::frames;

use super::{Order, State};
use crate::mesh::WorkerId;
use crate::pubsub::subject;
use crate::wire::queues::TaskId;

/// The number of buckets that topics are spread over. One member has all messages of a bucket.
pub(in crate::queues) const BUCKETS: u16 = 256;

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
}

impl Buckets {
    /// The bucket of a message, by its topic.
    pub(super) fn of(body: &[u8]) -> Bucket {
        Partition::of_topic(topic_of(body)).get() % BUCKETS
    }

    /// The state of a task has changed.
    pub(super) fn change(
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
            State::Later(_) | State::Delayed(_) | State::Reserved(..) => self.take(bucket, None),
            State::Uncommitted | State::Dead => {}
        }
        match now {
            State::Ready => drop(self.ready.insert((bucket, order), id)),
            State::Given(worker_id, _) => self.put(bucket, worker_id),
            // The next messages of its topic have to wait for it.
            State::Later(_) | State::Delayed(_) | State::Reserved(..) => self.put(bucket, None),
            State::Uncommitted | State::Dead => {}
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
    pub(in crate::queues) fn first_from(&self, bucket: Bucket) -> Option<(Bucket, TaskId)> {
        let (key, id) = self.ready.range((bucket, 0)..).next()?;
        Some((key.0, *id))
    }

    /// The only worker that may have the next task of a bucket, if the bucket is not idle.
    pub(in crate::queues) fn holder(&self, bucket: Bucket) -> Option<Option<WorkerId>> {
        let holders = self.given.get(&bucket)?;
        match holders.len() {
            1 => holders.keys().next().copied(),
            _ => Some(None),
        }
    }
}
