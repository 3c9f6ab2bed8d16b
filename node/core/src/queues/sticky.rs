//! Keeps a topic's messages together, for groups whose members ask for this. The next message of a
//! topic can only go to another member if no member has an earlier one.

use std::collections::BTreeMap;

use zmesh_partition::Partition;
use zmesh_zmtp::frames::frames;

use super::owned::OwnedQueue;
use super::store::{Order, State, Task};
use crate::mesh::{WorkerId, mix};
use crate::pubsub::subject;
use crate::wire::queues::TaskId;

/// The number of lanes that topics are spread over. One member has all messages of a lane.
const BUCKETS: u16 = 256;

/// A number below [`BUCKETS`].
pub(super) type Bucket = u16;

/// The topic of a group's message.
pub(super) fn topic_of(body: &[u8]) -> &[u8] {
    let first = frames(body, 0..body.len()).next();
    let topic = first.and_then(|(_, range)| body.get(range));
    subject(topic.unwrap_or_default())
}

/// The ready tasks of each lane, and the workers that have other tasks of it.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    ready: BTreeMap<(Bucket, Order), TaskId>,
    /// How many tasks each worker has, by lane. `None` is an unknown worker.
    given: BTreeMap<Bucket, BTreeMap<Option<WorkerId>, u32>>,
    /// Where the next [`Round`] begins, so that each lane gets its turn.
    next: Bucket,
    /// The worker of each idle lane, for this version of the worker pool.
    chosen: BTreeMap<Bucket, WorkerId>,
    chosen_among: u64,
}

impl Buckets {
    /// The lane of a message, by its topic.
    pub(super) fn of(body: &[u8]) -> Bucket {
        Partition::of_topic(topic_of(body)).get() % BUCKETS
    }

    /// The state of a task has changed.
    pub(super) fn change(
        &mut self,
        lane: Bucket,
        order: Order,
        id: TaskId,
        (before, now): (State, State),
    ) {
        match before {
            State::Ready => drop(self.ready.remove(&(lane, order))),
            State::Given(worker_id, _) => self.take(lane, worker_id),
            State::Later(_) => self.take(lane, None),
            State::Uncommitted | State::Dead => {}
        }
        match now {
            State::Ready => drop(self.ready.insert((lane, order), id)),
            State::Given(worker_id, _) => self.put(lane, worker_id),
            // The next messages of its topic have to wait for it.
            State::Later(_) => self.put(lane, None),
            State::Uncommitted | State::Dead => {}
        }
    }

    fn put(&mut self, lane: Bucket, worker_id: Option<WorkerId>) {
        let holders = self.given.entry(lane).or_default();
        *holders.entry(worker_id).or_default() += 1;
    }

    fn take(&mut self, lane: Bucket, worker_id: Option<WorkerId>) {
        let Some(holders) = self.given.get_mut(&lane) else {
            return;
        };
        if let Some(count) = holders.get_mut(&worker_id) {
            *count -= 1;
            if *count == 0 {
                holders.remove(&worker_id);
            }
        }
        if holders.is_empty() {
            self.given.remove(&lane);
        }
    }

    /// The first ready task, from this lane on.
    fn first_from(&self, lane: Bucket) -> Option<(Bucket, TaskId)> {
        let (key, id) = self.ready.range((lane, (0, 0))..).next()?;
        Some((key.0, *id))
    }

    /// The only worker that may have the next task of a lane, if the lane is not idle.
    fn holder(&self, lane: Bucket) -> Option<Option<WorkerId>> {
        let holders = self.given.get(&lane)?;
        match holders.len() {
            1 => holders.keys().next().copied(),
            _ => Some(None),
        }
    }
}

/// A pseudorandom number for a worker and a lane, for rendezvous hashing.
fn rank((node, client): WorkerId, lane: Bucket) -> u64 {
    mix(node.0 ^ u64::from(client.0) << 16 ^ u64::from(lane))
}

/// Visits the lanes in turn, each until it has no task that a worker can take.
#[derive(Debug)]
pub(super) struct Round {
    at: Bucket,
    end: Bucket,
    wrapped: bool,
}

impl OwnedQueue {
    /// Begins to give tasks by lane, if a worker asks for this.
    pub(super) fn round(&self) -> Option<Round> {
        let sticky = self.workers.is_any_sticky();
        let lanes = self.copy.store.lanes.as_ref().filter(|_| sticky)?;
        Some(Round {
            at: lanes.next,
            end: lanes.next,
            wrapped: false,
        })
    }

    /// The worker for a task of an idle lane: the same one until the pool changes or it has failed.
    fn choose(&mut self, lane: Bucket, id: TaskId) -> Option<WorkerId> {
        let worker_ids = self.workers.iter().map(|(worker_id, _)| *worker_id);
        let tried = self
            .copy
            .store
            .get(id)
            .map(Task::tried_by)
            .unwrap_or_default();
        if !tried.is_empty() {
            let when = |worker_id| tried.iter().position(|it| *it == worker_id);
            let late = |worker_id: &WorkerId| self.workers.is_late(worker_id);
            return worker_ids.min_by_key(|it| (late(it), when(*it), rank(*it, lane)));
        }
        let lanes = self.copy.store.lanes.as_mut()?;
        if lanes.chosen_among != self.workers.version() {
            lanes.chosen_among = self.workers.version();
            lanes.chosen.clear();
        }
        if let Some(worker_id) = lanes.chosen.get(&lane) {
            return Some(*worker_id);
        }
        let worker_id = worker_ids.max_by_key(|it| (!self.workers.is_late(it), rank(*it, lane)))?;
        lanes.chosen.insert(lane, worker_id);
        Some(worker_id)
    }

    /// The next task of a round, and its worker.
    pub(super) fn next_of(&mut self, round: &mut Round) -> Option<(TaskId, WorkerId)> {
        loop {
            let lanes = self.copy.store.lanes.as_ref()?;
            let found = lanes.first_from(round.at);
            let Some((lane, id)) = found.filter(|(lane, _)| !round.wrapped || *lane < round.end)
            else {
                if round.wrapped {
                    return None;
                }
                (round.at, round.wrapped) = (0, true);
                continue;
            };
            round.at = lane;
            let worker_id = match (lanes.holder(lane), self.copy.store.get(id)) {
                // Another worker should try it, once this one has no more messages of the topic.
                (Some(Some(holder)), Some(task))
                    if task.tried_by().contains(&holder) && self.workers.len() > 1 =>
                {
                    None
                }
                (Some(holder), _) => holder,
                (None, _) => self.choose(lane, id),
            };
            let bytes = self.copy.store.cost(id);
            let takes = |worker_id: &WorkerId| {
                self.workers
                    .get(worker_id)
                    .is_some_and(|it| it.takes(bytes))
            };
            if let Some(worker_id) = worker_id.filter(takes) {
                self.copy.store.lanes.as_mut()?.next = (lane + 1) % BUCKETS;
                return Some((id, worker_id));
            }
            round.at += 1;
        }
    }
}
