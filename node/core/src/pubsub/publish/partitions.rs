//! A cache of topics' partitions.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use zmesh_partition::Partition;

use crate::memory::TopicName;
use crate::wire::PartitionId;

/// The cache of topics' partitions is cleared when it has this many entries.
const MAX_ENTRIES: usize = 1 << u16::BITS;

/// Caches the partition of each topic key: the part of a topic, up to its first space, that
/// determines the partition.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    entries: Vec<Entry>,
    /// Positions in `entries`. Unlike a table of whole entries, this table fits into the
    /// processor's cache.
    positions: HashTable<u16>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Entry {
    key: TopicName,
    partition: PartitionId,
}

impl Partitions {
    /// The partition for a topic's `key`, which is the part of the topic up to its first space.
    pub(crate) fn of_key(&mut self, key: &[u8]) -> PartitionId {
        let entries = &mut self.entries;
        let hash = self.hasher.hash_one(key);
        let has_key = |at: &u16| *entries[usize::from(*at)].key == *key;
        if let Some(at) = self.positions.find(hash, has_key) {
            return entries[usize::from(*at)].partition;
        }

        if entries.len() >= MAX_ENTRIES {
            entries.clear();
            self.positions.clear();
        }

        let at = entries.len() as u16;
        let partition = Partition::of_key(key).into();
        entries.push(Entry {
            key: key.into(),
            partition,
        });
        let hash_of = |at: &u16| self.hasher.hash_one(&entries[usize::from(*at)].key);
        self.positions.insert_unique(hash, at, hash_of);
        partition
    }

    pub(crate) fn of_topic(&mut self, topic: &[u8]) -> PartitionId {
        self.of_key(zmesh_partition::key(topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_stays_correct_and_bounded_when_it_overflows() {
        let mut partitions = Partitions::default();
        for number in 0..MAX_ENTRIES + 100 {
            let key = number.to_le_bytes();
            let first = partitions.of_key(&key);
            assert_eq!(partitions.of_key(&key), first);
            assert!(number % 64 > 0 || first == Partition::of_key(&key).into());
        }
        assert_eq!(
            (partitions.entries.len(), partitions.positions.len()),
            (100, 100)
        );
    }
}
