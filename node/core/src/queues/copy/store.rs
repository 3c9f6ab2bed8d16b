//! The tasks of one queue, in their order.

mod order;

use std::collections::BTreeSet;

use bytes::Bytes;

use super::notes::Notes;
use super::order::{Order, Part, Position};
use super::table::{Positions, Table};
use super::{Entered, Held, Lane, State, Task, Topics};
use crate::copies::Amount;
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{Awake, Time, WorkerId};
use crate::wire::queues::{Attempts, Entry, FailureKind, IdRange, Note, TaskId};

/// How many of the workers that have failed a task are remembered.
const MAX_TRIED: usize = 8;

/// How many ready tasks at the front of a queue are compared to find the longest wait for a worker.
/// The first need not have waited longest, because it may have been delayed.
const COMPARED: usize = 16;

/// When a queue's workers succeed again after failing all tasks, up to this many failed tasks
/// become ready for a retry at once. The rest follow in later steps.
const FIRST_RETRIES: usize = 4096;

/// The tasks of one queue, with an index for each [`State`].
///
/// **Invariant:** each task is in the index of its state, and in no other. Only a
/// [`QueueCopy`](super::QueueCopy) can add or remove tasks.
#[derive(Debug, Default)]
pub(in crate::queues) struct Store {
    tasks: Table,
    /// The ready tasks: `fresh` if no worker has had them, and otherwise `redelivered`.
    fresh: Positions,
    redelivered: Positions,
    later: BTreeSet<(Time, TaskId)>,
    dead: Positions,
    given: BTreeSet<(Awake, TaskId)>,
    delayed: BTreeSet<(Time, TaskId)>,
    reserved: BTreeSet<(Awake, TaskId)>,
    notes: Notes,
    uncommitted: usize,
    /// Bytes of all tasks. The next two fields count only uncommitted tasks and dead letters.
    bytes: usize,
    uncommitted_bytes: usize,
    dead_bytes: usize,
    /// The highest position assigned so far. An added or reordered task gets the next one.
    last: Position,
    /// The total number of times that tasks were moved to another position in the queue.
    moves: u64,
    /// An index of a group's messages by topic. It exists only if a client in the group wants all
    /// messages of a topic to go to the same client.
    topics: Option<Box<Topics>>,
    /// The index by topic includes the tasks up to this position.
    indexed: Order,
    /// The text of the latest task failure. Tasks that fail with the same text share this buffer.
    last_reason: Bytes,
    /// The ids of the tasks added since the store was last empty or handed tasks off. Other nodes
    /// may omit the bodies of these tasks when they send their copies here.
    held: Held,
    /// Failed tasks whose retries are planned up to this time are due at once, because the queue's
    /// workers succeed again after a period of failures.
    later_until: Time,
}

impl Store {
    /// Continues to build the index of a group's messages by topic. Adds up to `max` messages, and
    /// returns how many. Once the index is complete, new messages enter it at once.
    pub(in crate::queues) fn index_topics(&mut self, max: usize) -> usize {
        let topics = self.topics.get_or_insert_default();
        let mut count = 0;
        for task in self.tasks.from(self.indexed.next()).take(max) {
            topics.update_state(task, State::Uncommitted, task.state());
            self.indexed = task.order;
            count += 1;
        }
        if count < max {
            self.indexed = Order::MAX;
        }
        count
    }

    pub(in crate::queues) fn topics(&self) -> Option<&Topics> {
        self.topics.as_deref()
    }

    /// The lanes whose messages may have changed since the last call. A lane lists the next message
    /// of several topics of a group. `None` if the queue is not indexed by topic.
    pub(in crate::queues) fn take_changed_lanes(&mut self) -> Option<BTreeSet<Lane>> {
        self.topics.as_mut().map(|it| it.take_changed())
    }

    /// The messages of a group that wait in `lane`, in queue order: the next one of each topic.
    pub(in crate::queues) fn in_lane(&self, lane: Lane) -> impl Iterator<Item = (TaskId, &Task)> {
        self.at(self.topics.iter().flat_map(move |it| it.heads(lane)))
    }

    pub(in crate::queues) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(in crate::queues) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::queues) fn amount(&self) -> Amount {
        let items = self.len();
        let bytes = self.bytes;
        Amount { items, bytes }
    }

    /// The number of tasks that wait for a worker, including failed ones in [`State::Later`].
    pub(in crate::queues) fn ready(&self) -> usize {
        self.fresh.len() + self.redelivered.len() + self.later.len()
    }

    pub(in crate::queues) fn has_ready(&self) -> bool {
        self.fresh.len() + self.redelivered.len() > 0
    }

    /// Makes up to `max` failed or delayed tasks ready whose time has come. Returns how many.
    pub(in crate::queues) fn end_pauses(&mut self, max: usize, now: Time) -> usize {
        for count in 0..max {
            let later = self
                .later
                .first()
                .filter(|(at, _)| *at <= now.max(self.later_until));
            let delayed = self.delayed.first().filter(|(at, _)| *at <= now);
            let Some(&(_, id)) = later.or(delayed) else {
                self.later_until = Time::ZERO;
                return count;
            };
            if later.is_none() {
                self.notes.add(id, &Note::Delay(0), now);
            }
            self.set(id, State::Ready);
            self.note_due(id, now);
        }
        max
    }

    /// When the next failed or delayed task becomes ready.
    pub(in crate::queues) fn next_due(&self) -> Option<Time> {
        let later = self.later.first().map(|&(at, _)| {
            if at <= self.later_until {
                Time::ZERO
            } else {
                at
            }
        });
        let delayed = self.delayed.first().map(|&(at, _)| at);
        later.into_iter().chain(delayed).min()
    }

    /// Makes the failed tasks ready without waiting for their planned retries. If there are many,
    /// later calls of [`Store::end_pauses`] make the rest ready.
    pub(in crate::queues) fn end_later(&mut self, now: Time) {
        self.later_until = self.last_later().unwrap_or_default();
        self.end_pauses(FIRST_RETRIES, now);
    }

    /// The latest time for which the retry of a failed task is planned.
    pub(in crate::queues) fn last_later(&self) -> Option<Time> {
        self.later.last().map(|&(at, _)| at)
    }

    /// Notes that a ready task waits for a worker from now on, so that earlier delays do not count
    /// as waiting.
    pub(in crate::queues) fn note_due(&mut self, id: TaskId, now: Time) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.set_due_since(now);
        }
    }

    pub(super) fn last_position(&self) -> Position {
        self.last
    }

    /// For how long the oldest task has waited that a worker could take now.
    pub(in crate::queues) fn longest_wait(&self, now: Time) -> Option<Time> {
        let first = [&self.fresh, &self.redelivered].map(|it| it.iter().take(COMPARED));
        let tasks = self.at(first.into_iter().flatten());
        tasks.map(|(_, task)| task.waited(now)).max()
    }

    pub(in crate::queues) fn delayed(&self) -> usize {
        self.delayed.len()
    }

    /// The number of tasks that a worker has, or that are reserved for a lost worker.
    pub(in crate::queues) fn given(&self) -> usize {
        self.given.len() + self.reserved.len()
    }

    /// A task that is reserved for its lost worker to reclaim, but only until `time` or earlier.
    /// Also returns how the worker was lost.
    pub(in crate::queues) fn reserved_until(&self, time: Awake) -> Option<(TaskId, FailureKind)> {
        let (_, id) = self.reserved.first().filter(|(until, _)| *until <= time)?;
        match self.state(*id)? {
            State::Reserved(_, why) => Some((*id, why)),
            _ => None,
        }
    }

    /// A task in flight whose timeout was last started at or before `time`.
    pub(in crate::queues) fn given_before(&self, time: Awake) -> Option<TaskId> {
        let (since, id) = self.given.first()?;
        (*since <= time).then_some(*id)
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

    /// The number and bytes of the committed tasks, without dead letters.
    pub(in crate::queues) fn open(&self) -> Amount {
        Amount {
            items: self.len() - self.dead() - self.uncommitted,
            bytes: self.bytes - self.dead_bytes - self.uncommitted_bytes,
        }
    }

    pub(in crate::queues) fn contains(&self, id: TaskId) -> bool {
        self.get(id).is_some()
    }

    pub(in crate::queues) fn get(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(id)
    }

    /// The memory that a task takes, in bytes, or 0 if the store does not have it.
    pub(in crate::queues) fn cost(&self, id: TaskId) -> usize {
        self.get(id).map_or(0, Task::cost)
    }

    pub(in crate::queues) fn notes(&self) -> &Notes {
        &self.notes
    }

    /// Sets extra state of a task, such as a delay, if the store has the task.
    pub(super) fn apply_note(&mut self, id: TaskId, note: &Note, now: Time) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        self.notes.add(id, note, now);
        // If the note tells of a failure, set `task.tried`. Skip a ready task: `tried` decides
        // which index lists it, so it would be left in the wrong index.
        if task.state() != State::Ready && matches!(note, Note::Suspect | Note::Reason(_)) {
            task.tried.get_or_insert_default();
            if let Note::Reason(reason) = note {
                self.set_reason(id, reason);
            }
        }
    }

    /// Sets the reason of a task's last failure. Does nothing if no worker has tried the task.
    pub(in crate::queues) fn set_reason(&mut self, id: TaskId, reason: &Bytes) {
        if let Some(tried) = self.tasks.get_mut(id).and_then(|it| it.tried.as_mut()) {
            if *reason != self.last_reason {
                self.last_reason = compact(reason);
            }
            tried.reason = self.last_reason.clone();
        }
    }

    /// Exports a task's extra state, such as its delay, for another copy of the queue.
    pub(super) fn export_notes(&self, id: TaskId, now: Time) -> impl Iterator<Item = Note> {
        let awaits_retry =
            |it: &Task| !it.reason().is_empty() && self.notes.of(id).due_at.is_some();
        let failed = self
            .get(id)
            .filter(|it| it.state() == State::Dead || awaits_retry(it));
        let reason = failed.map(|it| Note::Reason(it.reason()));
        self.notes.export(id, now).chain(reason)
    }

    pub(in crate::queues) fn state(&self, id: TaskId) -> Option<State> {
        self.get(id).map(Task::state)
    }

    /// Adds a task behind the queue's merged tasks or behind its pushed tasks, as `part` says. A
    /// task that the store already has stays as it is.
    pub(super) fn add(&mut self, entry: &Entry, state: State, entered: Entered, part: Part) {
        let id = entry.task.id;
        if self.contains(id) {
            return;
        }
        self.last = self.last.next();
        self.held.add(entry);
        let task = Task::new(entry, Order::new(part, self.last), entered);
        self.bytes += task.cost();
        self.uncommitted += 1;
        self.uncommitted_bytes += task.cost();
        self.tasks.insert(task);
        if state != State::Uncommitted {
            self.set(id, state);
        }
    }

    /// Panics unless each task is in the index of its state.
    pub(in crate::queues) fn assert_indexed(&self) {
        let indexed = self.ready() + self.delayed() + self.given() + self.dead() + self.uncommitted;
        assert_eq!(indexed, self.len());
    }

    /// Marks a task as redelivered.
    pub(in crate::queues) fn mark(&mut self, id: TaskId) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.attempt = task.attempt.flagged();
        }
    }

    pub(in crate::queues) fn held(&self) -> &Held {
        &self.held
    }

    /// Clears the list of tasks whose bodies other nodes need not send here. Call this after
    /// removing unfinished tasks, because they may come back and then need their bodies.
    pub(in crate::queues) fn clear_held(&mut self) {
        self.held = Held::default();
    }

    /// The ids of the stored tasks that lie in `range`, in ascending order.
    pub(in crate::queues) fn within(&self, range: IdRange) -> impl Iterator<Item = TaskId> {
        let ids = self.tasks.index().from(range.start()).map(|(id, _)| id);
        ids.take_while(move |it| it.number <= range.last)
    }

    /// For each origin, the highest id among its stored tasks.
    pub(in crate::queues) fn highest(&self) -> impl Iterator<Item = TaskId> {
        self.tasks.index().highest()
    }

    /// Changes the state of a task. A task with a delay becomes delayed instead of ready.
    pub(in crate::queues) fn set(&mut self, id: TaskId, state: State) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };

        let state = match state {
            State::Ready => self.notes.of(id).due_at.map_or(state, State::Delayed),
            _ => state,
        };
        if let Some(topics) = &mut self.topics
            && task.order <= self.indexed
        {
            topics.update_state(task, task.state(), state);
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
            State::Later(at) => {
                self.later.remove(&(at, id));
            }
            State::Delayed(at) => {
                self.delayed.remove(&(at, id));
            }
            State::Reserved(until, _) => {
                self.reserved.remove(&(until, id));
            }
            State::Given(_, since) => {
                self.given.remove(&(since, id));
            }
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
            State::Later(at) => {
                self.later.insert((at, id));
            }
            State::Delayed(at) => {
                self.delayed.insert((at, id));
            }
            State::Reserved(until, _) => {
                self.reserved.insert((until, id));
            }
            State::Given(_, since) => {
                self.given.insert((since, id));
            }
            State::Dead => {
                self.dead.insert(task.order);
                self.dead_bytes += task.cost();
            }
        }
    }

    pub(in crate::queues) fn set_attempt(&mut self, id: TaskId, attempt: Attempts) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.attempt = attempt;
        }
    }

    pub(super) fn set_entered(&mut self, id: TaskId, entered: Entered) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.entered = entered;
        }
    }

    /// Notes that worker `by` got a task but did not complete it. The task must not be in
    /// [`State::Ready`], because it would then be left in the wrong index.
    pub(in crate::queues) fn note_tried(&mut self, id: TaskId, by: Option<WorkerId>, now: Time) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        let tried = task.tried.get_or_insert_default();
        if tried.by.is_empty() {
            tried.since = now;
        }
        if let Some(worker_id) = by {
            tried.by.retain(|it| *it != worker_id);
            if tried.by.len() >= MAX_TRIED {
                tried.by.remove(0);
            }
            tried.by.push(worker_id);
        }
    }

    /// Removes a task in any state, with its notes. Does not record the task's id as finished.
    pub(super) fn remove(&mut self, id: TaskId) -> Option<Task> {
        self.set(id, State::Uncommitted);
        let task = self.tasks.remove(id)?;
        self.notes.remove(id);
        if self.len() == 0 {
            self.clear_held();
        }
        self.bytes -= task.cost();
        self.uncommitted -= 1;
        self.uncommitted_bytes -= task.cost();
        invariant("an empty store counts no bytes", || {
            self.len() > 0 || self.bytes + self.dead_bytes + self.uncommitted_bytes == 0
        });
        Some(task)
    }

    /// The candidates for the next delivery, in order: up to `max` tasks that workers have had
    /// before, and then the first task that no worker has had.
    pub(in crate::queues) fn next_ready(
        &self,
        max: usize,
    ) -> impl Iterator<Item = (TaskId, &Task)> {
        let fresh = self.fresh.iter().next();
        let is_next = move |order: &Order| fresh.is_none_or(|first| *order < first);
        let redelivered = self.redelivered.iter().take(max).take_while(is_next);
        self.at(redelivered.chain(fresh))
    }

    /// The ready tasks that no worker has had, in order.
    pub(in crate::queues) fn fresh(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.at(self.fresh.iter())
    }

    /// The tasks that a worker has, or that are reserved for a lost worker.
    pub(in crate::queues) fn in_flight(&self) -> impl Iterator<Item = TaskId> {
        self.given.iter().chain(&self.reserved).map(|(_, id)| *id)
    }

    /// The delayed tasks, in the order in which they are due.
    pub(in crate::queues) fn delayed_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.delayed
            .iter()
            .filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    /// The tasks that wait for a retry or for the end of a delay.
    pub(in crate::queues) fn postponed(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.later
            .iter()
            .chain(&self.delayed)
            .filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    pub(in crate::queues) fn task_at(&self, order: Order) -> Option<&Task> {
        self.tasks.at(order)
    }

    /// Dead letters, oldest first.
    pub(in crate::queues) fn dead_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.at(self.dead.iter())
    }

    fn at(&self, orders: impl Iterator<Item = Order>) -> impl Iterator<Item = (TaskId, &Task)> {
        orders
            .filter_map(|order| self.tasks.at(order))
            .map(|task| (task.id, task))
    }

    /// The tasks after a position, in order.
    pub(in crate::queues) fn after(&self, order: Order) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = self.tasks.from(order.next());
        tasks.map(|task| (task.id, task))
    }

    /// All tasks in order.
    pub(in crate::queues) fn iter(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        self.after(Order::START)
    }
}
