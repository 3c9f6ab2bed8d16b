//! A cache of topics' partitions.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use zmesh_partition::Partition;

use crate::pubsub::interest::prefixes::Prefix;

/// How many keys are remembered before the cache is cleared.
const MOST_REMEMBERED: usize = 65_536;

/// Maps the keys of topics to their partitions.
#[derive(Debug, Default)]
pub(crate) struct Partitions(HashMap<Prefix, u16, RandomState>);

impl Partitions {
    /// The partition of all topics with this key.
    pub(crate) fn of_key(&mut self, key: &[u8]) -> u16 {
        if let Some(partition) = self.0.get(key) {
            return *partition;
        }
        if self.0.len() >= MOST_REMEMBERED {
            self.0.clear();
        }
        let partition = Partition::of_key(key).get();
        self.0.insert(key.into(), partition);
        partition
    }

    pub(crate) fn of_topic(&mut self, topic: &[u8]) -> u16 {
        self.of_key(zmesh_partition::key(topic))
    }
}
