//! The ids of a queue's finished tasks. With them, a merge does not bring such a task back.
//!
//! Only unfinished tasks leave gaps between the ranges of ids, so there are few ranges. Forgetting
//! ids can cause a duplicate, but never a loss.

use super::held::ranges_of;
use super::pause::Switch;
use crate::copies::Ids;
use crate::mesh::{Instance, Time};
use crate::queues::timers::FINISHED_ID_LIFETIME;
use crate::wire::queues::{FinishedIds, IdRange, PauseCommand, TaskId};

/// The finished ids of tasks that came from edges do not expire, because an edge can resend a task
/// after any time. This exception applies only while the queue has at most this many ranges of
/// finished ids.
const MAX_LASTING: usize = 100_000;

/// How many ranges of finished ids one message to another node contains at most.
const BATCH: usize = 16_384;

/// The lowest possible task id. An export that starts here includes all finished ids of a queue.
pub(super) const LOWEST_ID: TaskId = TaskId {
    origin: 0,
    number: 0,
};

/// The ids of a queue's finished tasks, by origin. An origin's ids expire a fixed time after the
/// last one was added. The expiry is stored instead of the time of that addition, which can lie
/// before this process's clock began.
#[derive(Debug, Default)]
pub(in crate::queues) struct Finished {
    ids: Ids,
    switch: Option<Switch>,
}

impl Finished {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.ids.len() == 0 && self.switch.is_none()
    }

    pub(in crate::queues) fn is_paused(&self) -> bool {
        self.switch.is_some_and(Switch::is_paused)
    }

    /// Encodes a command to pause or resume the queue as special finished ids, so that it is
    /// replicated and stored like them. It takes effect when the caller merges the result into the
    /// queue. `wall` is the current time of the wall clock.
    pub(in crate::queues) fn switch(&self, pauses: bool, wall: Time) -> FinishedIds {
        Switch::next(self.switch, pauses, wall).export(Time::ZERO)
    }

    /// The command that has paused the queue, if it is paused.
    pub(in crate::queues) fn pause(&self) -> Option<FinishedIds> {
        let pause = self.switch.filter(|it| it.is_paused());
        pause.map(|it| it.export(Time::ZERO))
    }

    /// Lets the last command to pause or resume last as long as a new one. Without any, it makes a
    /// resume that every real command overrides. Returns that command.
    pub(in crate::queues) fn renew_switch(&mut self, now: Time) -> FinishedIds {
        let last = self.switch.unwrap_or(Switch::new(0, now));
        let renewed = last.export(Time::ZERO);
        self.merge(&renewed, now);
        renewed
    }

    pub(super) fn has_switch(&self) -> bool {
        self.switch.is_some()
    }

    /// The number of ranges of ids, which can be far below the number of ids.
    pub(in crate::queues) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(in crate::queues) fn contains(&self, id: TaskId) -> bool {
        self.ids.contains((Instance(id.origin), id.number))
    }

    /// Records task `id` as finished, and also its origin's task numbers from `first` up to it. The
    /// origin has used those numbers for other queues, and including them avoids gaps between the
    /// ranges of finished ids.
    pub(in crate::queues) fn insert(&mut self, first: u64, id: TaskId, now: Time) {
        let origin = Instance(id.origin);
        self.ids
            .insert(origin, first..=id.number, now + FINISHED_ID_LIFETIME);
    }

    /// Adds the finished ids from another copy. They keep the age that they had there.
    pub(in crate::queues) fn merge(&mut self, other: &FinishedIds, now: Time) {
        let expires_at = now + FINISHED_ID_LIFETIME.saturating_sub(Time::from_millis(other.age_ms));
        for (first, last) in &other.ranges {
            match other.origin {
                PauseCommand::ORIGIN => {
                    self.switch = self.switch.max(Some(Switch::new(*last, expires_at)))
                }
                origin => {
                    self.ids
                        .insert(Instance(origin), *first..=*last, expires_at);
                }
            }
        }
    }

    /// The time since a task of the queue was last finished, or an operator last resumed the queue.
    /// It is zero while the queue is paused.
    pub(in crate::queues) fn age(&self, now: Time) -> Option<Time> {
        let switch = self.switch.map(Switch::expires_at);
        self.ids.newest().max(switch).map(|it| age(it, now))
    }

    pub(in crate::queues) fn ranges(&self) -> impl Iterator<Item = IdRange> {
        ranges_of(&self.ids)
    }

    /// Exports all finished ids, in lists that each fit into one message.
    pub(in crate::queues) fn export(&self, now: Time) -> Vec<Vec<FinishedIds>> {
        let mut lists = Vec::new();
        let mut next = (!self.is_empty()).then_some(LOWEST_ID);
        while let Some(from) = next {
            let (list, rest) = self.export_from(from, BATCH, now);
            lists.push(list);
            next = rest;
        }
        lists
    }

    /// Exports at most `max_ranges` ranges of finished ids, starting at the given id. Also returns
    /// the id at which the next call must start, if ranges remain.
    pub(super) fn export_from(
        &self,
        TaskId { origin, number }: TaskId,
        max_ranges: usize,
        now: Time,
    ) -> (Vec<FinishedIds>, Option<TaskId>) {
        let switch = self.switch.filter(|_| origin == PauseCommand::ORIGIN);
        let mut list: Vec<_> = switch
            .map(|it| it.export(age(it.expires_at(), now)))
            .into_iter()
            .collect();
        let mut ranges = self.ids.from((Instance(origin), number));
        for range in ranges.by_ref().take(max_ranges) {
            let origin = range.origin.0;
            let expires_at = range.used_at;
            let numbers = range.numbers.into_inner();
            match list.last_mut() {
                Some(ids) if ids.origin == origin => ids.ranges.push(numbers),
                _ => list.push(FinishedIds {
                    origin,
                    age_ms: age(expires_at, now).as_millis() as u64,
                    ranges: vec![numbers],
                }),
            }
        }

        let next = ranges.next().map(|range| TaskId {
            origin: range.origin.0,
            number: *range.numbers.start(),
        });
        (list, next)
    }

    /// Forgets the finished ids that have expired. If there were any, returns the age at which ids
    /// expire.
    pub(super) fn expire(&mut self, now: Time) -> Option<Time> {
        let before = self.len();
        self.ids
            .forget_until_except(now, |it| TaskId::is_edge(it.0) && before <= MAX_LASTING);
        let switch = self.switch.take_if(|it| it.expires_at() <= now);
        (self.len() < before || switch.is_some()).then_some(FINISHED_ID_LIFETIME)
    }

    /// Forgets the `count` oldest ranges of finished ids. Returns the age of the youngest forgotten
    /// range.
    pub(super) fn forget_oldest(&mut self, count: usize, now: Time) -> Time {
        age(self.ids.forget_oldest(count), now)
    }
}

fn age(expires_at: Time, now: Time) -> Time {
    FINISHED_ID_LIFETIME.saturating_sub(expires_at.saturating_sub(now))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn task(number: u64) -> TaskId {
        TaskId { origin: 1, number }
    }

    proptest! {
        #[test]
        fn ranges_contain_exactly_the_finished_numbers_and_never_touch(
            ranges in prop::collection::vec((0..60_u64, 0..6_u64), 0..20),
        ) {
            let (mut finished, mut model) = (Finished::default(), BTreeSet::new());
            for (first, more) in ranges {
                finished.insert(first, task(first + more), Time::ZERO);
                model.extend(first..=first + more);
            }
            let mut merged = Finished::default();
            for ids in finished.export(Time::ZERO).concat() {
                merged.merge(&ids, Time::ZERO);
            }
            let starts = model.iter().filter(|it| !model.contains(&it.wrapping_sub(1))).count();
            for copy in [finished, merged] {
                let numbers = (0..70).filter(|it| copy.contains(task(*it)));
                prop_assert_eq!(&numbers.collect::<BTreeSet<_>>(), &model);
                prop_assert_eq!(copy.len(), starts);
            }
        }
    }

    #[test]
    fn ids_stay_for_a_week_wherever_they_move() {
        let day = Time::from_secs(24 * 3600);
        let (mut first, mut second) = (Finished::default(), Finished::default());
        first.insert(1, task(u64::MAX), day);
        // Merge the ids at time zero, as at a node that has just started. They must keep their age
        // of five days.
        second.merge(&first.export(6 * day)[0][0], Time::ZERO);
        second.expire(2 * day - Time::from_secs(1));
        assert!(second.contains(task(7)));
        second.expire(2 * day);
        assert!(second.is_empty());
    }

    #[test]
    fn many_ranges_are_sent_in_several_lists_and_the_lowest_are_forgotten_first() {
        let (mut finished, count) = (Finished::default(), BATCH as u64 + 10);
        (1..=count).for_each(|it| finished.insert(2 * it, task(2 * it), Time::ZERO));
        assert_eq!(finished.export(Time::ZERO).len(), 2);
        finished.forget_oldest(BATCH, Time::ZERO);
        assert_eq!(finished.len(), 10);
        assert!(finished.contains(task(2 * count)) && !finished.contains(task(2)));
    }
}
