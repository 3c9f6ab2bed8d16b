//! The rules for subscribers' queues. Each rule gives the topics with one prefix a lane of their
//! own in every subscriber's queue. A deleted rule is remembered until its lanes are empty.

use std::collections::HashSet;

use super::lane::LaneId;
use super::matcher::LAST_CLIENT;
use crate::pubsub::interest::prefixes::PrefixIndex;
use crate::settings::{QueueConfig, QueueRule};
use crate::wire::pubsub::Policy;

/// The rules for subscribers' queues, indexed by [`LaneId`]. Entry 0 has the settings for topics
/// that match no rule. A rule's index is reused only after the rule is deleted and its lane is
/// empty in every queue.
#[derive(Debug)]
pub(crate) struct Rules {
    slots: Vec<Rule>,
}

/// A topic prefix, with the size limit and the policy that subscribers' queues apply to its topics.
#[derive(Clone, Debug)]
struct Rule {
    prefix: Box<[u8]>,
    config: QueueConfig,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    InForce,
    /// The queue rule is deleted, but its lane may still contain messages in some subscribers'
    /// queues.
    Deleted,
    /// The queue rule is deleted and no subscriber has its lane, so a new rule may reuse its index.
    Free,
}

impl Rules {
    /// Creates an empty set of queue rules. `queue` has the settings for topics that match no rule.
    pub(crate) fn new(queue: QueueConfig) -> Self {
        let default = Rule {
            prefix: Box::default(),
            config: queue,
            state: State::InForce,
        };
        Self {
            slots: vec![default],
        }
    }

    /// The settings of a lane.
    pub(crate) fn config(&self, lane: LaneId) -> QueueConfig {
        self.slots[lane.0 as usize].config
    }

    /// The settings of a lane, unless its rule was deleted.
    pub(crate) fn config_in_force(&self, lane: LaneId) -> Option<QueueConfig> {
        let rule = &self.slots[lane.0 as usize];
        (rule.state == State::InForce).then_some(rule.config)
    }

    /// The prefix of a lane's rule.
    pub(crate) fn prefix(&self, lane: LaneId) -> &[u8] {
        &self.slots[lane.0 as usize].prefix
    }

    /// The current rules for subscribers' queues, including the default settings, in the form in
    /// which they are sent to other nodes.
    pub(crate) fn policies(&self) -> Vec<Policy> {
        let rules = self.slots.iter().filter(|it| it.state == State::InForce);
        let policy = |rule: &Rule| Policy {
            prefix: rule.prefix.to_vec(),
            bytes: rule.config.bytes as u64,
            when_full: rule.config.policy,
        };
        rules.map(policy).collect()
    }

    /// The lane of the rule with the longest prefix among `ids`. These are the ids of the queue
    /// rules that the prefix index has found for a topic.
    pub(crate) fn longest(&self, ids: &[u32]) -> LaneId {
        let longest = ids
            .iter()
            .map(|id| LaneId(id - LAST_CLIENT))
            .max_by_key(|lane| self.prefix(*lane).len());
        longest.unwrap_or_default()
    }

    /// Replaces all queue rules, and updates their prefixes in `index`, against which topics are
    /// matched. `queue` has the settings for topics that match no rule.
    pub(crate) fn replace(
        &mut self,
        queue: QueueConfig,
        rules: &[QueueRule],
        index: &mut PrefixIndex,
    ) {
        self.slots[0].config = queue;
        for (slot, rule) in self.slots.iter_mut().enumerate().skip(1) {
            let current = rules
                .iter()
                .find(|it| it.prefix.as_bytes() == &*rule.prefix);
            match current {
                Some(current) if rule.state != State::Free => {
                    rule.config = current.config(queue);
                    if rule.state == State::Deleted {
                        rule.state = State::InForce;
                        index.insert(&rule.prefix, index_id(slot));
                    }
                }
                None if rule.state == State::InForce => {
                    rule.state = State::Deleted;
                    index.remove(&rule.prefix, index_id(slot));
                }
                _ => {}
            }
        }
        for rule in rules {
            self.add(rule, queue, index);
        }
    }

    /// Adds a queue rule under the first free lane id, and its prefix to `index`. Does nothing if a
    /// rule with that prefix exists.
    fn add(&mut self, rule: &QueueRule, queue: QueueConfig, index: &mut PrefixIndex) {
        let mut taken = self.slots.iter().skip(1);
        if taken.any(|it| it.state == State::InForce && &*it.prefix == rule.prefix.as_bytes()) {
            return;
        }

        let rule = Rule {
            prefix: rule.prefix.as_bytes().into(),
            config: rule.config(queue),
            state: State::InForce,
        };
        let free = self.slots.iter().position(|it| it.state == State::Free);
        let slot = free.unwrap_or(self.slots.len());
        index.insert(&rule.prefix, index_id(slot));
        if slot == self.slots.len() {
            self.slots.push(rule);
        } else {
            self.slots[slot] = rule;
        }
    }

    /// Lets new queue rules reuse the lane ids of deleted rules, except the ids in `used`, which
    /// some subscriber still has.
    pub(crate) fn free_unused(&mut self, used: &HashSet<LaneId>) {
        for (slot, rule) in self.slots.iter_mut().enumerate() {
            if rule.state == State::Deleted && !used.contains(&LaneId(slot as u32)) {
                rule.state = State::Free;
            }
        }
    }
}

/// Converts a queue rule's lane id to its id in the prefix index. Clients share that index, so the
/// ids of rules lie above all client ids.
fn index_id(slot: usize) -> u32 {
    LAST_CLIENT + slot as u32
}
