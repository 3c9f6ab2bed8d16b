//! Finds the topics of all partitions by name and by their last write, and counts their memory.

use std::collections::{BTreeMap, BTreeSet};

use super::changed::Changed;
use super::topics::Topics;
use crate::memory::TopicName;
use crate::mesh::Time;
use crate::settings::Shares;
use crate::values::clock::nanos;
use crate::values::timers::EVICTION_ORDER_PRECISION;
use crate::values::topic::{MOST_HIDDEN, Topic};
use crate::wire::{PartitionId, Stamp};

/// The memory limit for the overwritten messages that all topics together retain, so that a merge
/// of copies can restore them.
const HIDDEN_BYTES: usize = 4 << 20;

/// Indexes the topics of all partitions by name and by last write, and counts their memory. Each
/// change of a topic must go through [`Index::change`].
#[derive(Debug, Default)]
pub(super) struct Index {
    /// The partition of each stored topic, by the topic's name.
    pub(super) names: BTreeMap<TopicName, PartitionId>,
    /// The topics that have messages and may be evicted when memory is short.
    pub(super) live: List,
    /// The topics that have messages and are never evicted, because their names start with one of
    /// `prefixes`.
    pub(super) protected: List,
    prefixes: Vec<Vec<u8>>,
    /// The topics that have no messages left, for example after a deletion, an eviction or an
    /// expiry.
    pub(super) ended: List,
    /// The names of the topics that retain overwritten messages, which a merge of copies may
    /// restore.
    pub(super) hiding: BTreeSet<TopicName>,
    pub(super) hidden_bytes: usize,
    pub(super) messages: usize,
    /// Tells which restricted client may publish on a topic. The topic's memory counts towards that
    /// client's share.
    shares: Shares,
    /// The evictable topics of each restricted client.
    shared: Vec<List>,
    /// The changes of topics that are not yet written to the disk; `None` if the node has no disk.
    pub(super) changed: Option<Changed>,
}

/// Topics in the order of their last write ([`Topic::listed`]), and their total memory.
#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) by_silence: BTreeSet<(u64, TopicName)>,
    pub(super) bytes: usize,
}

impl Index {
    /// Applies `change` to the topic `name`, and updates the index. A missing topic is created
    /// first, and a topic of which nothing is left is removed afterwards.
    pub(super) fn change<T>(
        &mut self,
        partition: PartitionId,
        topics: &mut Topics,
        name: &[u8],
        change: impl FnOnce(&mut Topic) -> T,
    ) -> T {
        let topic = match topics.get_mut(name) {
            Some(topic) => topic,
            None => topics.add(name),
        };
        let (was_void, messages, cost) = (topic.is_void(), topic.messages(), topic.cost());
        let before = self.changed.is_some().then(|| topic.outline());
        let hidden = topic.hidden_cost();
        let result = change(topic);
        if let Some((changed, before)) = self.changed.as_mut().zip(before) {
            changed.note(partition, topic, before, was_void);
        }
        self.note_hidden(topic, hidden);
        self.messages = self.messages + topic.messages() - messages;
        let (was_live, is_live) = (messages > 0, topic.messages() > 0);
        let is_moved = was_void
            || topic.is_void()
            || was_live != is_live
            || topic.touched().abs_diff(Time::from_nanos(topic.listed)) >= EVICTION_ORDER_PRECISION;
        let is_protected = self.is_protected(name);
        let share = self.shares.find(name).filter(|_| !is_protected);
        if let Some(list) = share.filter(|_| was_live).map(|it| &mut self.shared[it]) {
            list.bytes -= cost;
            if is_moved {
                list.by_silence.remove(&(topic.listed, topic.name.clone()));
            }
        }
        if !was_void {
            let list = self.list(was_live, is_protected);
            list.bytes -= cost;
            if is_moved {
                let was_listed = list.by_silence.remove(&(topic.listed, topic.name.clone()));
                assert!(was_listed, "each topic is in the list of its kind");
            }
        }
        if topic.is_void() {
            if !was_void {
                self.names.remove(name);
                topics.bytes -= cost;
            }
            topics.remove(name);
            return result;
        }
        if was_void {
            self.names.insert(topic.name.clone(), partition);
        }
        if is_moved {
            topic.listed = nanos(topic.touched());
        }
        self.list(is_live, is_protected).add(topic, is_moved);
        if let Some(share) = share.filter(|_| is_live) {
            self.shared[share].add(topic, is_moved);
        }
        topics.bytes = topic.cost() + topics.bytes - if was_void { 0 } else { cost };
        result
    }

    /// Updates `hidden_bytes` and `hiding`, which track the overwritten messages that topics
    /// retain, after `topic` has changed. `cost` is the memory of its overwritten messages before
    /// the change.
    fn note_hidden(&mut self, topic: &Topic, cost: usize) {
        self.hidden_bytes = self.hidden_bytes + topic.hidden_cost() - cost;
        match (cost > 0, topic.hidden() > 0) {
            (false, true) => _ = self.hiding.insert(topic.name.clone()),
            (true, false) => _ = self.hiding.remove(&topic.name),
            _ => {}
        }
    }

    /// How many overwritten messages a topic may retain, so that a merge can restore them. Returns
    /// 0 if `is_needed` is false, or if such messages of all topics have reached [`HIDDEN_BYTES`].
    pub(super) fn room_to_hide(&self, is_needed: bool) -> usize {
        usize::from(is_needed && self.hidden_bytes < HIDDEN_BYTES) * MOST_HIDDEN
    }

    /// Notes that the highest stored sequence number of an origin has changed in `partition`, so
    /// that these numbers are written to the disk again.
    pub(super) fn note_numbers(&mut self, partition: PartitionId) {
        if let Some(changed) = &mut self.changed {
            changed.note_numbers(partition);
        }
    }

    /// Sets which topics belong to each restricted client, and rebuilds the lists for eviction.
    /// `topics` must be all stored topics.
    pub(super) fn set_shares<'a>(
        &mut self,
        shares: Shares,
        topics: impl Iterator<Item = &'a Topic>,
    ) {
        if shares != self.shares {
            self.shares = shares;
            self.sort(topics);
        }
    }

    /// Sets the prefixes of the topics that are never evicted, and rebuilds the lists for eviction.
    /// `topics` must be all stored topics.
    pub(super) fn set_protected<'a>(
        &mut self,
        prefixes: Vec<Vec<u8>>,
        topics: impl Iterator<Item = &'a Topic>,
    ) {
        self.prefixes = prefixes;
        self.sort(topics);
    }

    fn sort<'a>(&mut self, topics: impl Iterator<Item = &'a Topic>) {
        (self.live, self.protected) = Default::default();
        self.shared = (0..self.shares.len()).map(|_| List::default()).collect();
        for topic in topics.filter(|it| it.messages() > 0) {
            let is_protected = self.is_protected(&topic.name);
            self.list(true, is_protected).add(topic, true);
            if let Some(share) = self.shares.find(&topic.name).filter(|_| !is_protected) {
                self.shared[share].add(topic, true);
            }
        }
    }

    pub(super) fn is_protected(&self, name: &[u8]) -> bool {
        self.prefixes.iter().any(|it| name.starts_with(it))
    }

    /// The bytes of memory used by all topics that still have messages.
    pub(super) fn bytes(&self) -> usize {
        self.live.bytes + self.protected.bytes
    }

    /// The name of the topic to evict next: the least recently written one. If the topics of one
    /// restricted client use more than half of the memory `limit`, the topic is chosen among those.
    pub(super) fn next_evicted(&self, limit: usize) -> Option<TopicName> {
        let greedy = self.shared.iter().find(|it| it.bytes > limit / 2);
        greedy.unwrap_or(&self.live).oldest().map(|(_, name)| name)
    }

    /// Removes a topic without leaving a tombstone. Returns the highest stamp that the topic has
    /// had.
    pub(super) fn remove(
        &mut self,
        partition: PartitionId,
        topics: &mut Topics,
        name: &[u8],
    ) -> Stamp {
        self.change(partition, topics, name, |topic| {
            let stamp = topic.stamp();
            topic.cut(0, 0);
            topic.forgotten = Stamp::ZERO;
            stamp
        })
    }

    fn list(&mut self, is_live: bool, is_protected: bool) -> &mut List {
        match is_live {
            true if is_protected => &mut self.protected,
            true => &mut self.live,
            false => &mut self.ended,
        }
    }
}

impl List {
    fn add(&mut self, topic: &Topic, is_new: bool) {
        self.bytes += topic.cost();
        if is_new {
            self.by_silence.insert((topic.listed, topic.name.clone()));
        }
    }

    /// The least recently written topic of this list: the approximate time of that write, and the
    /// topic's name.
    pub(super) fn oldest(&self) -> Option<(Time, TopicName)> {
        let (listed, name) = self.by_silence.first()?;
        Some((Time::from_nanos(*listed), name.clone()))
    }
}
