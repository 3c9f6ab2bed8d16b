//! Finds the stored topics that match a prefix, without scanning all topics.

use std::ops::Bound;

use super::Store;
use crate::memory::TopicName;
use crate::names::stem;
use crate::wire::{PartitionId, PartitionSet};

/// Scanning this many topic names in the index counts as one unit of work. It takes as long as
/// reading the values of one topic, or searching one partition.
const NAMES_PER_TOPIC: usize = 32;

/// The search for the partitions that have topics with a prefix scans at most this many topic
/// names. Beyond that, it assumes that all partitions match, as most of them will.
const MAX_LISTED: usize = 32_768;

impl Store {
    /// Iterates over the topics whose messages can match `prefix`, in the order of their names,
    /// starting at `after`. Yields each name with its partition, even if the topic has no messages
    /// left.
    pub(in crate::values) fn names<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Bound<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a TopicName, PartitionId)> {
        // Search only for the prefix up to its first space. In a one-frame message, the topic's
        // name ends there, and the rest of the prefix matches the body.
        let stem = stem(prefix);
        let from = match after {
            Bound::Unbounded => Bound::Included(stem),
            after => after,
        };
        let names = self
            .index
            .names
            .range::<[u8], _>((from, Bound::Unbounded))
            .map(|(name, partition)| (name, *partition));
        names.take_while(move |(name, _)| name.starts_with(stem))
    }

    /// The names of a partition's topics whose messages can match a prefix.
    pub(in crate::values) fn names_in(
        &self,
        partition: PartitionId,
        prefix: &[u8],
    ) -> Vec<TopicName> {
        self.copies
            .get(&partition)
            .into_iter()
            .flat_map(|it| it.topics.names(stem(prefix)))
            .cloned()
            .collect()
    }

    /// Returns the partitions in `among` that may have topics matching `prefix`. Also returns the
    /// cost of this search, as the number of topics that could be read in the same time.
    pub(in crate::values) fn partitions_with(
        &self,
        prefix: &[u8],
        among: &PartitionSet,
    ) -> (PartitionSet, usize) {
        // Compute where the names with the prefix end in the sorted index, so that the scan need
        // not compare each name with the prefix.
        let start = stem(prefix);
        let end = end_of(stem(prefix));
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut names = self
            .index
            .names
            .range::<[u8], _>((Bound::Included(start), end));
        let mut found = PartitionSet::default();
        let mut listed = 0;
        for (_, partition) in names
            .by_ref()
            .take(MAX_LISTED.min(among.len() * NAMES_PER_TOPIC))
        {
            if among.contains(*partition) {
                found.insert(*partition);
            }
            listed += 1;
        }

        if names.next().is_some() {
            found = among.clone();
        }
        (found, 1 + listed / NAMES_PER_TOPIC)
    }
}

/// The lowest byte string that sorts after all names starting with `prefix`, or `None` if there is
/// none.
fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|it| *it < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}
