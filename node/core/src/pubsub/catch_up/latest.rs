//! Remembers, for each topic with `keep`, the last value that this node has passed to its
//! subscribers. Every subscriber of the topic has that value, unless it is noted as
//! [missed](super::missed) for that subscriber.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound::{Included, Unbounded};

use foldhash::fast::RandomState;
use zmesh_zmtp::frames::{Span, message};

use super::digest::{Digest, for_each_topic};
use super::stamps::{Deletions, OriginStamp, Revision};
use crate::invariants::invariant;
use crate::memory::{PartitionMap, Shrink, TopicName};
use crate::names::deletes;
use crate::wire::{PartitionId, Stamp};

/// The estimated bytes that one topic takes in [`Latest`], not counting the topic's name.
const TOPIC_BYTES: usize = 168;

/// A topic's name and partition, and whether its messages have a single frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Name<'a> {
    partition: PartitionId,
    bytes: &'a [u8],
    is_one_frame: bool,
}

impl<'a> Name<'a> {
    pub(crate) fn new(partition: PartitionId, bytes: &'a [u8], message: &Span) -> Self {
        Self {
            partition,
            bytes,
            is_one_frame: message.frames == 1,
        }
    }

    pub(crate) fn bytes(self) -> &'a [u8] {
        self.bytes
    }
}

/// For each topic, the hash and stamp of the last value that this node has passed to its
/// subscribers.
///
/// Invariant: the indexes `names` and `by_partition` list exactly the keys of `topics`. No topic's
/// stamp is above its partition's entry in `highest`.
#[derive(Debug, Default)]
pub(crate) struct Latest {
    topics: HashMap<TopicName, Value, RandomState>,
    names: BTreeSet<TopicName>,
    by_partition: BTreeSet<(PartitionId, TopicName)>,
    bytes: usize,
    /// The most bytes that this table of delivered values may take. Beyond that, it forgets the
    /// topics that were updated least recently. Subscribers may get the value of such a topic
    /// twice, or miss its deletion.
    pub(crate) limit: usize,
    /// The version of this table. It rises whenever a topic's value is set or deleted.
    version: u64,
    deletions: Deletions,
    highest: PartitionMap<PartitionId, Stamp>,
}

/// Identifies the last value of a topic that this node has passed to its subscribers.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) partition: PartitionId,
    pub(crate) digest: Digest,
    is_one_frame: bool,
    version: u64,
    stamp: OriginStamp,
}

/// The hash of the value that the subscribers had for a topic before some message replaced it.
/// `Some(None)` means that they had no value, and `None` that this is unknown.
pub(crate) type Before = Option<Option<Digest>>;

/// The previous last values that some published messages overwrite. There is one entry for each run
/// of consecutive messages on the same topic, and usually only one run.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    first: Before,
    others: Vec<Before>,
}

impl Replaced {
    pub(crate) fn of_run(&self, run: usize) -> Before {
        match run.checked_sub(1) {
            None => self.first,
            Some(other) => self.others.get(other).copied().flatten(),
        }
    }
}

impl Latest {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Value> {
        self.topics.get(name)
    }

    /// Notes published `messages` as the last values that this node's subscribers now have. Returns
    /// the hashes of the values that the subscribers had before.
    pub(crate) fn note_published(
        &mut self,
        partition: PartitionId,
        stamp: OriginStamp,
        messages: &[u8],
    ) -> Replaced {
        let mut replaced: Option<Replaced> = None;
        for_each_topic(messages, |name, _, last| {
            let is_value = !deletes(&last, messages);
            let digest = is_value.then(|| Digest::of(&messages[last.range()]));
            let before = self.replace(Name::new(partition, name, &last), digest, stamp);
            match &mut replaced {
                None => replaced.insert(Replaced::default()).first = before,
                Some(replaced) => replaced.others.push(before),
            }
        });
        replaced.unwrap_or_default()
    }

    /// Whether this message equals the last value that this node's subscribers have for its topic.
    /// If the message is a deletion, returns whether they have no value.
    pub(crate) fn is_known(&self, message: &[u8]) -> bool {
        let mut is_known = false;
        for_each_topic(message, |name, _, last| {
            is_known = match self.get(name) {
                Some(value) => value.digest == Digest::of(message),
                None => deletes(&last, message),
            };
        });
        is_known
    }

    /// The stamp of the last value or deletion that subscribers have received for a topic. Returns
    /// a zero stamp if none is known.
    pub(crate) fn stamp_of(&self, name: &[u8]) -> OriginStamp {
        self.find_stamp(name).unwrap_or_default()
    }

    /// The stamp of a topic's value or deletion, or `None` if subscribers have received neither.
    pub(crate) fn find_stamp(&self, name: &[u8]) -> Option<OriginStamp> {
        self.find(name).map(|it| it.stamp)
    }

    fn find(&self, name: &[u8]) -> Option<Revision> {
        let known = self.get(name).map(|latest| Revision {
            stamp: latest.stamp,
            version: latest.version,
        });
        known.or_else(|| self.deletions.get(name))
    }

    /// If the subscribers' value or deletion of a topic has the stamp `from`, lowers that stamp to
    /// `to` and returns `true`.
    pub(crate) fn lower_stamp(&mut self, name: &[u8], from: Stamp, to: Stamp) -> bool {
        let Some(mut revision) = self.find(name).filter(|it| it.stamp.time == from) else {
            return false;
        };
        revision.stamp.time = to.min(from);
        match self.topics.get_mut(name) {
            Some(value) => value.stamp = revision.stamp,
            None => self.deletions.insert(name, revision),
        }
        true
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Whether a topic's value was set or deleted after this table had the version `since`.
    pub(crate) fn has_changed(&self, name: &[u8], since: u64) -> bool {
        self.find(name).is_some_and(|it| it.version > since)
    }

    /// Whether subscribers may have a value with a later stamp than `stamp`, for any topic of a
    /// partition. If not, the caller need not look up the topic of each arriving message.
    pub(crate) fn may_supersede(&self, partition: PartitionId, stamp: OriginStamp) -> bool {
        let highest = self.highest.get(&partition);
        highest.is_some_and(|it| stamp.time.is_known_before(*it))
    }

    /// Records the value that all subscribers of a topic have; `None` stands for a deletion.
    pub(crate) fn set(&mut self, name: Name<'_>, digest: Option<Digest>, stamp: OriginStamp) {
        self.replace(name, digest, stamp);
    }

    /// Records a topic's new value, or its deletion if `digest` is `None`, and returns what the
    /// subscribers had before. Forgets the oldest topics if a new one exceeds the memory limit.
    fn replace(&mut self, topic: Name<'_>, digest: Option<Digest>, stamp: OriginStamp) -> Before {
        let partition = topic.partition;
        let name = topic.bytes;
        let highest = self.highest.get_or_default(partition);
        *highest = stamp.time.max(*highest);
        self.version += 1;
        let Some(digest) = digest else {
            let version = self.version;
            self.deletions.insert(name, Revision { stamp, version });
            return Some(self.remove(name).map(|it| it.digest));
        };
        let value = Value {
            partition,
            digest,
            is_one_frame: topic.is_one_frame,
            version: self.version,
            stamp,
        };
        if let Some(known) = self.topics.get_mut(name) {
            // Update the value, but keep the topic's stored partition, under which the index
            // `by_partition` lists it. The partition in `topic` comes from another node, and a
            // wrong one would corrupt that index.
            let partition = known.partition;
            let previous = std::mem::replace(known, Value { partition, ..value });
            return Some(Some(previous.digest));
        }

        let shared: TopicName = name.into();
        self.by_partition.insert((partition, shared.clone()));
        self.names.insert(shared.clone());
        self.topics.insert(shared, value);
        self.bytes += cost(name);
        while self.bytes > self.limit {
            self.forget_oldest();
        }
        Some(None)
    }

    /// The topics whose names begin with `prefix`, each with the value that subscribers have.
    pub(crate) fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = (&[u8], &Value)> {
        let topics = self
            .names
            .range::<[u8], _>((Included(prefix), Unbounded))
            .map(|name| (&name[..], &self.topics[name]));
        topics.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The names of the topics in `partition` that begin with `prefix`, and of which subscribers
    /// have a value.
    pub(crate) fn names_in(
        &self,
        partition: PartitionId,
        prefix: &[u8],
    ) -> impl Iterator<Item = &[u8]> {
        self.by_partition
            .range((partition, prefix.into())..)
            .take_while(move |(id, name)| *id == partition && name.starts_with(prefix))
            .map(|(_, name)| &name[..])
    }

    /// Builds a message that tells subscribers that a topic is deleted. It has one frame if the
    /// topic's last value had one, and two frames otherwise.
    pub(crate) fn deletion_of(&self, name: &[u8]) -> Vec<u8> {
        if self.get(name).is_some_and(|it| it.is_one_frame) {
            message(&[&[name, b" "].concat()])
        } else {
            message(&[name, b""])
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self {
            limit: self.limit,
            ..Self::default()
        };
    }

    /// Forgets a topic's value and returns it. This does not record a deletion.
    pub(crate) fn remove(&mut self, name: &[u8]) -> Option<Value> {
        let (shared, value) = self.topics.remove_entry(name)?;
        self.topics.shrink();
        self.names.remove(name);
        self.by_partition.remove(&(value.partition, shared));
        self.bytes -= cost(name);
        invariant(
            "both indexes have the topics of the subscribers' values",
            || {
                self.names.len() == self.topics.len()
                    && self.by_partition.len() == self.topics.len()
            },
        );
        Some(value)
    }

    /// Frees memory by forgetting the quarter of the topics that were updated least recently.
    fn forget_oldest(&mut self) {
        let mut versions: Vec<u64> = self.topics.values().map(|it| it.version).collect();
        let quarter = versions.len() / 4;
        let (_, &mut cutoff, _) = versions.select_nth_unstable(quarter);
        self.topics.retain(|_, value| value.version > cutoff);
        self.names.retain(|it| self.topics.contains_key(it));
        self.by_partition
            .retain(|(_, name)| self.topics.contains_key(name));
        self.bytes = self.topics.keys().map(|name| cost(name)).sum();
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
            for (partition, bytes) in [(0, b"ok"), (number % 7, &number.to_le_bytes())] {
                latest.set(
                    Name {
                        partition: PartitionId::new(partition),
                        bytes,
                        is_one_frame: false,
                    },
                    digest,
                    OriginStamp::default(),
                );
            }
            assert_eq!(latest.by_partition.len(), latest.topics.len());
            assert_eq!(latest.with_prefix(b"").count(), latest.topics.len());
            assert!(latest.topics.len() <= 100);
        }
        assert!(latest.get(b"ok").is_some() && latest.get(&[0; 2]).is_none());
    }
}
