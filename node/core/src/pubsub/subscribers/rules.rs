//! The queue rules: which topics have their own lane in each queue. A deleted rule stays until its
//! lanes are empty.

use std::collections::HashSet;

use super::lane::LaneId;
use super::matcher::LAST_CLIENT;
use crate::pubsub::interest::prefixes::PrefixIndex;
use crate::settings::{QueueConfig, QueueRule};
use crate::wire::pubsub::Policy;

/// All rules, indexed by [`LaneId`]. The first entry holds the defaults. A rule keeps its index
/// until it is deleted and its lanes are empty.
#[derive(Debug)]
pub(crate) struct Rules {
    slots: Vec<Rule>,
}

/// A prefix, and how queues treat its topics.
#[derive(Clone, Debug)]
struct Rule {
    prefix: Box<[u8]>,
    config: QueueConfig,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    InForce,
    /// The rule is deleted, but some queues may still have messages under it.
    Gone,
    /// A new rule may take the index.
    Free,
}

impl Rules {
    /// Creates a set without rules; `queue` are the defaults.
    pub(crate) fn new(queue: QueueConfig) -> Self {
        let without = Rule {
            prefix: Box::default(),
            config: queue,
            state: State::InForce,
        };
        Self {
            slots: vec![without],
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

    /// The rules in force, for other nodes.
    pub(crate) fn policies(&self) -> Vec<Policy> {
        let rules = self.slots.iter().filter(|it| it.state == State::InForce);
        let policy = |rule: &Rule| Policy {
            prefix: rule.prefix.to_vec(),
            bytes: rule.config.bytes as u64,
            when_full: rule.config.policy,
        };
        rules.map(policy).collect()
    }

    /// The rule with the longest prefix, of all rules that match a topic.
    pub(crate) fn longest(&self, ids: &[u32]) -> LaneId {
        let lanes = ids.iter().map(|id| LaneId(id - LAST_CLIENT));
        let longest = lanes.max_by_key(|lane| self.prefix(*lane).len());
        longest.unwrap_or_default()
    }

    /// Replaces the rules, in the index of prefixes as well.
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
                    if rule.state == State::Gone {
                        rule.state = State::InForce;
                        index.insert(&rule.prefix, number(slot));
                    }
                }
                None if rule.state == State::InForce => {
                    rule.state = State::Gone;
                    index.remove(&rule.prefix, number(slot));
                }
                _ => {}
            }
        }
        for rule in rules {
            self.add(rule, queue, index);
        }
    }

    /// Adds a rule at the first free index, unless it exists.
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
        index.insert(&rule.prefix, number(slot));
        if slot == self.slots.len() {
            self.slots.push(rule);
        } else {
            self.slots[slot] = rule;
        }
    }

    /// Frees the indexes of deleted rules whose lanes are empty.
    pub(crate) fn free_unused(&mut self, used: &HashSet<LaneId>) {
        for (slot, rule) in self.slots.iter_mut().enumerate() {
            if rule.state == State::Gone && !used.contains(&LaneId(slot as u32)) {
                rule.state = State::Free;
            }
        }
    }
}

/// The number of a rule in the prefix index: above those of clients.
fn number(slot: usize) -> u32 {
    LAST_CLIENT + slot as u32
}
