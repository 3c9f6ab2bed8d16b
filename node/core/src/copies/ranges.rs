//! A set of numbers, stored as ranges.

use std::collections::BTreeMap;

use crate::invariants::invariant;

/// A set of numbers, stored as inclusive ranges.
///
/// Invariant: no two ranges overlap or are adjacent, and `highest` is `None` only if the set is
/// empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Ranges {
    /// The first and the last number of the highest range. It is stored outside the map `lower` for
    /// speed: most sets have only one range, and most insertions extend the highest one.
    highest: Option<(u64, u64)>,
    lower: BTreeMap<u64, u64>,
}

impl Ranges {
    pub(super) fn len(&self) -> usize {
        self.lower.len() + usize::from(self.highest.is_some())
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        self.lower
            .iter()
            .map(|(first, last)| (*first, *last))
            .chain(self.highest)
    }

    /// The ranges that end at this number or later.
    pub(super) fn from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> {
        let start = self
            .overlap(number, number)
            .map_or(number, |(first, _)| first);
        let lower = self
            .lower
            .range(start..)
            .map(|(first, last)| (*first, *last));
        lower.chain(self.highest.filter(|(_, last)| *last >= number))
    }

    /// The highest range that contains any number from `first` to `last`.
    pub(super) fn overlap(&self, first: u64, last: u64) -> Option<(u64, u64)> {
        let (start, end) = match self.highest {
            Some((start, end)) if start <= last => (start, end),
            _ => {
                let (start, end) = self.lower.range(..=last).next_back()?;
                (*start, *end)
            }
        };
        (first <= end).then_some((start, end))
    }

    /// Adds the numbers from `first` to `last`. Returns whether any of them is new.
    pub(super) fn insert(&mut self, first: u64, mut last: u64) -> bool {
        while let Some((start, end)) = self.overlap(first.saturating_sub(1), last.saturating_add(1))
        {
            if start <= first {
                self.insert_range(start, last.max(end));
                return last > end;
            }
            last = last.max(end);
            self.remove_range(start);
        }
        self.insert_range(first, last);
        true
    }

    pub(super) fn pop_lowest(&mut self) -> Option<(u64, u64)> {
        self.lower.pop_first().or_else(|| self.highest.take())
    }

    /// Adds a range, or replaces the one with the same first number.
    fn insert_range(&mut self, first: u64, last: u64) {
        match self.highest {
            Some((start, _)) if first < start => {
                self.lower.insert(first, last);
            }
            Some((start, end)) if start < first => {
                self.lower.insert(start, end);
                self.highest = Some((first, last));
            }
            _ => self.highest = Some((first, last)),
        }
        invariant("a gap separates the highest range from the others", || {
            let below = self.lower.values().next_back();
            below.is_none_or(|last| self.highest.is_some_and(|(start, _)| last + 1 < start))
        });
    }

    fn remove_range(&mut self, first: u64) {
        match self.highest {
            Some((start, _)) if start == first => self.highest = self.lower.pop_last(),
            _ => {
                self.lower.remove(&first);
            }
        }
    }
}
