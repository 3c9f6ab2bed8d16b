//! Loads the state for the next records into the processor's caches. This changes no result.

use super::Copies;
use crate::memory::prefetch;
use crate::output::{Inner, Output};
use crate::wire::PartitionId;

impl Copies {
    /// Hints that an output of the router will be handled soon.
    pub(in crate::values) fn prefetch_for(&self, output: &Output) {
        match output {
            Output::Inner(Inner::AppendToLog(record, _)) => {
                self.logs.prefetch(record.partition());
                self.values.prefetch_copy(record.partition());
            }
            Output::Inner(Inner::MarkDelivered(_, record)) => {
                self.logs.prefetch(record.stream.partition());
            }
            _ => {}
        }
    }

    /// Hints that a record of each of these partitions will be stored soon.
    pub(in crate::values) fn prefetch_for_storing(
        &self,
        partitions: impl Iterator<Item = PartitionId> + Clone,
    ) {
        // Each pass follows the pointers that the previous pass has loaded.
        for partition in partitions.clone() {
            self.logs.prefetch(partition);
            self.values.prefetch_copy(partition);
        }
        for partition in partitions.clone() {
            self.values.prefetch_topics(partition);
            if let Some(record) = self.log(partition).and_then(|it| it.unpublished().next()) {
                prefetch(&record.body[..]);
            }
        }
        for partition in partitions {
            self.values.prefetch_messages(partition);
        }
    }
}
