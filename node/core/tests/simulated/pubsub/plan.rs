//! The settings of the nodes in a test.

use zmesh_core::core::{self, Core, Input, Rules};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::pubsub::Limits;
use zmesh_core::settings::{QueueConfig, QueuePolicy, QueueRule, TopicOrder, TopicRule};

use crate::support::{FRAMES, plain_rules, wide_limits};

/// The settings of all nodes.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) queue: QueueConfig,
    pub(crate) rules: Vec<QueueRule>,
    pub(crate) connection_budget: usize,
    pub(crate) node_budget: usize,
    pub(crate) topics: Vec<TopicRule>,
}

impl Plan {
    /// High limits, and one order for each topic, so that messages pass through owners.
    pub(crate) fn ordered() -> Self {
        Self {
            queue: QueueConfig {
                bytes: 1 << 24,
                policy: QueuePolicy::DropNewest,
            },
            rules: Vec::new(),
            connection_budget: 100,
            node_budget: 1 << 24,
            topics: vec![TopicRule {
                order: TopicOrder::Topic,
                ..TopicRule::new("")
            }],
        }
    }

    /// High limits, and messages that go directly to the subscribers' nodes.
    pub(crate) fn direct() -> Self {
        Self {
            topics: Vec::new(),
            ..Self::ordered()
        }
    }

    /// A node with these settings.
    pub(crate) fn start(&self, me: Instance, now: Time) -> Core {
        let limits = core::Limits {
            router: self.limits(),
            ..wide_limits()
        };
        let rules = Rules {
            queue_rules: &self.rules,
            topics: &self.topics,
            ..plain_rules(&limits)
        };
        let mut core = Core::new(me, limits, now);
        core.handle(Input::Rules(rules), now);
        core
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
