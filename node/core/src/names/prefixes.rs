//! A set of names, given by their prefixes.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A set of names, given by their prefixes.
///
/// Invariant: no prefix begins with another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefixes(BTreeSet<Bytes>);

impl Prefixes {
    /// The set with these texts as its prefixes.
    pub fn of(texts: &[String]) -> Self {
        texts.iter().cloned().map(Bytes::from).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter()
    }

    /// Whether a name begins with one of the prefixes.
    pub(crate) fn covers(&self, name: &[u8]) -> bool {
        self.find(name).is_some()
    }

    /// The prefix with which a name begins.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Bytes> {
        self.0
            .range::<[u8], _>((Unbounded, Included(name)))
            .next_back()
            .filter(|it| name.starts_with(it))
    }

    /// Whether a name is itself one of the prefixes.
    pub(crate) fn contains(&self, name: &[u8]) -> bool {
        self.0.contains(name)
    }

    /// Whether the set covers any name with this prefix.
    pub(crate) fn overlaps(&self, prefix: &[u8]) -> bool {
        let mut after = self.0.range::<[u8], _>((Included(prefix), Unbounded));
        after.next().is_some_and(|it| it.starts_with(prefix)) || self.covers(prefix)
    }

    /// The names that both sets cover.
    pub(crate) fn and(&self, other: &Self) -> Self {
        self.iter()
            .filter(|it| other.covers(it))
            .chain(other.iter().filter(|it| self.covers(it)))
            .cloned()
            .collect()
    }

    /// The names that either set covers.
    pub(crate) fn or(&self, other: &Self) -> Self {
        self.iter().chain(other.iter()).cloned().collect()
    }

    /// The prefixes of this set that are not in `other`. Only an exactly equal prefix counts.
    pub(crate) fn without(&self, other: &Self) -> Vec<Bytes> {
        self.0.difference(&other.0).cloned().collect()
    }

    /// Reduces the set to at most `max` prefixes of at most 255 bytes each, by truncating the
    /// longest prefixes so that they merge. The result covers the same names, and maybe more.
    pub(crate) fn limited(self, max: usize) -> Self {
        let common = |(a, b): (&Bytes, &Bytes)| a.iter().zip(b).take_while(|(a, b)| a == b).count();
        let mut shared: Vec<_> = self.iter().zip(self.iter().skip(1)).map(common).collect();
        shared.sort_unstable();
        // Find the greatest length to truncate to that leaves at most `max` distinct prefixes. Two
        // neighbours in sort order stay distinct only if the length exceeds their common prefix.
        let length = shared
            .get(max.saturating_sub(1))
            .map_or(255, |it| 255.min(*it));
        self.iter()
            .map(|it| it.slice(..length.min(it.len())))
            .collect()
    }
}

impl FromIterator<Bytes> for Prefixes {
    fn from_iter<T: IntoIterator<Item = Bytes>>(prefixes: T) -> Self {
        let mut all = Vec::from_iter(prefixes);
        all.sort();
        all.dedup_by(|later, earlier| later.starts_with(earlier));
        Self(all.into_iter().collect())
    }
}
