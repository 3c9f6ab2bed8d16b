//! A cache of topics' partitions.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use zmesh_partition::Partition;

use crate::pubsub::interest::prefixes::Prefix;
use crate::wire::PartitionId;

/// The cache of topics' partitions is cleared when it has this many entries.
const MOST_REMEMBERED: usize = 65_536;

/// Caches the partition of each topic key: the part of a topic, up to its first space, that
/// determines the partition.
#[derive(Debug, Default)]
pub(crate) struct Partitions(HashMap<Prefix, PartitionId, RandomState>);

impl Partitions {
    /// The partition for a topic's `key`, which is the part of the topic up to its first space.
    pub(crate) fn of_key(&mut self, key: &[u8]) -> PartitionId {
        if let Some(partition) = self.0.get(key) {
            return *partition;
        }
        if self.0.len() >= MOST_REMEMBERED {
            self.0.clear();
        }
        let partition = Partition::of_key(key).into();
        self.0.insert(key.into(), partition);
        partition
    }

    pub(crate) fn of_topic(&mut self, topic: &[u8]) -> PartitionId {
        self.of_key(zmesh_partition::key(topic))
    }
}
