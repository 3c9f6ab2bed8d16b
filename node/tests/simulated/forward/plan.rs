//! The settings of the nodes in a test.

use zmesh_node::config::{QueueConfig, QueuePolicy, QueueRule, TopicOrder, TopicRule};
use zmesh_node::forward::Limits;

use crate::support::FRAMES;

/// The settings of all nodes.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) queue: QueueConfig,
    pub(crate) rules: Vec<QueueRule>,
    pub(crate) connection_budget: usize,
    pub(crate) node_budget: usize,
    /// Whether all topics have one order for all publishers, so that messages pass through owners.
    is_ordered: bool,
}

impl Plan {
    /// High limits, and one order for each topic.
    pub(crate) fn ordered() -> Self {
        Self {
            queue: QueueConfig {
                bytes: 1 << 24,
                policy: QueuePolicy::DropNewest,
            },
            rules: Vec::new(),
            connection_budget: 100,
            node_budget: 1 << 24,
            is_ordered: true,
        }
    }

    /// High limits, and messages that go directly to the subscribers' nodes.
    pub(crate) fn direct() -> Self {
        Self {
            is_ordered: false,
            ..Self::ordered()
        }
    }

    pub(crate) fn topic_rules(&self) -> Vec<TopicRule> {
        let all = TopicRule {
            order: TopicOrder::Topic,
            ..TopicRule::new("")
        };
        self.is_ordered.then_some(all).into_iter().collect()
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits {
            frames: FRAMES,
            connection_budget: self.connection_budget,
            node_budget: self.node_budget,
            subscriptions: 100,
            queue: self.queue,
            queue_budget: 1 << 24,
        }
    }
}
