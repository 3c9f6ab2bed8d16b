//! Sets of message ids, stored as ranges.

use std::ops::RangeInclusive;

use crate::mesh::{Instance, Time};

/// Estimated memory of an origin and of a range.
const ORIGIN_BYTES: usize = 96;
const RANGE_BYTES: usize = 16;

/// A message's origin, and its sequence number in the origin's stream for the partition.
pub(super) type Id = (Instance, u64);

/// The origin in the ids that nodes make up, for messages whose own id is unknown or finished.
/// These ids form no ranges, so no set contains them.
pub(super) const STAND_IN: Instance = Instance(0);

/// A set of ids in one partition. An origin's numbers have few gaps, so the set stays small.
#[derive(Clone, Debug, Default)]
pub(super) struct Ids {
    /// Sorted by origin.
    origins: Vec<Numbers>,
    ranges: usize,
}

#[derive(Clone, Debug)]
struct Numbers {
    origin: Instance,
    /// First and last numbers. The ranges are sorted, and do not touch each other.
    ranges: Vec<(u64, u64)>,
    /// When one of these ids was last in use.
    used_at: Time,
}

impl Ids {
    /// Adds the numbers of an origin. Returns whether any of them is new.
    pub(super) fn insert(&mut self, origin: Instance, new: RangeInclusive<u64>, at: Time) -> bool {
        if origin == STAND_IN || new.is_empty() {
            return false;
        }
        let index = self.find(origin).unwrap_or_else(|index| {
            let numbers = Numbers {
                origin,
                ranges: Vec::new(),
                used_at: at,
            };
            self.origins.insert(index, numbers);
            index
        });
        let Numbers {
            ranges, used_at, ..
        } = &mut self.origins[index];
        *used_at = at.max(*used_at);
        let (first, last) = new.into_inner();
        let start = ranges.partition_point(|it| it.1.saturating_add(1) < first);
        let end = ranges.partition_point(|it| it.0 <= last.saturating_add(1));
        if start == end {
            ranges.insert(start, (first, last));
            self.ranges += 1;
            return true;
        }
        let united = (first.min(ranges[start].0), last.max(ranges[end - 1].1));
        let before = std::mem::replace(&mut ranges[start], united);
        ranges.drain(start + 1..end);
        self.ranges -= end - start - 1;
        before != united
    }

    /// Removes an id.
    pub(super) fn remove(&mut self, (origin, number): Id) {
        let Ok(index) = self.find(origin) else { return };
        let ranges = &mut self.origins[index].ranges;
        let at = ranges.partition_point(|it| it.1 < number);
        let Some((first, last)) = ranges.get(at).copied().filter(|it| it.0 <= number) else {
            return;
        };
        let before = (first < number).then(|| (first, number - 1));
        let after = (number < last).then(|| (number + 1, last));
        self.ranges -= ranges.len();
        ranges.splice(at..=at, before.into_iter().chain(after));
        self.ranges += ranges.len();
        if ranges.is_empty() {
            self.origins.remove(index);
        }
    }

    pub(super) fn contains(&self, (origin, number): Id) -> bool {
        self.contains_any(origin, number..=number)
    }

    pub(super) fn contains_any(&self, origin: Instance, numbers: RangeInclusive<u64>) -> bool {
        self.find(origin).is_ok_and(|index| {
            let ranges = &self.origins[index].ranges;
            let at = ranges.partition_point(|it| it.1 < *numbers.start());
            ranges.get(at).is_some_and(|it| it.0 <= *numbers.end())
        })
    }

    /// All ranges in order, each with its origin and the time of its last use.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Instance, RangeInclusive<u64>, Time)> {
        self.origins.iter().flat_map(|it| {
            let ranges = it.ranges.iter();
            ranges.map(|(first, last)| (it.origin, *first..=*last, it.used_at))
        })
    }

    /// The highest id of each origin.
    pub(super) fn highest(&self) -> impl Iterator<Item = Id> {
        let origins = self.origins.iter();
        origins.filter_map(|it| Some((it.origin, it.ranges.last()?.1)))
    }

    /// When the origin that has been unused longest was last used.
    pub(super) fn oldest(&self) -> Option<Time> {
        self.origins.iter().map(|it| it.used_at).min()
    }

    /// Forgets the origins that were last used at this time or earlier.
    pub(super) fn forget_until(&mut self, until: Time) {
        self.origins.retain(|it| it.used_at > until);
        self.ranges = self.origins.iter().map(|it| it.ranges.len()).sum();
    }

    /// Memory that it takes.
    pub(super) fn cost(&self) -> usize {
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
