//! Passes the rules from the settings to the patterns. The topic rules are first merged with those
//! of all other members.

use super::{Base, Rules};
use crate::output::Output;
use crate::rules::Flags;
use crate::settings::{TopicRule, WorkQueueRule};
use crate::wire::rules::Settings;

impl Base {
    /// Passes the rules and memory budgets from this node's settings to the patterns.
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

    /// Sets the rules that this node sends to the other members, and applies the result of merging
    /// them with those members' rules.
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

    /// Tells the driver which peers have rules waiting to be sent to them. If `has_changed`, also
    /// passes the merged topic rules of all members to the patterns.
    pub(crate) fn apply_rules(&mut self, has_changed: bool) {
        for peer in self.rules.waiting_peers() {
            if self.context.mesh.is_live(peer) {
                self.context.outputs.push_back(Output::Link(peer));
            }
        }

        self.disk.note_rules(&self.rules, self.context.now);
        let context = &mut self.context;
        context.protection.handle_rules(
            &self.patterns.router,
            &mut self.patterns.values,
            &context.mesh,
            self.rules.changes(),
            || self.rules.protected(),
        );

        if has_changed {
            let topics = self.rules.applied();
            let kept_size = self.rules.kept_size();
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
