//! Loads a partition's values into the processor's caches, one level of pointers at a time.

use super::Store;
use crate::memory::prefetch;
use crate::values::topic::Topic;
use crate::wire::PartitionId;

/// The topics of a larger partition are not prefetched, because a record may need only one of them.
const MAX_TOPICS: usize = 6;

impl Store {
    pub(in crate::values) fn prefetch_copy(&self, partition: PartitionId) {
        self.copies.prefetch(partition);
    }

    pub(in crate::values) fn prefetch_topics(&self, partition: PartitionId) {
        self.few_topics(partition).for_each(prefetch);
        if let Some(copy) = self.copies.get(&partition) {
            copy.ancestry.prefetch();
        }
    }

    /// Hints that the oldest message of each topic will be overwritten soon.
    pub(in crate::values) fn prefetch_messages(&self, partition: PartitionId) {
        self.few_topics(partition)
            .filter_map(|it| it.entries().front())
            .for_each(|it| prefetch(&it.message[..]));
    }

    fn few_topics(&self, partition: PartitionId) -> impl Iterator<Item = &Topic> {
        let topics = self.copies.get(&partition).map(|it| &it.topics);
        let few = topics.filter(|it| it.len() <= MAX_TOPICS);
        few.into_iter().flat_map(|it| it.values())
    }
}
