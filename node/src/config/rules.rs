//! Rules for subscribers' queues, topics, services and work queues.

use std::time::Duration;

use super::{QueuePolicy, TopicOrder};
use crate::settings;

/// A queue rule. A message falls under the rule with the longest prefix that matches its topic, or
/// under the node's [`super::QueueConfig`] if there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueRule {
    /// The prefix of the topics.
    pub prefix: String,
    /// What happens to messages when the queue is full.
    pub policy: QueuePolicy,
    /// How many bytes of matching messages may wait for one subscriber, in addition to other
    /// messages. If unset, the limit of the node's [`super::QueueConfig`] applies.
    pub bytes: Option<usize>,
}

impl QueueRule {
    /// Why the rule is invalid, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        settings::QueueRule::from(self.clone()).problem()
    }
}

impl From<QueueRule> for settings::QueueRule {
    fn from(rule: QueueRule) -> Self {
        Self {
            prefix: rule.prefix,
            policy: rule.policy,
            bytes: rule.bytes,
        }
    }
}

/// A rule for the topics with a prefix. The longest matching prefix counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRule {
    /// The prefix; every topic if it is empty.
    pub prefix: String,
    /// How the messages of these topics are ordered.
    pub order: TopicOrder,
    /// How many messages of each topic are kept for new subscribers. A topic with kept messages has
    /// a single order across all publishers.
    pub keep: u32,
    /// Kept messages are removed when their topic has been silent for this long.
    pub keep_for: Option<Duration>,
}

impl TopicRule {
    /// A rule that changes nothing.
    pub fn new(prefix: &str) -> Self {
        let defaults = settings::TopicRule::new(prefix);
        Self {
            prefix: defaults.prefix,
            order: defaults.order,
            keep: defaults.keep,
            keep_for: defaults.keep_for,
        }
    }

    /// Why the rule is invalid, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        settings::TopicRule::from(self.clone()).problem()
    }
}

impl From<TopicRule> for settings::TopicRule {
    fn from(rule: TopicRule) -> Self {
        Self {
            order: rule.order,
            keep: rule.keep,
            keep_for: rule.keep_for,
            ..Self::new(&rule.prefix)
        }
    }
}

/// A rule for the requests of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceRule {
    /// The service's name, or [`super::RuleSubject::rule_name`] for a rule that covers several
    /// services.
    pub name: String,
    /// A requester gets a reply or an error within this time.
    pub deadline: Duration,
    /// How many requests may wait for a worker or be in flight, in the whole mesh.
    pub in_flight: u32,
    /// Whether a request may run twice. If so, it is retried when a worker is lost.
    pub idempotent: bool,
    /// After this many failures in a row, the circuit breaker opens and requests are refused for a
    /// while; 0 for never.
    pub breaker: u32,
    /// A port of the node for REP sockets, which become workers for this service. 0 picks a free
    /// port.
    pub rep_port: Option<u16>,
}

impl ServiceRule {
    /// The defaults, for a service of this name.
    pub fn named(name: impl Into<String>) -> Self {
        let defaults = settings::ServiceRule::named(name);
        Self {
            name: defaults.name,
            deadline: defaults.deadline,
            in_flight: defaults.in_flight,
            idempotent: defaults.idempotent,
            breaker: defaults.breaker,
            rep_port: defaults.rep_port,
        }
    }

    /// Why the rule is invalid, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        settings::ServiceRule::from(self.clone()).problem()
    }
}

impl From<ServiceRule> for settings::ServiceRule {
    fn from(rule: ServiceRule) -> Self {
        Self {
            name: rule.name,
            deadline: rule.deadline,
            max_deadline: None,
            in_flight: rule.in_flight,
            sets_in_flight: false,
            idempotent: rule.idempotent,
            breaker: rule.breaker,
            rep_port: rule.rep_port,
        }
    }
}

/// A rule for the tasks of one work queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkQueueRule {
    /// The queue's name, or [`super::RuleSubject::rule_name`] for a rule that covers several
    /// queues.
    pub name: String,
    /// A task that is not done within this time goes to another worker.
    pub time: Duration,
    /// After this many failures, a task becomes a dead letter.
    pub attempts: u8,
    /// How many tasks the queue can hold, not counting dead letters; a million if unset. Beyond
    /// this, pushers have to wait.
    pub tasks: Option<usize>,
    /// How many bytes these tasks can use, counting 128 extra bytes per task; 512 MiB if unset.
    pub bytes: Option<usize>,
    /// A port of the node for PULL sockets, which become workers for this queue. 0 picks a free
    /// port.
    pub pull_port: Option<u16>,
}

impl WorkQueueRule {
    /// The defaults, for a queue of this name.
    pub fn named(name: impl Into<String>) -> Self {
        let defaults = settings::WorkQueueRule::named(name);
        Self {
            name: defaults.name,
            time: defaults.time,
            attempts: defaults.attempts,
            tasks: defaults.tasks,
            bytes: defaults.bytes,
            pull_port: defaults.pull_port,
        }
    }

    /// Why the rule is invalid, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        settings::WorkQueueRule::from(self.clone()).problem()
    }
}

impl From<WorkQueueRule> for settings::WorkQueueRule {
    fn from(rule: WorkQueueRule) -> Self {
        Self {
            name: rule.name,
            time: rule.time,
            attempts: rule.attempts,
            tasks: rule.tasks,
            bytes: rule.bytes,
            pull_port: rule.pull_port,
            absence: None,
            absence_without_acks: None,
            jobs: settings::JobRule::default(),
        }
    }
}
