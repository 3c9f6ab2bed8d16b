//! The ids of a queue's finished tasks. With them, a merge does not bring such a task back.
//!
//! Only tasks that are not finished separate the ranges, so there are few. Forgetting ids can cause
//! a duplicate, but never a loss.

use std::collections::BTreeMap;

use crate::mesh::Time;
use crate::wire::queues::{FinishedIds, TaskId};

/// The ids of an origin are remembered for this long after its last task was done.
const REMEMBERED: Time = Time::from_secs(7 * 24 * 3600);

/// How many ranges one message to another node contains at most.
const BATCH: usize = 16_384;

/// Finished ids, as ranges for each origin.
#[derive(Debug, Default)]
pub(in crate::queues) struct Finished {
    origins: BTreeMap<u64, Numbers>,
}

#[derive(Debug, Default)]
struct Numbers {
    /// The first and the last number of each range. No two ranges touch.
    ranges: BTreeMap<u64, u64>,
    expires_at: Time,
}

impl Finished {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }

    /// The number of ranges.
    pub(in crate::queues) fn len(&self) -> usize {
        self.origins.values().map(|it| it.ranges.len()).sum()
    }

    pub(in crate::queues) fn contains(&self, id: TaskId) -> bool {
        let numbers = self.origins.get(&id.origin);
        let range = numbers.and_then(|it| it.ranges.range(..=id.number).next_back());
        range.is_some_and(|(_, last)| id.number <= *last)
    }

    /// A task is done now. It stands for the numbers from `first` to its own.
    pub(in crate::queues) fn insert(&mut self, first: u64, id: TaskId, now: Time) {
        let numbers = self.origins.entry(id.origin).or_default();
        numbers.expires_at = now + REMEMBERED;
        numbers.insert(first, id.number);
    }

    /// Adds the ids from another copy. Moving does not make them younger.
    pub(in crate::queues) fn merge(&mut self, other: &FinishedIds, now: Time) {
        let expires_at = now + REMEMBERED.saturating_sub(Time::from_millis(other.age_ms));
        for (first, last) in other.ranges.iter().filter(|(first, last)| first <= last) {
            let numbers = self.origins.entry(other.origin).or_default();
            numbers.expires_at = numbers.expires_at.max(expires_at);
            numbers.insert(*first, *last);
        }
    }

    /// How long ago the last task was done.
    pub(in crate::queues) fn age(&self, now: Time) -> Option<Time> {
        self.origins.values().map(|it| it.age(now)).min()
    }

    /// All ids, in lists of moderate size.
    pub(in crate::queues) fn export(&self, now: Time) -> Vec<Vec<FinishedIds>> {
        let (mut lists, mut count) = (Vec::<Vec<FinishedIds>>::new(), BATCH);
        for (origin, numbers) in &self.origins {
            let ranges: Vec<(u64, u64)> = numbers.ranges.clone().into_iter().collect();
            for ranges in ranges.chunks(BATCH) {
                let ids = FinishedIds {
                    origin: *origin,
                    age_ms: numbers.age(now).as_millis() as u64,
                    ranges: ranges.to_vec(),
                };
                count += ranges.len();
                match lists.last_mut() {
                    Some(list) if count <= BATCH => list.push(ids),
                    _ => {
                        lists.push(vec![ids]);
                        count = ranges.len();
                    }
                }
            }
        }
        lists
    }

    /// Forgets the origins whose time is over. Returns their age, if there are any.
    pub(super) fn expire(&mut self, now: Time) -> Option<Time> {
        let before = self.origins.len();
        self.origins.retain(|_, it| now < it.expires_at);
        (self.origins.len() < before).then_some(REMEMBERED)
    }

    /// Forgets this many ranges: the lowest ones of the origins that have been idle longest.
    /// Returns the least age of these origins.
    pub(super) fn forget_oldest(&mut self, mut count: usize, now: Time) -> Time {
        let mut age = REMEMBERED;
        let mut origins: Vec<&mut Numbers> = self.origins.values_mut().collect();
        origins.sort_by_key(|it| it.expires_at);
        for numbers in origins {
            while count > 0 && numbers.ranges.pop_first().is_some() {
                (count, age) = (count - 1, numbers.age(now));
            }
        }
        self.origins.retain(|_, it| !it.ranges.is_empty());
        age
    }
}

impl Numbers {
    fn age(&self, now: Time) -> Time {
        REMEMBERED.saturating_sub(self.expires_at.saturating_sub(now))
    }

    fn insert(&mut self, first: u64, mut last: u64) {
        let touches = |end: u64| first <= end.saturating_add(1);
        while let Some((start, end)) = self.ranges.range_mut(..=last.saturating_add(1)).next_back()
            && touches(*end)
        {
            last = last.max(*end);
            if *start <= first {
                *end = last;
                return;
            }
            let start = *start;
            self.ranges.remove(&start);
        }
        self.ranges.insert(first, last);
    }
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
        // The second node has only just started.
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
