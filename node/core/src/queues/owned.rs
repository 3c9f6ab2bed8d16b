//! One queue at its owner: its state, and how it gives tasks to workers.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::Counts;
use super::commits::Commits;
use super::context::{Context, HANDOFF_TIMEOUT};
use super::copy::QueueCopy;
use super::handoff::{Handoff, UnackedPiece};
use super::registrations::Leaving;
use super::replication::Feed;
use super::sticky::{Buckets, Round};
use super::store::State;
use super::worker_pool::WorkerPool;
use crate::mesh::{Instance, Time, WorkerId};
use crate::names::groups::GROUP;
use crate::wire::queues::{Carried, Message, TaskId, batches};

/// How long the next owner waits for workers' registrations after the death of an owner.
const REGISTRATION_TIMEOUT: Time = Time::from_millis(500);

/// How long a redelivered task waits for a worker that has not had it.
const OTHER_WORKER_TIMEOUT: Time = Time::from_secs(10);

/// How many redelivered tasks are examined to find one for the free workers.
const MAX_TRIED_TASKS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct OwnedQueue {
    pub(super) name: Bytes,
    /// Only [`OwnedQueue::change`] adds or removes anything. Who has a task is not replicated.
    pub(super) copy: QueueCopy,
    pub(super) commits: Commits,
    pub(super) workers: WorkerPool,
    /// Workers that take no more tasks, but still have some or will take tasks again.
    pub(super) leaving: BTreeMap<WorkerId, Leaving>,
    pub(super) feed: Option<Feed>,
    /// The nodes that had the replica before. They keep it until the new one is complete.
    pub(super) former_replicas: BTreeSet<Instance>,
    /// Since when there is no complete replica, although there is another node.
    pub(super) unreplicated_since: Option<Time>,
    /// Unacked parts of hand-offs to this node, in order.
    pub(super) parts: VecDeque<UnackedPiece>,
    /// The former owner has handed off everything.
    pub(super) is_handed_off: bool,
    /// When a whole copy last arrived, from a former owner or from a replica.
    pub(super) arrived_at: Option<Time>,
    /// Tasks that workers have failed while a hand-off was on its way.
    pub(super) failed_early: HashSet<TaskId, FixedState>,
    /// The hand-off to the next owner.
    pub(super) handoff: Option<Handoff>,
    /// It is no longer used, and stays only for its finished ids. Users do not see it.
    pub(super) is_dormant: bool,
    pub(super) used_at: Time,
    /// When it last had a worker, or when it came here.
    pub(super) attended_at: Time,
    pub(super) counts: Counts,
}

impl OwnedQueue {
    pub(super) fn new(name: Bytes, now: Time) -> Self {
        let mut owned = Self {
            attended_at: now,
            ..Self::default()
        };
        owned.copy.store.lanes = name.starts_with(GROUP).then(Buckets::default);
        owned.name = name;
        owned
    }

    /// Whether nothing in it waits for a time to pass, or for another node.
    pub(super) fn is_idle(&self) -> bool {
        let waits = self.commits.len() > 0 || !self.parts.is_empty();
        self.copy.store.len() == 0 && !waits && self.handoff.is_none()
    }

    /// Panics if its parts contradict each other.
    pub(super) fn assert_invariants(&self, context: &Context) {
        let store = &self.copy.store;
        store.assert_indexed();
        let is_awaited = store.uncommitted() <= self.commits.len();
        assert!(is_awaited, "each uncommitted task waits for its ack");
        let replica = self.feed.map(|feed| feed.to);
        assert_eq!(replica, context.replica_of(&self.name));
        let next_owner = self.handoff.as_ref().map(|it| it.to);
        assert!(next_owner.is_none_or(|it| it == context.owner_of(&self.name)));
        assert!(!self.is_dormant || store.len() == 0 && self.workers.is_empty());
    }

    /// Gives tasks to workers.
    pub(super) fn give(&mut self, context: &mut Context) {
        let is_idle = !self.copy.store.has_ready() || self.workers.is_empty();
        if is_idle || context.cached_owner_of(&self.name) != context.me {
            return;
        }
        if self.waits_for_others(context) {
            return;
        }
        let mut given: BTreeMap<WorkerId, Vec<Carried>> = BTreeMap::new();
        let mut round = self.round();
        while let Some((id, worker_id)) = self.next(&mut round, context.now) {
            // Sequence numbers never repeat, so a worker that returns has only received lower ones.
            let (number, bytes) = (context.next_seq(), self.copy.store.cost(id));
            self.workers
                .change(&worker_id, |it| it.give(id, number, bytes));
            self.copy
                .store
                .set(id, State::Given(Some(worker_id), context.now));
            if let Some(task) = self.copy.store.get(id) {
                self.counts.given += 1;
                self.counts.again += u64::from(task.attempt > 0);
                given.entry(worker_id).or_default().push(task.carried(id));
            }
        }
        for (worker_id, tasks) in given {
            let worker = self.workers.get(&worker_id);
            for tasks in batches(tasks, |task| task.body.len()) {
                let last = tasks.last().map(|task| task.id);
                let seq = worker.zip(last).and_then(|(it, last)| it.number(last));
                let message = Message::Give {
                    queue: self.name.clone(),
                    worker: worker_id.1,
                    // A worker's node that has received this has received all lower numbers.
                    seq: seq.unwrap_or(0),
                    tasks,
                };
                context.send(worker_id.0, message);
            }
        }
    }

    /// Whether a new owner still waits for the former owner's tasks, or for registrations.
    fn waits_for_others(&self, context: &Context) -> bool {
        let Some((former, since)) = context.last_other_owner_of(&self.name) else {
            return false;
        };
        // A node that has just started does not know who owned the queue before.
        let is_live = former.map_or(!context.mesh.live().is_empty(), |it| {
            context.mesh.live().contains(&it)
        });
        // The replica of a dead owner can be at a third node.
        let has_arrived = (self.arrived_at).is_some_and(|at| since < at + HANDOFF_TIMEOUT);
        let is_awaited = match is_live {
            true => !self.is_handed_off,
            false => !has_arrived && !context.mesh.live().is_empty(),
        };
        let timeout = match is_awaited {
            true => HANDOFF_TIMEOUT,
            false => REGISTRATION_TIMEOUT,
        };
        context.now < since + timeout
    }

    /// The next task and its worker.
    fn next(&mut self, round: &mut Option<Round>, now: Time) -> Option<(TaskId, WorkerId)> {
        if let Some(round) = round {
            return self.next_of(round);
        }
        for (id, task) in self.copy.store.next_ready(MAX_TRIED_TASKS) {
            let tried = task.tried.as_deref();
            let waits = tried.is_some_and(|it| now < it.at + OTHER_WORKER_TIMEOUT);
            match self.workers.pick(task.cost(), task.tried_by(), waits) {
                Some(worker_id) => return Some((id, worker_id)),
                // This task waits for workers that are busy. The next one may not.
                None if waits => {}
                None => return None,
            }
        }
        None
    }
}
