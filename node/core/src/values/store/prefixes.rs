//! Finds the topics with a prefix, without visiting others.

use std::ops::Bound;

use bytes::Bytes;

use super::Store;
use crate::names::stem;
use crate::wire::{PartitionId, PartitionSet};

/// Listing this many names takes as long as reading one topic, or searching one partition.
const NAMES_PER_TOPIC: usize = 32;

/// A search lists at most this many names. A prefix with more topics is in most partitions anyway.
const MOST_LISTED: usize = 32_768;

impl Store {
    /// The sorted names from `after` on of the topics whose messages can match a prefix, each with
    /// its partition. Some of these topics have no messages any more.
    pub(in crate::values) fn names<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Bound<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, PartitionId)> {
        // Search only for the prefix up to its first space. In a one-frame message, the topic's
        // name ends there, and the rest of the prefix matches the body.
        let stem = stem(prefix);
        let from = match after {
            Bound::Unbounded => Bound::Included(stem),
            after => after,
        };
        let names = self.index.names.range::<[u8], _>((from, Bound::Unbounded));
        let names = names.map(|(name, partition)| (name, *partition));
        names.take_while(move |it| it.0.starts_with(stem))
    }

    /// The names of a partition's topics whose messages can match a prefix.
    pub(in crate::values) fn names_in(&self, partition: PartitionId, prefix: &[u8]) -> Vec<Bytes> {
        let copy = self.copies.get(&partition).into_iter();
        copy.flat_map(|it| it.topics.names(stem(prefix)))
            .cloned()
            .collect()
    }

    /// The partitions in `among` that may have a topic with a prefix, and the work done, in topics.
    pub(in crate::values) fn partitions_with(
        &self,
        prefix: &[u8],
        among: &PartitionSet,
    ) -> (PartitionSet, usize) {
        // Give the range an upper bound, so that no name in it must be compared with the prefix.
        let (start, end) = (stem(prefix), end_of(stem(prefix)));
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut names = self
            .index
            .names
            .range::<[u8], _>((Bound::Included(start), end));
        let (mut found, mut listed) = (PartitionSet::default(), 0);
        for (_, partition) in names
            .by_ref()
            .take(MOST_LISTED.min(among.len() * NAMES_PER_TOPIC))
        {
            found.insert(*partition);
            listed += 1;
        }
        let found = if names.next().is_some() {
            among
        } else {
            &found
        };
        (found.and(among), 1 + listed / NAMES_PER_TOPIC)
    }
}

/// The lowest name above all that have a prefix.
fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|it| *it < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}
