//! The order of tasks. Those of each origin are in the order of their numbers, which a merge can
//! upset.

use super::Store;
use crate::mesh::Time;
use crate::queues::copy::order::{Order, Part};
use crate::queues::copy::{State, Task};
use crate::wire::queues::TaskId;

impl Store {
    /// All tasks that a worker could get now, in order.
    pub(in crate::queues) fn ready_tasks(&self) -> impl Iterator<Item = (TaskId, &Task)> {
        let mut fresh = self.fresh.iter().peekable();
        let mut redelivered = self.redelivered.iter().peekable();
        self.at(std::iter::from_fn(move || {
            let earlier = redelivered.next_if(|it| fresh.peek().is_none_or(|next| it < next));
            earlier.or_else(|| fresh.next())
        }))
    }

    /// The task of the same origin with the next lower number.
    pub(in crate::queues) fn before(&self, id: TaskId) -> Option<&Task> {
        self.tasks.at(self.tasks.index().before(id)?)
    }

    /// Whether the task of the same origin with the next lower number is dead, or not due.
    pub(in crate::queues) fn follows_postponed(&self, id: TaskId, now: Time) -> bool {
        self.before(id).is_some_and(|task| {
            task.state() == State::Dead || self.notes().of(task.id).due_at > Some(now)
        })
    }

    pub(in crate::queues) fn moves(&self) -> u64 {
        self.moves
    }

    /// Moves a task from another copy ahead of the tasks that were pushed to this owner. This can
    /// put a task in front of a lower-numbered task of the same origin. If so, returns the task
    /// that is too far ahead.
    pub(in crate::queues) fn move_forward(&mut self, id: TaskId) -> Option<TaskId> {
        if self.tasks.index().get(id)?.part() == Part::Pushed {
            self.move_to_end(id, Part::Merged);
        }
        let mut later = self.tasks.index().from(id);
        let (_, order) = later.next()?;
        if self.tasks.index().before(id) > Some(order) {
            return Some(id);
        }
        let (next_id, next_order) = later.next()?;
        (next_order < order).then_some(next_id)
    }

    /// If task `id` stands before the task with the next lower number from the same origin, moves
    /// it behind that task. Returns whether it was moved.
    pub(in crate::queues) fn move_behind_previous(&mut self, id: TaskId) -> bool {
        let index = self.tasks.index();
        if let Some(previous) = index.before(id)
            && Some(previous) > index.get(id)
        {
            self.move_to_end(id, previous.part());
            return true;
        }
        false
    }

    /// Moves a task behind all merged tasks or behind all pushed tasks of the queue, as `part`
    /// says.
    fn move_to_end(&mut self, id: TaskId, part: Part) {
        let Some(state) = self.state(id) else {
            return;
        };
        self.set(id, State::Uncommitted);
        self.last = self.last.next();
        self.moves += 1;
        self.tasks.move_to(id, Order::new(part, self.last));
        self.set(id, state);
    }
}
