//! The tasks of one queue, in their order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::sticky::{Bucket, Buckets};
use crate::memory::Shrink;
use crate::memory::compact;
use crate::mesh::{Time, WorkerId};
use crate::wire::queues::{AGAIN, Carried, Entry, Standing, TaskId};

/// Memory that a task takes in addition to its bytes.
pub(super) const OVERHEAD_BYTES: usize = 128;

/// A task's position in the queue. Tasks from a former owner come before those from pushers' nodes.
pub(super) type Order = (u8, u64);

/// The first part of an [`Order`].
const MERGED: u8 = 0;
const PUSHED: u8 = 1;

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It is not committed yet, so no worker gets it.
    Uncommitted,
    Ready,
    /// A worker has failed it. It becomes [`State::Ready`] again at this time.
    Later(Time),
    /// The worker that has it, if known, and since when.
    Given(Option<WorkerId>, Time),
    Dead,
}

/// Workers that had a task and have not done it.
#[derive(Debug, Default)]
pub(super) struct Tried {
    /// The last of them, in order. Other workers are preferred.
    pub(super) by: Vec<WorkerId>,
    pub(super) at: Time,
    /// The reason that the last one gave.
    pub(super) reason: Bytes,
}

/// How many workers are remembered.
const MAX_TRIED: usize = 8;

#[derive(Debug)]
pub(super) struct Task {
    pub(super) order: Order,
    /// The first number that it stands for: see [`Entry::previous`].
    pub(super) first: u64,
    pub(super) attempt: u8,
    pub(super) state: State,
    /// The workers that had it and have not done it, if any.
    pub(super) tried: Option<Box<Tried>>,
    bucket: Bucket,
    pub(super) body: Bytes,
}

impl Task {
    /// Workers that had it and have not done it.
    pub(super) fn tried_by(&self) -> &[WorkerId] {
        self.tried.as_ref().map_or(&[], |tried| &tried.by)
    }

    /// The reason that the last worker gave.
    pub(super) fn reason(&self) -> Bytes {
        let tried = self.tried.as_ref();
        tried.map(|tried| tried.reason.clone()).unwrap_or_default()
    }

    pub(super) fn cost(&self) -> usize {
        OVERHEAD_BYTES + self.body.len()
    }

    /// Whether a worker has it, or may have had it.
    pub(super) fn may_be_delivered(&self) -> bool {
        self.attempt > 0 || matches!(self.state, State::Given(..))
    }

    pub(super) fn entry(&self, id: TaskId) -> Entry {
        Entry {
            previous: self.first.saturating_sub(1),
            task: self.carried(id),
        }
    }

    pub(super) fn carried(&self, id: TaskId) -> Carried {
        let standing = match self.state {
            State::Uncommitted | State::Ready | State::Later(_) => Standing::Ready,
            State::Given(..) => Standing::Given,
            State::Dead => Standing::Dead,
        };
        Carried {
            id,
            attempt: self.attempt,
            standing,
            body: self.body.clone().into(),
        }
    }
}

/// The tasks of one queue, with an index for each [`State`].
#[derive(Debug, Default)]
pub(super) struct Store {
    tasks: HashMap<TaskId, Task, FixedState>,
    order: BTreeMap<Order, TaskId>,
    /// Ready tasks that no worker has had, and the others.
    fresh: BTreeMap<Order, TaskId>,
    redelivered: BTreeMap<Order, TaskId>,
    later: BTreeSet<(Time, TaskId)>,
    dead: BTreeMap<Order, TaskId>,
    given: BTreeSet<(Time, TaskId)>,
    uncommitted: usize,
    /// Bytes of all tasks, of uncommitted ones and of dead letters.
    bytes: usize,
    uncommitted_bytes: usize,
    dead_bytes: usize,
    /// The last position that was used.
    last: u64,
    /// Only for groups, whose members may want the messages of a topic together.
    pub(super) buckets: Option<Buckets>,
}

impl Store {
    pub(super) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Tasks that wait for a worker.
    pub(super) fn ready(&self) -> usize {
        self.fresh.len() + self.redelivered.len() + self.later.len()
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.fresh.is_empty() || !self.redelivered.is_empty()
    }

    /// Makes failed tasks ready again when their pause is over.
    pub(super) fn end_pauses(&mut self, now: Time) {
        while let Some((_, id)) = self.later.first().copied().filter(|(at, _)| *at <= now) {
            self.set(id, State::Ready);
        }
    }

    pub(super) fn given(&self) -> usize {
        self.given.len()
    }

    /// A task that a worker has had since this time, or for longer.
    pub(super) fn given_before(&self, time: Time) -> Option<TaskId> {
        let (since, id) = self.given.first()?;
        (*since <= time).then_some(*id)
    }

    /// This node did not run for this long. If the whole machine was suspended, the workers have
    /// not run either, so this time does not count.
    pub(super) fn skip_pause(&mut self, paused: Time, now: Time) {
        self.given.clear();
        for (id, task) in &mut self.tasks {
            if let State::Given(_, since) = &mut task.state {
                *since = (*since + paused).min(now);
                self.given.insert((*since, *id));
            }
        }
    }

    pub(super) fn dead(&self) -> usize {
        self.dead.len()
    }

    pub(super) fn dead_bytes(&self) -> usize {
        self.dead_bytes
    }

    pub(super) fn uncommitted(&self) -> usize {
        self.uncommitted
    }

    /// Committed tasks that are still to be done, and their bytes.
    pub(super) fn open(&self) -> (usize, usize) {
        let tasks = self.len() - self.dead() - self.uncommitted;
        (tasks, self.bytes - self.dead_bytes - self.uncommitted_bytes)
    }

    pub(super) fn contains(&self, id: TaskId) -> bool {
        self.tasks.contains_key(&id)
    }

    pub(super) fn get(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(&id)
    }

    /// The bytes that a task takes, or 0 if it is not here.
    pub(super) fn cost(&self, id: TaskId) -> usize {
        self.get(id).map_or(0, Task::cost)
    }

    pub(super) fn state(&self, id: TaskId) -> Option<State> {
        self.get(id).map(|task| task.state)
    }

    /// Adds a task at the end. A known one stays as it is.
    pub(super) fn add(&mut self, entry: &Entry, state: State) {
        let (id, body) = (entry.task.id, &entry.task.body.0);
        if self.contains(id) {
            return;
        }
        self.last += 1;
        let order = (PUSHED, self.last);
        let task = Task {
            order,
            first: entry.first(),
            attempt: entry.task.attempt,
            state: State::Uncommitted,
            tried: None,
            bucket: self.buckets.as_ref().map_or(0, |_| Buckets::of(body)),
            body: body.clone(),
        };
        self.bytes += task.cost();
        self.uncommitted += 1;
        self.uncommitted_bytes += task.cost();
        self.order.insert(order, id);
        self.tasks.insert(id, task);
        if state != State::Uncommitted {
            self.set(id, state);
        }
    }

    /// Moves a task from another copy before those that were pushed here.
    pub(super) fn move_forward(&mut self, id: TaskId) {
        let Some(task) = self.get(id).filter(|task| task.order.0 == PUSHED) else {
            return;
        };
        let (state, before) = (task.state, task.order);
        self.set(id, State::Uncommitted);
        self.last += 1;
        let order = (MERGED, self.last);
        self.order.remove(&before);
        self.order.insert(order, id);
        self.tasks.entry(id).and_modify(|task| task.order = order);
        self.set(id, state);
    }

    /// Panics unless each task is in the index of its state.
    pub(super) fn assert_indexed(&self) {
        let indexed = self.ready() + self.given() + self.dead() + self.uncommitted;
        assert_eq!((indexed, self.order.len()), (self.len(), self.len()));
    }

    /// Marks all tasks as redelivered.
    pub(super) fn mark_all(&mut self) {
        let tasks = self.tasks.values_mut();
        tasks.for_each(|task| task.attempt |= AGAIN);
    }

    /// Changes the state of a task.
    pub(super) fn set(&mut self, id: TaskId, state: State) {
        let Some(task) = self.tasks.get_mut(&id) else {
            return;
        };
        if let Some(buckets) = &mut self.buckets {
            buckets.change(task.bucket, task.order, id, task.state, state);
        }
        let ready = match task.tried {
            None => &mut self.fresh,
            Some(_) => &mut self.redelivered,
        };
        match task.state {
            State::Uncommitted => {
                self.uncommitted -= 1;
                self.uncommitted_bytes -= task.cost();
            }
            State::Ready => drop(ready.remove(&task.order)),
            State::Later(at) => drop(self.later.remove(&(at, id))),
            State::Given(_, since) => drop(self.given.remove(&(since, id))),
            State::Dead => {
                self.dead.remove(&task.order);
                self.dead_bytes -= task.cost();
            }
        }
        task.state = state;
        match state {
            State::Uncommitted => {
                self.uncommitted += 1;
                self.uncommitted_bytes += task.cost();
            }
            State::Ready => drop(ready.insert(task.order, id)),
            State::Later(at) => drop(self.later.insert((at, id))),
            State::Given(_, since) => drop(self.given.insert((since, id))),
            State::Dead => {
                self.dead.insert(task.order, id);
                self.dead_bytes += task.cost();
            }
        }
    }

    pub(super) fn set_attempt(&mut self, id: TaskId, attempt: u8) {
        if let Some(task) = self.tasks.get_mut(&id) {
            task.attempt = attempt;
        }
    }

    /// A worker has not done a task, which is not ready yet.
    pub(super) fn note_tried(
        &mut self,
        id: TaskId,
        by: Option<WorkerId>,
        reason: &Bytes,
        now: Time,
    ) {
        let Some(task) = self.tasks.get_mut(&id) else {
            return;
        };
        let tried = task.tried.get_or_insert_default();
        tried.at = now;
        tried.reason = compact(reason);
        if let Some(worker_id) = by {
            tried.by.retain(|it| *it != worker_id);
            if tried.by.len() >= MAX_TRIED {
                tried.by.remove(0);
            }
            tried.by.push(worker_id);
        }
    }

    pub(super) fn remove(&mut self, id: TaskId) -> Option<Task> {
        self.set(id, State::Uncommitted);
        let task = self.tasks.remove(&id)?;
        self.tasks.shrink();
        self.order.remove(&task.order);
        self.bytes -= task.cost();
        self.uncommitted -= 1;
        self.uncommitted_bytes -= task.cost();
        Some(task)
    }

    /// The next tasks for workers, in order: some that other workers have had, and the first one
    /// that any worker can take.
    pub(super) fn next_ready(&self, max: usize) -> impl Iterator<Item = (TaskId, &Task)> {
        let fresh = self.fresh.first_key_value();
        let is_next = move |order| fresh.is_none_or(|(first, _)| order < first);
        let redelivered = self.redelivered.iter().take(max);
        let tasks = redelivered.take_while(move |(order, _)| is_next(*order));
        let tasks = tasks.chain(fresh);
        tasks.filter_map(|(_, id)| Some((*id, self.tasks.get(id)?)))
    }

    pub(super) fn first_dead(&self) -> Option<TaskId> {
        self.dead.values().next().copied()
    }

    /// Dead letters, oldest first.
    pub(super) fn dead_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = self.dead.values();
        tasks.filter_map(|id| Some((*id, self.tasks.get(id)?)))
    }

    /// All tasks in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = self.order.values();
        tasks.filter_map(|id| Some((*id, self.tasks.get(id)?)))
    }
}
