//! A cache of topics' partitions.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use zmesh_partition::Partition;

use crate::pubsub::interest::prefixes::Prefix;
use crate::wire::PartitionId;

/// How many keys are remembered before the cache is cleared.
const MOST_REMEMBERED: usize = 65_536;

/// Maps the keys of topics to their partitions.
#[derive(Debug, Default)]
pub(crate) struct Partitions(HashMap<Prefix, PartitionId, RandomState>);

impl Partitions {
    /// The partition of all topics with this key.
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
