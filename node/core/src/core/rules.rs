//! Exchanges the topic rules with the other members, and answers questions about the rules.

use super::Core;
use crate::mesh::{Instance, Time};
use crate::wire::Carried;
use crate::wire::mesh::Message;
use crate::wire::rules::{MemberRules, RuleNotes};

/// The most topics that `Core::values_without_rule` examines in one call, because it runs for every
/// scrape of the metrics. Topics beyond this limit are assumed to have values.
const SEARCHED_TOPICS: usize = 10_000;

impl Core {
    /// Whether any topic with this prefix can have stored last values. Unlike [`Core::may_keep`],
    /// this includes topics whose `keep` rule was removed recently, because their values can still
    /// exist and be deleted.
    pub fn may_store(&self, prefix: &[u8]) -> bool {
        self.base
            .rules
            .applied()
            .iter()
            .any(|it| it.keep > 0 && it.overlaps(prefix))
    }

    /// The prefixes whose `keep` rule was removed, but which still have last values at this node.
    /// Each comes with the time that is left until its values are erased.
    pub fn values_without_rule(&self, now: Time) -> Vec<(String, Time)> {
        if !self.knows_all_rules() {
            return Vec::new();
        }

        let mut removed = self.base.rules.removed(now);
        let mut searched = 0;
        removed.retain(|(prefix, _)| {
            let longer_prefixes: Vec<_> = self
                .base
                .rules
                .applied()
                .iter()
                .map(|rule| &rule.prefix)
                .filter(|other| *other != prefix && other.starts_with(prefix))
                .collect();
            let has_other_rule = |name: &[u8]| {
                longer_prefixes
                    .iter()
                    .any(|it| name.starts_with(it.as_bytes()))
            };

            for (name, has_value) in self.base.patterns.values.stored_topics(prefix.as_bytes()) {
                searched += 1;
                if searched > SEARCHED_TOPICS || (has_value && !has_other_rule(name)) {
                    return true;
                }
            }

            false
        });
        removed
    }

    /// Whether this node has received the topic rules of all members and, at an edge, those of the
    /// hub. Until then, a rule that seems to be removed may just not have arrived yet.
    fn knows_all_rules(&self) -> bool {
        self.base.patterns.values.has_joined() && !self.edges.awaits_hub_rules()
    }

    /// Merges and applies the topic rules that the peer `from` has sent. They can be its own, or
    /// those of other members.
    pub(super) fn handle_member_rules(
        &mut self,
        from: Instance,
        members: Vec<MemberRules>,
        notes: RuleNotes,
    ) {
        let mesh = &self.base.context.mesh;
        let sessions = &self.base.context.sessions;
        let is_present = |it| mesh.is_live(it) || sessions.has_member(it);
        let has_changed =
            self.base
                .rules
                .handle_message(from, members, notes, is_present, self.base.context.now);
        self.finish_rules(has_changed);
    }

    /// Adds the rules of other members that this node's disk has stored.
    pub(super) fn restore_rules(&mut self, stored: &[u8]) {
        let has_changed = self.base.rules.restore(stored, self.base.context.now);
        self.finish_rules(has_changed);
    }

    /// Updates the merged topic rules of all members. Call it when members come or go, and on each
    /// tick, because the rules of absent members expire.
    pub(super) fn review_rules(&mut self) {
        let mesh = &self.base.context.mesh;
        let sessions = &self.base.context.sessions;
        let is_present = |it| mesh.is_live(it) || sessions.has_member(it);
        self.base
            .context
            .protection
            .review(&self.base.patterns.router, mesh);
        let has_changed = self.base.rules.review(is_present, self.base.context.now);
        self.finish_rules(has_changed);
    }

    /// Takes the next message with topic rules that is due to be sent to `peer`.
    pub(super) fn next_rules(&mut self, peer: Instance) -> Option<Carried> {
        if !self.base.context.mesh.is_live(peer) {
            return None;
        }
        let (members, notes) = self.base.rules.take_message(peer, self.base.context.now)?;
        Some(Carried::Mesh(Message::Rules(members, notes)))
    }

    /// Encodes this node's topic rules for its gossip record, so that they reach those `members`
    /// that have no link to this node. Empty if no member needs them.
    ///
    /// Always empty at an edge: knowing the rules would not help a node without a link to get its
    /// values to the hub.
    pub fn gossiped_rules(&self, members: impl Iterator<Item = Instance>) -> Vec<u8> {
        let mesh = &self.base.context.mesh;
        let sessions = &self.base.context.sessions;
        let is_rules = |it: &Carried| matches!(it, Carried::Mesh(Message::Rules(..)));
        let may_lack = |peer| {
            !sessions.has_member(peer)
                || self.base.rules.is_due(peer)
                || sessions.unacked_by(peer).any(is_rules)
        };
        let mut unlinked = members.filter(|it| !mesh.is_linked(*it));

        if !self.base.rules.keeps() || self.edges.is_edge() {
            return Vec::new();
        }

        // Gossip the rules only if an unlinked member may lack them, or if no peer can link to this
        // node. In the second case, the peers count this node as dead, and would drop its rules
        // after an hour without this gossip.
        let is_needed = mesh.is_unreachable() || unlinked.any(may_lack);
        if !is_needed {
            return Vec::new();
        }
        self.base.rules.to_gossiped().unwrap_or_default()
    }

    fn finish_rules(&mut self, has_changed: bool) {
        self.base.apply_rules(has_changed);
        if !self.edges.awaits_hub_rules() {
            self.base.warn_of_removed_rules();
        }
    }
}
