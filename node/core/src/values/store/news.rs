//! Notes which topics have got messages, so that only their waiting followers are woken.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use crate::wire::{PartitionId, PartitionSet};

/// Stands for a topic. If two names have the same hash, a follower is only woken in vain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::values) struct TopicHash(u64);

/// The topics with new messages, in the partitions for which followers wait.
#[derive(Debug, Default)]
pub(in crate::values) struct News {
    watched: PartitionSet,
    changed: Vec<(PartitionId, TopicHash)>,
}

impl TopicHash {
    pub(in crate::values) fn of(name: &[u8]) -> Self {
        Self(FixedState::default().hash_one(name))
    }
}

impl News {
    pub(in crate::values) fn watch(&mut self, partition: PartitionId) {
        self.watched.insert(partition);
    }

    pub(in crate::values) fn unwatch(&mut self, partition: PartitionId) {
        self.watched.remove(partition);
    }

    pub(in crate::values) fn pop(&mut self) -> Option<(PartitionId, TopicHash)> {
        self.changed.pop()
    }

    pub(super) fn note(&mut self, partition: PartitionId, name: &[u8]) {
        if self.watched.contains(partition) {
            let topic = (partition, TopicHash::of(name));
            if self.changed.last() != Some(&topic) {
                self.changed.push(topic);
            }
        }
    }
}
