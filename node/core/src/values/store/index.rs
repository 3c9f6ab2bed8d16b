//! Finds the topics of all partitions by name and by their last write, and counts their memory.

use std::collections::{BTreeMap, BTreeSet};

use super::changed::Changed;
use super::eviction_order::{Evictable, List, Victim};
use super::news::News;
use super::topics::Topics;
use crate::memory::TopicName;
use crate::mesh::Time;
use crate::pubsub::Orders;
use crate::settings::{Shares, TopicRule};
use crate::values::clock::nanos;
use crate::values::timers::EVICTION_ORDER_PRECISION;
use crate::values::topic::{MAX_HIDDEN, Topic};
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
    pub(super) live: Evictable,
    /// The rules that decide which topics are feeds; empty if none is.
    feed_rules: Orders,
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
    shared: Vec<Evictable>,
    /// The changes of topics that are not yet written to the disk; `None` if the node has no disk.
    pub(super) changed: Option<Changed>,
    pub(super) news: News,
}

/// What decides in which lists a topic with messages is.
#[derive(Clone, Copy)]
struct Class {
    is_protected: bool,
    is_feed: bool,
    /// The restricted client whose share the topic counts towards.
    share: Option<usize>,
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

        // The index needs the differences, so measure the topic before the change.
        let was_void = topic.is_void();
        let messages = topic.messages();
        let cost = topic.cost();
        let before = self.changed.is_some().then(|| topic.outline());
        let hidden = topic.hidden_cost();
        let fingerprint = topic.fingerprint;
        let result = change(topic);

        // Followers and the disk must learn of the change.
        if topic.fingerprint != fingerprint {
            self.news.note(partition, name);
        }
        if let (Some(changed), Some(before)) = (&mut self.changed, before) {
            changed.note(partition, topic, before, was_void);
        }
        self.note_hidden(topic, hidden);
        self.messages = self.messages + topic.messages() - messages;

        // Sorting a busy topic anew for each message would be slow. So it moves in the lists for
        // eviction only if it belongs in other lists now, or its place is out of date.
        let was_live = messages > 0;
        let is_live = topic.messages() > 0;
        let is_moved = was_void
            || topic.is_void()
            || was_live != is_live
            || topic.touched().abs_diff(Time::from_nanos(topic.listed)) >= EVICTION_ORDER_PRECISION;
        let class = self.class_of(name);
        if !was_void {
            self.in_lists(class, was_live, |it| it.subtract(topic, cost, is_moved));
        }
        self.resize_feed(class, topic, if was_live { cost } else { 0 });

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
        self.in_lists(class, is_live, |it| it.add(topic, is_moved));
        topics.bytes = topic.cost() + topics.bytes - if was_void { 0 } else { cost };
        result
    }

    /// Updates `hidden_bytes` and `hiding`, which track the overwritten messages that topics
    /// retain, after `topic` has changed. `cost` is the memory of its overwritten messages before
    /// the change.
    fn note_hidden(&mut self, topic: &Topic, cost: usize) {
        self.hidden_bytes = self.hidden_bytes + topic.hidden_cost() - cost;
        match (cost > 0, topic.hidden() > 0) {
            (false, true) => {
                self.hiding.insert(topic.name.clone());
            }
            (true, false) => {
                self.hiding.remove(&topic.name);
            }
            _ => {}
        }
    }

    /// How many overwritten messages a topic may retain, so that a merge can restore them. Returns
    /// 0 if `is_needed` is false, or if such messages of all topics have reached [`HIDDEN_BYTES`].
    pub(super) fn most_overwritten(&self, is_needed: bool) -> usize {
        if is_needed && self.hidden_bytes < HIDDEN_BYTES {
            MAX_HIDDEN
        } else {
            0
        }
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

    /// Sets which topics are feeds, and rebuilds the lists for eviction if that may have changed.
    /// `topics` must be all stored topics.
    pub(super) fn set_feeds<'a>(
        &mut self,
        rules: &[TopicRule],
        topics: impl Iterator<Item = &'a Topic>,
    ) {
        let feeds: Vec<_> = rules.iter().filter(|it| it.is_feed).collect();
        let is_below_feed = |rule: &TopicRule| {
            feeds
                .iter()
                .any(|feed| rule.prefix.starts_with(&feed.prefix))
        };
        let deciding: Vec<_> = rules
            .iter()
            .filter(|rule| is_below_feed(rule))
            .map(|rule| TopicRule {
                is_feed: rule.is_feed,
                ..TopicRule::new(&rule.prefix)
            })
            .collect();

        if deciding != self.feed_rules.rules() {
            self.feed_rules.set_rules(&deciding);
            self.sort(topics);
        }
    }

    fn sort<'a>(&mut self, topics: impl Iterator<Item = &'a Topic>) {
        self.live = Evictable::default();
        self.protected = List::default();
        self.shared.clear();
        self.shared.resize_with(self.shares.len(), Default::default);

        for topic in topics.filter(|it| it.messages() > 0) {
            let class = self.class_of(&topic.name);
            self.in_lists(class, true, |it| it.add(topic, true));
            self.resize_feed(class, topic, 0);
        }
    }

    pub(super) fn is_protected(&self, name: &[u8]) -> bool {
        self.prefixes.iter().any(|it| name.starts_with(it))
    }

    /// The bytes of memory used by all topics that still have messages.
    pub(super) fn bytes(&self) -> usize {
        self.live.bytes() + self.protected.bytes
    }

    /// The topic that has to make room next. If the topics of one restricted client use more than
    /// half of the memory `limit`, it is one of those.
    pub(super) fn victim(&self, limit: usize) -> Option<Victim> {
        let over_share = self.shared.iter().find(|it| it.bytes() > limit / 2);
        over_share.unwrap_or(&self.live).victim(limit)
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
            topic.keep_newest(0, 0);
            topic.forgotten = Stamp::ZERO;
            stamp
        })
    }

    fn class_of(&mut self, name: &[u8]) -> Class {
        let is_protected = self.is_protected(name);
        Class {
            is_protected,
            is_feed: !is_protected && self.feed_rules.is_feed(name),
            share: self.shares.find(name).filter(|_| !is_protected),
        }
    }

    /// Calls `visit` for each list of a topic. `is_live` says whether the topic has messages.
    fn in_lists(&mut self, class: Class, is_live: bool, mut visit: impl FnMut(&mut List)) {
        if !is_live {
            visit(&mut self.ended);
        } else if class.is_protected {
            visit(&mut self.protected);
        } else {
            (self.evictables(class)).for_each(|it| visit(it.list(class.is_feed)));
        }
    }

    /// Updates the order by size, if the topic is a feed. It took `before` bytes until now.
    fn resize_feed(&mut self, class: Class, topic: &Topic, before: usize) {
        if class.is_feed {
            let after = if topic.messages() > 0 {
                topic.cost()
            } else {
                0
            };
            (self.evictables(class)).for_each(|it| it.resize_feed(&topic.name, before, after));
        }
    }

    fn evictables(&mut self, class: Class) -> impl Iterator<Item = &mut Evictable> {
        let shared = class.share.map(|it| &mut self.shared[it]);
        shared.into_iter().chain([&mut self.live])
    }
}
