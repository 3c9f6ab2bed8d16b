//! One queue at its owner: commits its tasks, and gives them to workers.

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::context::{Context, HANDOFF_TIMEOUT};
use super::handoff::Handoff;
use super::lanes::{Lanes, Round};
use super::message::{Carried, Change, Standing, TaskId, WorkerId, batches};
use super::registrations::Leaving;
use super::room::Room;
use super::store::{State, Store};
use super::uncommitted::{Subject, Uncommitted};
use super::worker_pool::WorkerPool;
use super::{Counts, Message};
use crate::forward::groups::GROUP;
use crate::forward::{Instance, Time};
use crate::shrink::Shrink;

/// How long the next owner waits for workers' registrations after the death of an owner.
const REGISTRATION_TIMEOUT: Time = Time::from_millis(500);

/// How long a redelivered task waits for a worker that has not had it.
const OTHER_WORKER_TIMEOUT: Time = Time::from_secs(10);

/// How many redelivered tasks are examined to find one for the free workers.
const MAX_TRIED_TASKS: usize = 64;

/// What an owner knows about a pusher's node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Origin {
    /// The last number that was received, and the last one that is committed.
    pub(super) seen: u64,
    pub(super) committed: u64,
    /// The first and the last number that came directly from there, not from a former owner.
    pub(super) direct: Option<(u64, u64)>,
    /// The last number that a former owner had received, once it has handed off everything.
    pub(super) handed_off: u64,
    /// It was asked for all uncommitted tasks.
    pub(super) is_asked: bool,
}

impl Origin {
    /// Whether a task that is no longer here was here before.
    pub(super) fn has_had(&self, number: u64) -> bool {
        let direct = self.direct;
        let is_direct = direct.is_some_and(|(first, last)| (first..=last).contains(&number));
        is_direct || number <= self.handed_off
    }
}

/// The changes that a replica gets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Feed {
    pub(super) to: Instance,
    /// The first change, the last one, and the last one that was acked.
    pub(super) first: u64,
    pub(super) seq: u64,
    pub(super) acked: u64,
    /// The change with which the replica is complete.
    pub(super) begun: u64,
}

impl Feed {
    /// A feed whose first change follows this number.
    pub(super) fn new(to: Instance, seq: u64) -> Self {
        Self {
            to,
            first: seq + 1,
            seq: 0,
            acked: 0,
            begun: 0,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OwnedQueue {
    pub(super) name: Bytes,
    pub(super) store: Store,
    /// By the instances of the pushers' nodes.
    pub(super) origins: BTreeMap<u64, Origin>,
    pub(super) workers: WorkerPool,
    /// Workers that take no more tasks, but still have some or will take tasks again.
    pub(super) leaving: BTreeMap<WorkerId, Leaving>,
    pub(super) feed: Option<Feed>,
    /// The node that had the replica before. It keeps its replica until the new one is complete.
    pub(super) former_replica: Option<Instance>,
    /// The last ack of the replica while changes were waiting, and when it came.
    pub(super) replica_progress: Option<(u64, Time)>,
    /// Since when there is no complete replica, although there is another node.
    pub(super) unreplicated_since: Option<Time>,
    /// Uncommitted tasks from pushers' nodes, in order.
    pub(super) uncommitted: VecDeque<Uncommitted>,
    /// Uncommitted tasks from former owners, in order.
    pub(super) moved: VecDeque<Uncommitted>,
    /// The former owner has handed off everything.
    pub(super) is_handed_off: bool,
    /// Tasks that were done lately, which former owners may not know.
    pub(super) recently_done: HashSet<TaskId, FixedState>,
    /// Tasks that were failed lately and are not here. A former owner may still hand them off.
    pub(super) recently_failed: HashSet<TaskId, FixedState>,
    /// The hand-off to the next owner.
    pub(super) handoff: Option<Handoff>,
    /// The owner that has received everything.
    pub(super) moved_to: Option<Instance>,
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
        owned.store.lanes = name.starts_with(GROUP).then(Lanes::default);
        owned.name = name;
        owned
    }

    /// Whether nothing in it waits for a time to pass, or for another node.
    pub(super) fn is_idle(&self) -> bool {
        let waits = !self.uncommitted.is_empty() || !self.moved.is_empty();
        let moves = self.handoff.is_some() || self.moved_to.is_some();
        self.store.len() == 0 && !waits && !moves
    }

    /// Sends a change to the replica. Returns its sequence number.
    pub(super) fn replicate(&mut self, context: &mut Context, change: Change) -> u64 {
        let Some(feed) = &mut self.feed else {
            return 0;
        };
        let seq = context.next_seq();
        let message = Message::Replicate {
            queue: self.name.clone(),
            after: std::mem::replace(&mut feed.seq, seq),
            seq,
            change,
        };
        context.send(feed.to, message);
        seq
    }

    /// Tells the replica which tasks are gone, if any.
    pub(super) fn replicate_gone(&mut self, context: &mut Context, tasks: Vec<TaskId>) {
        if !tasks.is_empty() {
            self.replicate(context, Change::Gone(tasks));
        }
    }

    /// The last number that was received from each pusher's node.
    pub(super) fn seen(&self) -> Vec<(u64, u64)> {
        let origins = self.origins.iter();
        origins.map(|(of, origin)| (*of, origin.seen)).collect()
    }

    /// The changes so far make the replica complete.
    pub(super) fn set_replica_begun(&mut self) {
        if let Some(feed) = &mut self.feed {
            feed.begun = feed.seq;
        }
    }

    pub(super) fn is_replicated(&self) -> bool {
        self.feed.is_some_and(|feed| feed.acked >= feed.begun)
    }

    /// The sequence number of the last change. A new task is committed when the replica has acked
    /// it.
    pub(super) fn last_change(&self) -> u64 {
        self.feed.map_or(0, |feed| feed.seq)
    }

    /// Adds tasks from a pusher's node, or from a `part` of a former owner's hand-off.
    pub(super) fn add(
        &mut self,
        context: &mut Context,
        tasks: Vec<Carried>,
        part: Option<(Instance, u64)>,
    ) {
        // A former owner removes its tasks once their part is accepted, also if they were here
        // before. So the replica must ack a new change: it may no longer exist.
        let seq = match tasks.is_empty() && part.is_none() {
            true => self.last_change(),
            false => self.replicate(context, Change::Add(tasks.clone())),
        };
        for task in tasks {
            let (id, is_known) = (task.id, self.store.contains(task.id));
            let class = u8::from(part.is_none());
            let (attempt, body) = (task.attempt, task.body.0);
            self.store.add(id, class, attempt, State::Uncommitted, body);
            match part {
                None if is_known => self.wait_for(Subject::Known(id), seq),
                None => self.wait_for(Subject::Pushed(id), seq),
                Some(_) if is_known => {}
                Some(_) => self.wait_for(Subject::Moved(id, task.standing, false), seq),
            }
        }
        if let Some((former, part)) = part {
            self.wait_for(Subject::Part(former, part), seq);
        }
    }

    /// Commits the replicated tasks, as far as there is room. Returns them.
    pub(super) fn commit(&mut self, context: &mut Context, room: &mut Room) -> Vec<TaskId> {
        let mut numbers: BTreeMap<u64, u64> = BTreeMap::new();
        let mut note = |id: TaskId| {
            let last = numbers.entry(id.origin).or_default();
            *last = id.number.max(*last);
        };
        let (mut parts, mut tasks) = (Vec::new(), Vec::new());
        while let Some(what) = self.next_committed(room) {
            match what {
                Subject::Part(former, seq) => parts.push((former, seq)),
                Subject::Known(id) => note(id),
                Subject::Pushed(id) => {
                    note(id);
                    room.take(self.store.cost(id));
                    self.store.set(id, State::Ready);
                    tasks.push(id);
                }
                Subject::Moved(id, standing, is_pushed) => {
                    if is_pushed {
                        note(id);
                    }
                    let state = match standing {
                        Standing::Ready => State::Ready,
                        Standing::Dead => State::Dead,
                        Standing::Given => State::Given(None, context.now),
                    };
                    self.store.set(id, state);
                    tasks.push(id);
                }
            }
        }
        self.uncommitted.shrink();
        self.moved.shrink();
        for (of, number) in numbers {
            if let Some(origin) = self.origins.get_mut(&of) {
                origin.committed = origin.committed.max(number);
            }
            context.ack_committed(Instance(of), self.name.clone(), number);
        }
        for (former, seq) in parts {
            let queue = self.name.clone();
            context.send(former, Message::Moved { queue, seq });
        }
        tasks
    }

    /// Gives tasks to workers.
    pub(super) fn give(&mut self, context: &mut Context) {
        // After a hand-off, the next owner gives the tasks.
        let is_elsewhere = self.handoff.is_some() || self.moved_to.is_some();
        let is_idle = !self.store.has_ready() || self.workers.is_empty();
        if is_elsewhere || is_idle || self.waits_for_others(context) {
            return;
        }
        let mut given: BTreeMap<WorkerId, Vec<Carried>> = BTreeMap::new();
        let mut round = self.round();
        while let Some((id, worker_id)) = self.next(&mut round, context.now) {
            // Sequence numbers never repeat, so a worker that returns has only received lower ones.
            let (number, bytes) = (context.next_seq(), self.store.cost(id));
            self.workers
                .change(&worker_id, |it| it.give(id, number, bytes));
            self.store
                .set(id, State::Given(Some(worker_id), context.now));
            if let Some(task) = self.store.get(id) {
                self.counts.given += 1;
                self.counts.again += u64::from(task.attempt > 0);
                given.entry(worker_id).or_default().push(task.carried(id));
            }
        }
        for (worker_id, tasks) in given {
            let worker = self.workers.get(&worker_id);
            for tasks in batches(tasks) {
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
        let has_all = self.is_handed_off && self.moved.is_empty();
        // A node that has just started does not know who owned the queue before.
        let is_live = former.map_or(!context.live.is_empty(), |it| context.live.contains(&it));
        let timeout = match is_live && !has_all {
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
        for (id, task) in self.store.next_ready(MAX_TRIED_TASKS) {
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
