//! Finds, in one look-up, the clients of this node that subscribe to a topic, and the queue rule
//! that applies to the topic.

use std::collections::HashSet;

use super::lane::LaneId;
use super::rules::Rules;
use crate::mesh::ClientId;
use crate::pubsub::interest::prefixes::{Last, PrefixIndex, SetId};
use crate::settings::{QueueConfig, QueuePolicy, QueueRule};

/// The highest id that a client may have. Clients and queue rules share one index of topic
/// prefixes, in which higher ids stand for rules.
pub const LAST_CLIENT: u32 = i32::MAX as u32;

/// One index of topic prefixes for the clients' subscriptions and for the rules of subscribers'
/// queues. So one look-up finds both a topic's subscribers and its rule, and messages under
/// different rules are never queued as one segment.
///
/// Invariant: the index contains exactly the rules that are not deleted, with ids above those of
/// clients.
#[derive(Debug)]
pub(crate) struct Matcher {
    index: PrefixIndex,
    rules: Rules,
}

impl Matcher {
    pub(super) fn new(queue: QueueConfig) -> Self {
        Self {
            index: PrefixIndex::default(),
            rules: Rules::new(queue),
        }
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(super) fn set_rules(&mut self, queue: QueueConfig, rules: &[QueueRule]) {
        self.rules.replace(queue, rules, &mut self.index);
    }

    /// Forgets the deleted queue rules, except those whose lane is in `used` because some
    /// subscriber still has that lane.
    pub(super) fn free_unused(&mut self, used: &HashSet<LaneId>) {
        self.rules.free_unused(used);
    }

    pub(super) fn insert(&mut self, prefix: &[u8], client: ClientId) {
        self.index.insert(prefix, client.0);
    }

    pub(super) fn remove(&mut self, prefix: &[u8], client: ClientId) {
        self.index.remove(prefix, client.0);
    }

    /// Clears the cache of matched topics if it is full. That invalidates every [`SetId`], so call
    /// this only between batches of messages.
    pub(crate) fn trim(&mut self) {
        self.index.trim();
    }

    /// The set of the clients and queue rules that match a topic.
    pub(crate) fn find(&mut self, topic: &[u8]) -> SetId {
        self.index.find(topic)
    }

    /// Like [`Matcher::find`], but faster for a series of topics that begin alike. `last` caches
    /// the previous match, and is `None` at first.
    #[inline]
    pub(crate) fn find_next<'a>(&mut self, topic: &'a [u8], last: &mut Last<'a>) -> SetId {
        self.index.find_next(topic, last)
    }

    /// Splits `set`, the result of matching a topic, into the ids of the subscribing clients and
    /// the lane that the topic's messages go into.
    pub(crate) fn wanted_by(&self, set: SetId) -> (&[u32], LaneId) {
        let ids = self.index.ids(set);
        if ids.last().is_none_or(|last| *last <= LAST_CLIENT) {
            return (ids, LaneId::default());
        }
        let (clients, rules) = ids.split_at(ids.partition_point(|id| *id <= LAST_CLIENT));
        (clients, self.rules.longest(rules))
    }

    /// Whether a topic's messages go into a lane with the policy `block`. `set` is the result of
    /// matching that topic.
    pub(crate) fn may_block(&self, set: SetId) -> bool {
        let (_, lane) = self.wanted_by(set);
        self.policy(lane) == QueuePolicy::Block
    }

    /// What happens if this lane is full.
    pub(crate) fn policy(&self, lane: LaneId) -> QueuePolicy {
        self.rules.config(lane).policy
    }
}
