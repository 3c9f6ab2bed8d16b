//! Sets of the ids of tasks or messages, stored as ranges.

use std::ops::RangeInclusive;

use smallvec::SmallVec;

use super::ranges::Ranges;
use crate::mesh::{Instance, Time};

/// Estimated memory of an origin and of a range.
const ORIGIN_BYTES: usize = 96;
const RANGE_BYTES: usize = 16;

/// The origin of a task or message, and its sequence number there.
pub(crate) type Id = (Instance, u64);

/// The origin in the ids that nodes make up, for messages whose own id is unknown or finished.
/// These ids form no ranges, so no set contains them.
pub(crate) const STAND_IN: Instance = Instance(0);

/// A set of ids in one queue or partition. An origin's numbers have few gaps, so it stays small.
///
/// Invariant: each origin has a range, and `ranges` counts those of all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    /// Sorted by origin.
    origins: SmallVec<[Numbers; 1]>,
    ranges: usize,
}

#[derive(Clone, Debug)]
struct Numbers {
    origin: Instance,
    ranges: Ranges,
    /// When one of these ids was last in use.
    used_at: Time,
}

impl Ids {
    /// Adds the numbers of an origin. Returns whether any of them is new.
    pub(crate) fn insert(&mut self, origin: Instance, new: RangeInclusive<u64>, at: Time) -> bool {
        if origin == STAND_IN || new.is_empty() {
            return false;
        }
        let index = self.find(origin).unwrap_or_else(|index| {
            let numbers = Numbers {
                origin,
                ranges: Ranges::default(),
                used_at: at,
            };
            self.origins.insert(index, numbers);
            index
        });
        let Numbers {
            ranges, used_at, ..
        } = &mut self.origins[index];
        *used_at = at.max(*used_at);
        self.ranges -= ranges.len();
        let is_new = ranges.insert(*new.start(), *new.end());
        self.ranges += ranges.len();
        is_new
    }

    /// Removes an id.
    pub(crate) fn remove(&mut self, (origin, number): Id) {
        let Ok(index) = self.find(origin) else { return };
        let ranges = &mut self.origins[index].ranges;
        self.ranges -= ranges.len();
        ranges.remove(number);
        self.ranges += ranges.len();
        if ranges.len() == 0 {
            self.origins.remove(index);
        }
    }

    pub(crate) fn contains(&self, (origin, number): Id) -> bool {
        self.contains_any(origin, number..=number)
    }

    pub(crate) fn contains_any(&self, origin: Instance, numbers: RangeInclusive<u64>) -> bool {
        self.find(origin).is_ok_and(|index| {
            let ranges = &self.origins[index].ranges;
            ranges.overlap(*numbers.start(), *numbers.end()).is_some()
        })
    }

    /// Whether an earlier number of the same origin is missing.
    pub(crate) fn has_gap_before(&self, (origin, number): Id) -> bool {
        let ranges = self.find(origin).map(|it| &self.origins[it].ranges);
        let from_start = ranges.ok().and_then(|it| it.overlap(1, 1));
        from_start.map_or(0, |it| it.1) < number.saturating_sub(1)
    }

    /// All ranges in order, each with its origin and the time of its last use.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Instance, RangeInclusive<u64>, Time)> {
        self.origins.iter().flat_map(|it| {
            let ranges = it.ranges.iter();
            ranges.map(|(first, last)| (it.origin, first..=last, it.used_at))
        })
    }

    /// The highest id of each origin.
    pub(crate) fn highest(&self) -> impl Iterator<Item = Id> {
        let origins = self.origins.iter();
        origins.filter_map(|it| Some((it.origin, it.ranges.iter().next_back()?.1)))
    }

    /// When the origin that has been unused longest was last used.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.origins.iter().map(|it| it.used_at).min()
    }

    /// Forgets the origins that were last used at this time or earlier.
    pub(crate) fn forget_until(&mut self, until: Time) {
        self.forget_until_except(until, |_| false);
    }

    pub(crate) fn forget_until_except(&mut self, until: Time, stays: impl Fn(Instance) -> bool) {
        self.origins
            .retain(|it| it.used_at > until || stays(it.origin));
        self.ranges = self.origins.iter().map(|it| it.ranges.len()).sum();
    }

    /// Forgets this many ranges: the lowest ones of the origins that have been unused longest.
    /// Returns the last use of these origins.
    pub(crate) fn forget_oldest(&mut self, count: usize) -> Time {
        let (left, mut used_at) = (self.ranges.saturating_sub(count), Time::ZERO);
        let mut origins = Vec::from_iter(&mut self.origins);
        origins.sort_by_key(|it| it.used_at);
        for numbers in origins {
            while self.ranges > left && numbers.ranges.pop_lowest().is_some() {
                (self.ranges, used_at) = (self.ranges - 1, numbers.used_at);
            }
        }
        self.origins.retain(|it| it.ranges.len() > 0);
        used_at
    }

    /// When any of the ids was last used.
    pub(crate) fn newest(&self) -> Option<Time> {
        self.origins.iter().map(|it| it.used_at).max()
    }

    /// The number of ranges.
    pub(crate) fn len(&self) -> usize {
        self.ranges
    }

    /// Memory that it takes.
    pub(crate) fn cost(&self) -> usize {
        self.origins.len() * ORIGIN_BYTES + self.ranges * RANGE_BYTES
    }

    fn find(&self, origin: Instance) -> Result<usize, usize> {
        self.origins.binary_search_by_key(&origin, |it| it.origin)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::mesh::mix;

    #[test]
    fn ranges_behave_like_a_set_of_numbers() {
        let origin = Instance(1);
        for seed in 0..50 {
            let (mut ids, mut model) = (Ids::default(), BTreeSet::new());
            for step in 0..60 {
                let random = mix(seed * 1000 + step);
                // The highest numbers must not overflow.
                let first = (seed % 2 * (u64::MAX - 42)) + random % 40;
                if (random >> 8).is_multiple_of(3) {
                    ids.remove((origin, first));
                    model.remove(&first);
                } else {
                    let new = first..=first + (random >> 16) % 4;
                    let count = model.len();
                    model.extend(new.clone());
                    assert_eq!(ids.insert(origin, new, Time::ZERO), model.len() > count);
                }
                assert!(ids.iter().flat_map(|it| it.1).eq(model.iter().copied()));
                let is_first = |it: &&u64| **it == 0 || !model.contains(&(**it - 1));
                assert_eq!(ids.ranges, model.iter().filter(is_first).count());
                assert_eq!(ids.contains((origin, first)), model.contains(&first));
            }
        }
    }
}
