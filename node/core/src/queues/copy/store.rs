//! The tasks of one queue, in their order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::buckets::Buckets;
use super::notes::Notes;
use super::table::{Positions, Table};
use super::task::PUSHED;
use super::{Order, State, Task};
use crate::memory::compact;
use crate::mesh::{Time, WorkerId};
use crate::wire::queues::{AGAIN, Entry, FailureKind, Note, TaskId};

/// How many workers of a task are remembered.
const MAX_TRIED: usize = 8;

/// The tasks of one queue, with an index for each [`State`].
///
/// **Invariant:** each task is in the index of its state, and in no other. Only a
/// [`QueueCopy`](super::QueueCopy) can add or remove tasks.
#[derive(Debug, Default)]
pub(in crate::queues) struct Store {
    tasks: Table,
    /// Ready tasks that no worker has had, and the others.
    fresh: Positions,
    redelivered: Positions,
    later: BTreeSet<(Time, TaskId)>,
    dead: Positions,
    given: BTreeSet<(Time, TaskId)>,
    delayed: BTreeSet<(Time, TaskId)>,
    reserved: BTreeSet<(Time, TaskId)>,
    notes: Notes,
    uncommitted: usize,
    /// Bytes of all tasks, of uncommitted ones and of dead letters.
    bytes: usize,
    uncommitted_bytes: usize,
    dead_bytes: usize,
    /// The last position that was used.
    last: u64,
    /// Only for groups, whose members may want the messages of a topic together.
    buckets: Option<Buckets>,
}

impl Store {
    /// An empty store for a group.
    pub(in crate::queues) fn with_buckets() -> Self {
        Self {
            buckets: Some(Buckets::default()),
            ..Self::default()
        }
    }

    pub(in crate::queues) fn buckets(&self) -> Option<&Buckets> {
        self.buckets.as_ref()
    }

    pub(in crate::queues) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(in crate::queues) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Tasks that wait for a worker.
    pub(in crate::queues) fn ready(&self) -> usize {
        self.fresh.len() + self.redelivered.len() + self.later.len()
    }

    pub(in crate::queues) fn has_ready(&self) -> bool {
        self.fresh.len() + self.redelivered.len() > 0
    }

    /// Makes failed and delayed tasks ready when their time has come.
    pub(in crate::queues) fn end_pauses(&mut self, now: Time) {
        while let Some((_, id)) = self.later.first().copied().filter(|(at, _)| *at <= now) {
            self.set(id, State::Ready);
            self.note_due(id, now);
        }
        while let Some((_, id)) = self.delayed.first().copied().filter(|(at, _)| *at <= now) {
            self.notes.add(id, &Note::Delay(0), now);
            self.set(id, State::Ready);
            self.note_due(id, now);
        }
    }

    /// The time for which a ready task waits begins now.
    pub(in crate::queues) fn note_due(&mut self, id: TaskId, now: Time) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.set_due_since(now);
        }
    }

    pub(in crate::queues) fn last_position(&self) -> u64 {
        self.last
    }

    /// The position of the first task that has yet to be delivered for the first time.
    pub(in crate::queues) fn front_position(&self) -> u64 {
        let uncommitted = (self.last + 1).saturating_sub(self.uncommitted as u64);
        self.first_fresh().map_or(uncommitted, |it| it.1.position())
    }

    /// The first ready tasks that no worker has had, and the first of the others; `max` of each.
    pub(in crate::queues) fn first_ready(&self, max: usize) -> impl Iterator<Item = &Task> {
        let (fresh, again) = (self.fresh.iter(), self.redelivered.iter());
        self.at(fresh.take(max).chain(again.take(max)))
            .map(|it| it.1)
    }

    pub(in crate::queues) fn delayed(&self) -> usize {
        self.delayed.len()
    }

    /// Tasks that a worker has, or may return to.
    pub(in crate::queues) fn given(&self) -> usize {
        self.given.len() + self.reserved.len()
    }

    /// A task whose reservation has ended by this time, and how its worker was lost.
    pub(in crate::queues) fn reserved_until(&self, time: Time) -> Option<(TaskId, FailureKind)> {
        let (_, id) = self.reserved.first().filter(|(until, _)| *until <= time)?;
        match self.state(*id)? {
            State::Reserved(_, why) => Some((*id, why)),
            _ => None,
        }
    }

    /// A task that a worker has had since this time, or for longer.
    pub(in crate::queues) fn given_before(&self, time: Time) -> Option<TaskId> {
        let (since, id) = self.given.first()?;
        (*since <= time).then_some(*id)
    }

    /// This node did not run for this long. If the whole machine was suspended, the workers have
    /// not run either, so this time does not count.
    pub(in crate::queues) fn skip_pause(&mut self, paused: Time, now: Time) {
        self.given.clear();
        self.reserved.clear();
        for task in self.tasks.iter_mut() {
            if let State::Given(by, since) = task.state() {
                let since = (since + paused).min(now);
                task.set_state(State::Given(by, since));
                self.given.insert((since, task.id));
            } else if let State::Reserved(until, why) = task.state() {
                task.set_state(State::Reserved(until + paused, why));
                self.reserved.insert((until + paused, task.id));
            }
        }
    }

    pub(in crate::queues) fn dead(&self) -> usize {
        self.dead.len()
    }

    pub(in crate::queues) fn dead_bytes(&self) -> usize {
        self.dead_bytes
    }

    pub(in crate::queues) fn uncommitted(&self) -> usize {
        self.uncommitted
    }

    /// Committed tasks that are still to be done, and their bytes.
    pub(in crate::queues) fn open(&self) -> (usize, usize) {
        let tasks = self.len() - self.dead() - self.uncommitted;
        (tasks, self.bytes - self.dead_bytes - self.uncommitted_bytes)
    }

    pub(in crate::queues) fn contains(&self, id: TaskId) -> bool {
        self.get(id).is_some()
    }

    pub(in crate::queues) fn get(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(id)
    }

    /// The bytes that a task takes, or 0 if it is not here.
    pub(in crate::queues) fn cost(&self, id: TaskId) -> usize {
        self.get(id).map_or(0, Task::cost)
    }

    pub(in crate::queues) fn notes(&self) -> &Notes {
        &self.notes
    }

    /// Adds a note to a task, if that is here.
    pub(super) fn note(&mut self, id: TaskId, note: &Note, now: Time) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        self.notes.add(id, note, now);
        // The index of a ready task depends on `tried`.
        if task.state() != State::Ready && matches!(note, Note::Suspect | Note::Reason(_)) {
            let tried = task.tried.get_or_insert_default();
            if let Note::Reason(reason) = note {
                tried.reason = compact(reason);
            }
        }
    }

    /// The notes of a task, for another copy.
    pub(super) fn export_notes(&self, id: TaskId, now: Time) -> impl Iterator<Item = Note> {
        let dead = self.get(id).filter(|it| it.state() == State::Dead);
        let reason = dead.map(|it| Note::Reason(it.reason()));
        self.notes.export(id, now).chain(reason)
    }

    pub(in crate::queues) fn state(&self, id: TaskId) -> Option<State> {
        self.get(id).map(Task::state)
    }

    /// Adds a task at the end. A known one stays as it is.
    pub(super) fn add(&mut self, entry: &Entry, state: State) {
        let (id, body) = (entry.task.id, &entry.task.body.0);
        if self.contains(id) {
            return;
        }
        self.last += 1;
        let bucket = self.buckets.as_ref().map_or(0, |_| Buckets::of(body));
        let task = Task::new(entry, PUSHED | self.last, bucket);
        self.bytes += task.cost();
        self.uncommitted += 1;
        self.uncommitted_bytes += task.cost();
        self.tasks.insert(task);
        if state != State::Uncommitted {
            self.set(id, state);
        }
    }

    /// Moves a task from another copy before those that were pushed here.
    pub(in crate::queues) fn move_forward(&mut self, id: TaskId) {
        if self.get(id).is_some_and(|task| task.order >= PUSHED) {
            self.move_to_end(id, 0);
        }
    }

    /// Moves each task behind the earlier ones of its origin. A copy can lack those, and replicas
    /// and disks have the order of arrival, in which a push can precede a hand-off.
    ///
    /// Positions only rise, so a reader with a cursor misses no task.
    pub(in crate::queues) fn restore_order(&mut self) {
        let mut last = BTreeMap::new();
        let is_next = |id: TaskId| last.insert(id.origin, id.number) < Some(id.number);
        if self.iter().map(|(id, _)| id).all(is_next) {
            return;
        }
        let mut tasks = Vec::from_iter(self.iter().map(|(id, task)| (task.order, id)));
        tasks.sort_unstable_by_key(|(_, id)| *id);
        for of_origin in tasks.chunk_by_mut(|a, b| a.1.origin == b.1.origin) {
            let mut highest = 0;
            for (order, _) in of_origin {
                highest = highest.max(*order);
                *order = highest;
            }
        }
        tasks.sort_unstable();
        for (_, id) in tasks {
            self.move_to_end(id, PUSHED);
        }
    }

    /// Makes a task the last of the merged ones, or with [`PUSHED`] the last of all.
    fn move_to_end(&mut self, id: TaskId, part: Order) {
        let Some(state) = self.state(id) else {
            return;
        };
        self.set(id, State::Uncommitted);
        self.last += 1;
        if let Some(mut task) = self.tasks.remove(id) {
            task.order = part | self.last;
            self.tasks.insert(task);
        }
        self.set(id, state);
    }

    /// Panics unless each task is in the index of its state.
    pub(in crate::queues) fn assert_indexed(&self) {
        let indexed = self.ready() + self.delayed() + self.given() + self.dead() + self.uncommitted;
        assert_eq!(indexed, self.len());
    }

    /// Marks all tasks as redelivered.
    pub(in crate::queues) fn mark_all(&mut self) {
        self.mark_if(|_| true);
    }

    pub(in crate::queues) fn mark_if(&mut self, is_meant: impl Fn(TaskId) -> bool) {
        let tasks = self.tasks.iter_mut().filter(|task| is_meant(task.id));
        tasks.for_each(|task| task.attempt |= AGAIN);
    }

    /// Changes the state of a task. One with a delay becomes delayed instead of ready.
    pub(in crate::queues) fn set(&mut self, id: TaskId, state: State) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        let due_at = (state == State::Ready).then(|| self.notes.of(id).due_at);
        let state = due_at.flatten().map_or(state, State::Delayed);
        if let Some(buckets) = &mut self.buckets {
            buckets.change(task.bucket, task.order, id, task.state(), state);
        }
        let ready = match task.tried {
            None => &mut self.fresh,
            Some(_) => &mut self.redelivered,
        };
        match task.state() {
            State::Uncommitted => {
                self.uncommitted -= 1;
                self.uncommitted_bytes -= task.cost();
            }
            State::Ready => ready.remove(task.order),
            State::Later(at) => drop(self.later.remove(&(at, id))),
            State::Delayed(at) => drop(self.delayed.remove(&(at, id))),
            State::Reserved(until, _) => drop(self.reserved.remove(&(until, id))),
            State::Given(_, since) => drop(self.given.remove(&(since, id))),
            State::Dead => {
                self.dead.remove(task.order);
                self.dead_bytes -= task.cost();
            }
        }
        task.set_state(state);
        match state {
            State::Uncommitted => {
                self.uncommitted += 1;
                self.uncommitted_bytes += task.cost();
            }
            State::Ready => ready.insert(task.order),
            State::Later(at) => drop(self.later.insert((at, id))),
            State::Delayed(at) => drop(self.delayed.insert((at, id))),
            State::Reserved(until, _) => drop(self.reserved.insert((until, id))),
            State::Given(_, since) => drop(self.given.insert((since, id))),
            State::Dead => {
                self.dead.insert(task.order);
                self.dead_bytes += task.cost();
            }
        }
    }

    pub(in crate::queues) fn set_attempt(&mut self, id: TaskId, attempt: u8) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.attempt = attempt;
        }
    }

    /// A worker has not done a task, which is not ready yet.
    pub(in crate::queues) fn note_tried(
        &mut self,
        id: TaskId,
        by: Option<WorkerId>,
        reason: &Bytes,
        now: Time,
    ) {
        let Some(task) = self.tasks.get_mut(id) else {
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
        let task = self.tasks.remove(id)?;
        self.notes.remove(id);
        self.bytes -= task.cost();
        self.uncommitted -= 1;
        self.uncommitted_bytes -= task.cost();
        Some(task)
    }

    /// The next tasks for workers, in order: some that other workers have had, and the first one
    /// that any worker can take.
    pub(in crate::queues) fn next_ready(
        &self,
        max: usize,
    ) -> impl Iterator<Item = (TaskId, &Task)> {
        let fresh = self.fresh.iter().next();
        let is_next = move |order: &Order| fresh.is_none_or(|first| *order < first);
        let redelivered = self.redelivered.iter().take(max).take_while(is_next);
        self.at(redelivered.chain(fresh))
    }

    /// The first ready task that no worker has had.
    pub(in crate::queues) fn first_fresh(&self) -> Option<(TaskId, &Task)> {
        self.at(self.fresh.iter()).next()
    }

    /// Of the other ready tasks, the next one after a position, or else the first.
    pub(in crate::queues) fn next_redelivered(&self, last: Order) -> Option<(TaskId, &Task)> {
        let next = self.redelivered.after(last).into_iter();
        self.at(next.chain(self.redelivered.iter())).next()
    }

    /// The tasks that a worker has, or may return to.
    pub(in crate::queues) fn in_flight(&self) -> impl Iterator<Item = TaskId> {
        self.given.iter().chain(&self.reserved).map(|(_, id)| *id)
    }

    /// The delayed tasks, in the order in which they are due.
    pub(in crate::queues) fn delayed_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.delayed
            .iter()
            .filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    pub(in crate::queues) fn first_dead(&self) -> Option<TaskId> {
        self.dead_tasks().next().map(|(id, _)| id)
    }

    /// Dead letters, oldest first.
    pub(in crate::queues) fn dead_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.at(self.dead.iter())
    }

    fn at(&self, orders: impl Iterator<Item = Order>) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = orders.filter_map(|order| self.tasks.at(order));
        tasks.map(|task| (task.id, task))
    }

    /// The tasks after a position, in order.
    pub(in crate::queues) fn after(&self, order: Order) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = self.tasks.from(order.saturating_add(1));
        tasks.map(|task| (task.id, task))
    }

    /// All tasks in order.
    pub(in crate::queues) fn iter(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.after(0)
    }
}
