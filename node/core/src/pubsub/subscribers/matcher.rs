//! Matches topics with this node's clients and with the queue rules, in one look-up.

use std::collections::HashSet;

use super::lane::LaneId;
use super::rules::Rules;
use crate::mesh::ClientId;
use crate::pubsub::interest::prefixes::{Last, PrefixIndex, SetId};
use crate::settings::{QueueConfig, QueuePolicy, QueueRule};

/// The highest number of a client. Higher numbers belong to queue rules.
pub const LAST_CLIENT: u32 = i32::MAX as u32;

/// The subscriptions of all clients, and the queue rules.
///
/// Invariant: the index contains exactly the rules in force, with numbers above those of clients.
/// So one look-up also finds a topic's rule, and messages under different rules are never queued as
/// one segment.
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

    /// Forgets deleted rules, unless their lanes are still `used`.
    pub(super) fn free_unused(&mut self, used: &HashSet<LaneId>) {
        self.rules.free_unused(used);
    }

    pub(super) fn insert(&mut self, prefix: &[u8], client: ClientId) {
        self.index.insert(prefix, client.0);
    }

    pub(super) fn remove(&mut self, prefix: &[u8], client: ClientId) {
        self.index.remove(prefix, client.0);
    }

    /// See [`PrefixIndex::trim`].
    pub(crate) fn trim(&mut self) {
        self.index.trim();
    }

    /// The set of the clients and queue rules that match a topic.
    pub(crate) fn find(&mut self, topic: &[u8]) -> SetId {
        self.index.find(topic)
    }

    /// See [`PrefixIndex::find_next`].
    #[inline]
    pub(crate) fn find_next<'a>(&mut self, topic: &'a [u8], last: &mut Last<'a>) -> SetId {
        self.index.find_next(topic, last)
    }

    /// The clients in a set of matches, and the queue rule of the topic.
    pub(crate) fn wanted_by(&self, set: SetId) -> (&[u32], LaneId) {
        let ids = self.index.ids(set);
        if ids.last().is_none_or(|last| *last <= LAST_CLIENT) {
            return (ids, LaneId::default());
        }
        let (clients, rules) = ids.split_at(ids.partition_point(|id| *id <= LAST_CLIENT));
        (clients, self.rules.longest(rules))
    }

    /// Whether the queue rule of a set of matches has the policy `block`.
    pub(crate) fn may_block(&self, set: SetId) -> bool {
        let (_, lane) = self.wanted_by(set);
        self.policy(lane) == QueuePolicy::Block
    }

    /// What happens if this lane is full.
    pub(crate) fn policy(&self, lane: LaneId) -> QueuePolicy {
        self.rules.config(lane).policy
    }
}
