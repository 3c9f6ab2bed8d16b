//! How long the tasks of a queue have waited at this owner.

use std::collections::VecDeque;

use crate::mesh::Time;
use crate::queues::copy::Store;

/// An age is too high by a second at most, or by this part of the oldest one.
const STEP: Time = Time::from_secs(1);
const PRECISION: u32 = 64;

/// How many tasks at the front are compared. A task that was delayed is ahead of older ones.
const COMPARED: usize = 16;

/// When the tasks have arrived. A time in each task would enlarge every backlog.
///
/// **Invariant:** the positions and the times of the marks rise, and there is at least one.
#[derive(Debug)]
pub(super) struct Ages {
    /// The tasks from this position on have arrived at this time, or a step later.
    marks: VecDeque<(u64, Time)>,
    /// The last position that has a mark.
    noted: u64,
}

impl Ages {
    pub(super) fn new(now: Time) -> Self {
        Self {
            marks: VecDeque::from([(0, now)]),
            noted: 0,
        }
    }

    /// Notes the tasks that have arrived since the last call.
    pub(super) fn note(&mut self, store: &Store, now: Time) {
        let first = std::mem::replace(&mut self.noted, store.last_position()) + 1;
        let age = |mark: Option<&(u64, Time)>| mark.map_or(now, |it| now.saturating_sub(it.1));
        if first > self.noted || age(self.marks.back()) < STEP {
            return;
        }
        let front = store.front_position();
        while self.marks.get(1).is_some_and(|it| it.0 <= front) {
            self.marks.pop_front();
        }
        if age(self.marks.back()) >= age(self.marks.front()) / PRECISION {
            self.marks.push_back((first, now));
        }
    }

    /// Since when the oldest task has been waiting that a worker could take now.
    pub(super) fn oldest(&self, store: &Store) -> Option<Time> {
        let tasks = store.first_ready(COMPARED);
        let times = tasks.map(|it| it.due_since().unwrap_or(self.arrival(it.position())));
        times.min()
    }

    fn arrival(&self, position: u64) -> Time {
        let after = self.marks.partition_point(|it| it.0 <= position);
        self.marks[after.saturating_sub(1)].1
    }
}
