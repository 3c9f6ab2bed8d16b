//! Sets of the ids of tasks or messages, stored as ranges.

use std::ops::RangeInclusive;

use smallvec::SmallVec;

use super::ranges::Ranges;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};

/// The id of a task or message: its origin, and the sequence number that the origin gave it.
type Id = (Instance, u64);

/// The origin in made-up message ids. A last value gets such an id if it must be ordered by its
/// stamp alone, not by its real origin's sequence numbers. [`Ids`] does not store these ids,
/// because they are not consecutive and would each need a range.
pub(crate) const STAND_IN: Instance = Instance(0);

/// A set of task or message ids of one queue or partition, stored as ranges of sequence numbers for
/// each origin. These numbers have few gaps, so the set needs little memory.
///
/// Invariant: each listed origin has at least one range, and `ranges` is the total number of
/// ranges.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    /// The sequence numbers that the set contains for each origin, sorted by origin.
    origins: SmallVec<Numbers, 1>,
    ranges: usize,
}

#[derive(Clone, Debug)]
struct Numbers {
    origin: Instance,
    ranges: Ranges,
    /// The latest time that was passed to `Ids::insert` for this origin. It decides when the
    /// origin's ids are forgotten.
    used_at: Time,
}

/// A range of the sequence numbers of one origin.
#[derive(Debug)]
pub(crate) struct OriginRange {
    pub(crate) origin: Instance,
    pub(crate) numbers: RangeInclusive<u64>,
    /// The timestamp by which the origin's ids expire.
    pub(crate) used_at: Time,
}

impl Ids {
    /// Adds a range of an origin's sequence numbers. Raises the origin's timestamp, by which its
    /// ids expire, to at least `at`. Returns whether any number was not in the set yet.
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

    pub(crate) fn contains(&self, (origin, number): Id) -> bool {
        let ranges = self.find(origin).map(|it| &self.origins[it].ranges);
        ranges.is_ok_and(|it| it.overlap(number, number).is_some())
    }

    /// All ranges of sequence numbers, sorted by origin and number.
    pub(crate) fn iter(&self) -> impl Iterator<Item = OriginRange> {
        self.origins.iter().flat_map(|of_origin| {
            of_origin.ranges.iter().map(|(first, last)| OriginRange {
                origin: of_origin.origin,
                numbers: first..=last,
                used_at: of_origin.used_at,
            })
        })
    }

    /// Like [`Self::iter`], but skips the ranges that end before this id.
    pub(crate) fn from(&self, (origin, number): Id) -> impl Iterator<Item = OriginRange> {
        let (Ok(index) | Err(index)) = self.find(origin);
        self.origins[index..].iter().flat_map(move |of_origin| {
            let start = if of_origin.origin == origin {
                number
            } else {
                0
            };
            let ranges = of_origin.ranges.from(start);
            ranges.map(|(first, last)| OriginRange {
                origin: of_origin.origin,
                numbers: first..=last,
                used_at: of_origin.used_at,
            })
        })
    }

    /// The highest id of each origin.
    pub(crate) fn highest(&self) -> impl Iterator<Item = Id> {
        self.origins.iter().filter_map(|of_origin| {
            let (_, last) = of_origin.ranges.iter().next_back()?;
            Some((of_origin.origin, last))
        })
    }

    /// Removes all ids of each origin whose latest timestamp from [`Self::insert`] is `until` or
    /// earlier. Origins for which `keep` returns `true` are spared.
    pub(crate) fn forget_until_except(
        &mut self,
        until: Time,
        mut keep: impl FnMut(Instance) -> bool,
    ) {
        self.origins
            .retain(|it| it.used_at > until || keep(it.origin));
        if self.origins.len() <= self.origins.capacity() / 4 {
            self.origins.shrink_to_fit();
        }
        self.ranges = self.origins.iter().map(|it| it.ranges.len()).sum();
    }

    /// Removes `count` ranges of ids, beginning with the lowest ranges of the least recently used
    /// origin. Returns the latest timestamp that [`Self::insert`] has recorded for any of the
    /// affected origins.
    pub(crate) fn forget_oldest(&mut self, count: usize) -> Time {
        let left = self.ranges.saturating_sub(count);
        let mut used_at = Time::ZERO;
        let mut origins = Vec::from_iter(&mut self.origins);
        origins.sort_by_key(|it| it.used_at);
        for numbers in origins {
            while self.ranges > left && numbers.ranges.pop_lowest().is_some() {
                self.ranges -= 1;
                used_at = numbers.used_at;
            }
        }
        self.origins.retain(|it| it.ranges.len() > 0);
        invariant("a set of ids counts its ranges", || {
            self.ranges == self.origins.iter().map(|it| it.ranges.len()).sum::<usize>()
        });
        used_at
    }

    /// The latest timestamp that [`Self::insert`] has recorded for any origin in the set, or `None`
    /// if the set is empty.
    pub(crate) fn newest(&self) -> Option<Time> {
        self.origins.iter().map(|it| it.used_at).max()
    }

    /// The number of ranges of ids, which can be far below the number of ids.
    pub(crate) fn len(&self) -> usize {
        self.ranges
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
            for step in 0..30 {
                let random = mix(seed * 1000 + step);
                // With odd seeds, use numbers near `u64::MAX`, to check that nothing overflows.
                let first = (seed % 2 * (u64::MAX - 42)) + random % 40;
                let (new, count) = (first..=first + (random >> 16) % 4, model.len());
                assert_eq!(ids.contains((origin, first)), model.contains(&first));
                model.extend(new.clone());
                assert_eq!(ids.insert(origin, new, Time::ZERO), model.len() > count);
                assert!(
                    ids.iter()
                        .flat_map(|it| it.numbers)
                        .eq(model.iter().copied())
                );
                let is_first = |it: &&u64| **it == 0 || !model.contains(&(**it - 1));
                assert_eq!(ids.ranges, model.iter().filter(is_first).count());
            }
        }
    }
}
