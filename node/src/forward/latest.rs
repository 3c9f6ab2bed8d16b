//! The last value of each topic that this node has passed to its subscribers. Each of them has
//! this value, unless its queue has noted it as [missed](super::missed).

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use foldhash::fast::FixedState;

use super::digest::{Digest, for_each_topic};
use crate::kept::{PartitionSet, deletes};

/// Estimated memory of a topic, without its name.
const TOPIC_BYTES: usize = 96;

/// A partition, and the name of a topic in it.
pub(super) type Name<'a> = (u16, &'a [u8]);

/// The values of this node's subscribers. Deleted topics have none.
#[derive(Debug, Default)]
pub(super) struct Latest {
    partitions: HashMap<u16, BTreeMap<Box<[u8]>, Value>, FixedState>,
    bytes: usize,
    /// The memory that they may take. A forgotten value can be sent again, and its deletion can be
    /// missed.
    pub(super) limit: usize,
    /// Rises whenever a value is set.
    version: u64,
}

/// The value of one topic.
#[derive(Clone, Debug)]
pub(super) struct Value {
    pub(super) digest: Digest,
    /// Set if only these subscribers have it, in ascending order. The owner did not send it to the
    /// others, for example because it was cut off from the nodes that have it.
    pub(super) only_at: Option<Rc<[u32]>>,
    version: u64,
}

impl Value {
    /// Whether it was passed to this subscriber.
    pub(super) fn is_at(&self, client: u32) -> bool {
        let only_at = self.only_at.as_ref();
        only_at.is_none_or(|ids| ids.binary_search(&client).is_ok())
    }
}

impl Latest {
    pub(super) fn get(&self, (partition, name): Name<'_>) -> Option<&Value> {
        self.partitions.get(&partition)?.get(name)
    }

    /// Published messages are passed to the subscribers.
    pub(super) fn note_published(&mut self, partition: u16, messages: &[u8]) {
        for_each_topic(messages, |name, _, last| {
            let is_value = !deletes(&last, messages);
            let digest = is_value.then(|| Digest::of(&messages[last.range()]));
            self.set((partition, name), digest);
        });
    }

    /// Whether all subscribers of its topic have this value, or no value if it is a deletion.
    pub(super) fn is_known(&self, partition: u16, message: &[u8]) -> bool {
        let mut is_known = false;
        for_each_topic(message, |name, _, last| {
            is_known = match self.get((partition, name)) {
                Some(value) => value.only_at.is_none() && value.digest == Digest::of(message),
                None => deletes(&last, message),
            };
        });
        is_known
    }

    /// All subscribers of a topic have this value, or none.
    pub(super) fn set(&mut self, (partition, name): Name<'_>, digest: Option<Digest>) {
        let Some(digest) = digest else {
            return self.remove((partition, name));
        };
        self.version += 1;
        let value = Value {
            digest,
            only_at: None,
            version: self.version,
        };
        let topics = self.partitions.entry(partition).or_default();
        if let Some(known) = topics.get_mut(name) {
            *known = value;
            return;
        }
        topics.insert(name.into(), value);
        self.bytes += cost(name);
        while self.bytes > self.limit {
            self.forget_oldest();
        }
    }

    /// Only these subscribers have the value of a topic.
    pub(super) fn restrict(&mut self, (partition, name): Name<'_>, clients: Rc<[u32]>) {
        let topics = self.partitions.get_mut(&partition);
        if clients.is_empty() {
            self.remove((partition, name));
        } else if let Some(value) = topics.and_then(|it| it.get_mut(name)) {
            value.only_at = Some(clients);
        }
    }

    /// The topics with a prefix in these partitions.
    pub(super) fn with_prefix<'a>(
        &'a self,
        partitions: &'a PartitionSet,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (Name<'a>, &'a Value)> {
        let all = self.partitions.iter();
        let wanted = all.filter(|(partition, _)| partitions.contains(**partition));
        wanted.flat_map(move |(partition, topics)| {
            let topics = topics.range::<[u8], _>((Included(prefix), Unbounded));
            let topics = topics.take_while(move |(name, _)| name.starts_with(prefix));
            topics.map(|(name, value)| ((*partition, &name[..]), value))
        })
    }

    /// Forgets all topics.
    pub(super) fn clear(&mut self) {
        (self.partitions, self.bytes) = Default::default();
    }

    fn remove(&mut self, (partition, name): Name<'_>) {
        let topics = self.partitions.get_mut(&partition);
        if topics.is_some_and(|it| it.remove(name).is_some()) {
            self.bytes -= cost(name);
        }
    }

    /// Forgets the quarter of the topics that has been silent longest.
    fn forget_oldest(&mut self) {
        let values = self.partitions.values().flat_map(BTreeMap::values);
        let mut versions: Vec<u64> = values.map(|it| it.version).collect();
        let quarter = versions.len() / 4;
        let newest = *versions.select_nth_unstable(quarter).1;
        self.partitions.retain(|_, topics| {
            topics.retain(|_, it| it.version > newest);
            !topics.is_empty()
        });
        let names = self.partitions.values().flat_map(BTreeMap::keys);
        self.bytes = names.map(|name| cost(name)).sum();
    }
}

fn cost(name: &[u8]) -> usize {
    TOPIC_BYTES + name.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_that_were_silent_longest_make_room() {
        let mut latest = Latest {
            limit: 100 * cost(&[0; 2]),
            ..Latest::default()
        };
        let digest = Some(Digest::of(b"value"));
        for number in 0..1000_u16 {
            latest.set((0, b"ok"), digest);
            latest.set((number % 7, &number.to_le_bytes()), digest);
            assert!(latest.with_prefix(&PartitionSet::all(), b"").count() <= 100);
        }
        assert!(latest.get((0, b"ok")).is_some() && latest.get((0, &[0; 2])).is_none());
    }
}
