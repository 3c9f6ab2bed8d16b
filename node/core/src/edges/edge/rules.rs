//! The topic rules of an edge's node: its own, and those of the hub.

use crate::base::Rules;
use crate::edges::context::Context;
use crate::edges::terms::HubRules;
use crate::names::{Prefixes, groups};
use crate::settings::{TopicRule, WorkQueueRule};
use crate::wire::edges::HubRule;

/// The topic rules of this edge node and of the hub.
///
/// Invariant: for each of the hub's prefixes with `keep`, this node subscribes an internal group
/// with an empty name, which no client can join. That group's messages go into the outbox of
/// values. So a written value is in the outbox before it is acked.
#[derive(Debug, Default)]
pub(super) struct EdgeRules {
    local: Prefixes,
    own: OwnRules,
    hub: HubRules,
    knows_hub: bool,
}

/// The rules in this node's own settings.
#[derive(Debug, Default)]
struct OwnRules {
    topics: Vec<TopicRule>,
    kept_size: usize,
    queues: Vec<WorkQueueRule>,
}

impl EdgeRules {
    pub(super) fn new(local: Prefixes) -> Self {
        Self {
            local,
            ..Self::default()
        }
    }

    pub(super) fn local(&self) -> &Prefixes {
        &self.local
    }

    pub(super) fn hub(&self) -> &HubRules {
        &self.hub
    }

    pub(super) fn knows_hub(&self) -> bool {
        self.knows_hub
    }

    /// The hub's `keep` setting for a topic: how many of its last messages edge and hub store.
    /// Returns 0 for a topic that is `local` to the edge.
    pub(super) fn keep_of(&self, topic: &[u8]) -> usize {
        if self.local.covers(topic) {
            0
        } else {
            self.hub.keep_of(topic)
        }
    }

    pub(super) fn handle_settings(&mut self, context: &mut Context<'_>, rules: &Rules<'_>) {
        self.own = OwnRules {
            topics: rules.topics.to_vec(),
            kept_size: rules.kept_size,
            queues: rules.queues.to_vec(),
        };
        let topics = &self.hub.combined_with(rules.topics, &self.local);
        context.base.take_rules(&Rules { topics, ..*rules });
    }

    /// Adopts the hub's topic rules. If they have changed, combines them with the edge's own rules
    /// and shares the result.
    pub(super) fn apply_hub_rules(&mut self, context: &mut Context<'_>, rules: &[HubRule]) {
        self.knows_hub = true;
        if self.hub.all() == rules {
            return;
        }

        let before = std::mem::replace(&mut self.hub, HubRules::new(rules.to_vec()));
        let router = &mut context.base.patterns.router;
        for prefix in self.hub.keeping().iter() {
            router.set_group(&groups::name(b"", prefix), true);
        }
        for prefix in before.keeping().iter() {
            router.set_group(&groups::name(b"", prefix), false);
        }

        let OwnRules {
            topics,
            kept_size,
            queues,
        } = &self.own;
        context.base.share_rules(
            &self.hub.combined_with(topics, &self.local),
            *kept_size,
            queues,
        );
    }
}
