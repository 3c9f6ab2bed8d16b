//! Exchanges the topic rules with the other members, and answers questions about the rules.

use super::Core;
use crate::mesh::{Instance, Time};
use crate::wire::Carried;
use crate::wire::mesh::Message;
use crate::wire::rules::{MemberRules, RuleNotes};

/// Maximum number of topics that a search for values without a rule reads, because each scrape
/// repeats it. Further topics are assumed to have values.
const SEARCHED_TOPICS: usize = 10_000;

impl Core {
    /// Whether some topics with this prefix can have values to delete. Unlike
    /// [`Core::may_keep`], this includes those whose rule was removed lately.
    pub fn may_store(&self, prefix: &[u8]) -> bool {
        let mut rules = self.base.rules.applied().iter();
        rules.any(|it| it.keep > 0 && it.overlaps(prefix))
    }

    /// The prefixes that have values at this node but no `keep` rule, each with the time until
    /// these are erased.
    pub fn values_without_rule(&self, now: Time) -> Vec<(String, Time)> {
        if !self.knows_all_rules() {
            return Vec::new();
        }
        let (mut removed, mut searched) = (self.base.rules.removed(now), 0);
        removed.retain(|(prefix, _)| {
            let all = self.base.rules.applied().iter().map(|it| &it.prefix);
            let longer = Vec::from_iter(all.filter(|it| *it != prefix && it.starts_with(prefix)));
            let has_other_rule =
                |name: &[u8]| longer.iter().any(|it| name.starts_with(it.as_bytes()));
            let mut topics = self.base.patterns.values.stored_topics(prefix.as_bytes());
            topics.any(|(name, has_value)| {
                searched += 1;
                searched > SEARCHED_TOPICS || has_value && !has_other_rule(name)
            })
        });
        removed
    }

    /// Whether the rules of all members and of the hub have arrived. Until then, a rule that seems
    /// removed may only be late.
    fn knows_all_rules(&self) -> bool {
        self.base.patterns.values.has_joined() && !self.edges.awaits_hub_rules()
    }

    /// A peer has sent rules of members.
    pub(super) fn take_member_rules(
        &mut self,
        from: Instance,
        members: Vec<MemberRules>,
        notes: RuleNotes,
    ) {
        let (mesh, sessions) = (&self.base.context.mesh, &self.base.context.sessions);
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

    /// Updates the merged rules after members have come or gone, or time has passed.
    pub(super) fn review_rules(&mut self) {
        let (mesh, sessions) = (&self.base.context.mesh, &self.base.context.sessions);
        let is_present = |it| mesh.is_live(it) || sessions.has_member(it);
        self.base
            .context
            .protection
            .review(&self.base.patterns.router, mesh);
        let has_changed = self.base.rules.review(is_present, self.base.context.now);
        self.finish_rules(has_changed);
    }

    /// The next message with rules for a peer.
    pub(super) fn next_rules(&mut self, peer: Instance) -> Option<Carried> {
        if !self.base.context.mesh.is_live(peer) {
            return None;
        }
        let (members, notes) = self.base.rules.take_message(peer, self.base.context.now)?;
        Some(Carried::Mesh(Message::Rules(members, notes)))
    }

    /// The topic rules to put into this node's gossip record, for `members` that have no link to it
    /// and may lack them. Empty if no member needs them. An edge gossips no rules, because a rule
    /// alone would not bring values to the hub.
    pub fn gossiped_rules(&self, members: impl Iterator<Item = Instance>) -> Vec<u8> {
        let (mesh, sessions) = (&self.base.context.mesh, &self.base.context.sessions);
        let is_rules = |it: &Carried| matches!(it, Carried::Mesh(Message::Rules(..)));
        let may_lack = |peer| {
            !sessions.has_member(peer)
                || self.base.rules.is_due(peer)
                || sessions.unacked_by(peer).any(is_rules)
        };
        let mut unlinked = members.filter(|it| !mesh.is_linked(*it));
        // Also gossip the rules if nobody can link to this node. The peers count it as dead, and
        // would otherwise drop its rules after an hour.
        if !self.base.rules.keeps()
            || self.edges.is_edge()
            || !(mesh.is_unreachable() || unlinked.any(may_lack))
        {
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
