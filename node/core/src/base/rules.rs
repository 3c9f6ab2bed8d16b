//! Passes the rules to the patterns. For topics, these are the merged rules of all members.

use super::{Base, Rules};
use crate::output::Output;
use crate::rules::Flags;
use crate::settings::{TopicRule, WorkQueueRule};
use crate::wire::rules::Settings;

impl Base {
    /// This node's settings have changed.
    pub(crate) fn take_rules(&mut self, rules: &Rules<'_>) {
        let router = &mut self.patterns.router;
        router.handle_kept_size(rules.kept_size);
        router.handle_queue_budget(rules.queue_budget, self.context.now);
        router.handle_queue_rules(rules.queue, rules.queue_rules, self.context.now);
        self.patterns.services.handle_rules(rules.services);
        self.patterns.queues.handle_rules(rules.queues);
        self.patterns.router.handle_group_rules(rules.queues);
        self.share_rules(rules.topics, rules.kept_size, rules.queues);
    }

    /// Sets this node's part of the rules that all members merge.
    pub(crate) fn share_rules(
        &mut self,
        topics: &[TopicRule],
        kept_size: usize,
        queues: &[WorkQueueRule],
    ) {
        let settings = Settings::new(topics, kept_size, queues);
        let now = self.context.now;
        self.rules.handle_settings(settings, Flags::of(topics), now);
        self.apply_rules(true);
        self.warn_of_removed_rules();
    }

    /// Wakes the links that have rules to send, and applies the merged rules if they have changed.
    pub(crate) fn apply_rules(&mut self, has_changed: bool) {
        for peer in self.rules.waiting_peers() {
            if self.context.mesh.is_live(peer) {
                self.context.outputs.push_back(Output::Link(peer));
            }
        }
        self.disk.note_rules(&self.rules, self.context.now);
        let context = &mut self.context;
        context.protection.handle_rules(
            (&self.patterns.router, &mut self.patterns.values),
            &context.mesh,
            self.rules.changes(),
            || self.rules.protected(),
        );
        if has_changed {
            let (topics, kept_size) = (self.rules.applied(), self.rules.kept_size());
            self.patterns.router.handle_topic_rules(topics);
            self.patterns
                .values
                .handle_rules(topics, kept_size, self.context.now);
            self.patterns.services.handle_topic_rules(topics);
        }
    }

    /// Warns of each removed `keep` rule, but only after this node has joined. Before that, a
    /// missing rule may just not have arrived yet.
    pub(crate) fn warn_of_removed_rules(&mut self) {
        if self.patterns.values.has_joined() {
            for (prefix, left) in self.rules.take_warnings(self.context.now) {
                let output = Output::RuleRemoved(prefix, left);
                self.context.outputs.push_back(output);
            }
        }
    }
}
