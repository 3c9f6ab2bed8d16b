//! Stores the rules of other members on this node's disk. After a restart of the whole mesh, this
//! node must not erase last values whose `keep` rule only a missing member has.
//!
//! The merged rules are stored, too. So if the node restarts with a `keep` rule removed, the values
//! stay for a while, as they do after a reload of the configuration.

use bincode::config::{Config, standard};

use super::{Known, MeshRules};
use crate::mesh::{Instance, Time};
use crate::wire::rules::{FormerRules, MemberRules, Positions, RuleNotes, Topic};

/// The most bytes of members' rules on the disk. Rules that do not fit are left out. The limit is
/// low, because every disk batch writes all rules again.
const MAX_BYTES: usize = 64 << 10;

/// The instance id under which the merged topic rules are stored on the disk, in the same format as
/// a member's rules. No real process has this id.
const MERGED: Instance = Instance(0);

/// The bincode configuration for rules on the disk and in gossip records. Its size limit is far
/// above [`MAX_BYTES`], because bincode counts the memory of the decoded rules, not their encoded
/// size.
pub(super) fn encoding() -> impl Config {
    standard().with_limit::<{ 64 * MAX_BYTES }>()
}

impl MeshRules {
    /// Encodes rules for the disk: those of each member whose topic rules differ from this node's,
    /// the current merged rules, and the merged rules from before each recent removal of a `keep`
    /// rule. Sets of rules without any `keep` are left out.
    pub(crate) fn to_stored(&self, now: Time) -> Vec<u8> {
        let matters = |it: &&Known| it.differs_from(&self.own) || it.flags != self.own_flags;
        let members = self
            .others
            .values()
            .filter(matters)
            .map(|it| (it.relayed(now), it.positions()));
        let topics = self.merged.iter().map(Topic::of).collect();
        let merged = [FormerRules { topics, age_ms: 0 }]
            .into_iter()
            .chain(self.former.export(now))
            .map(|former| {
                let mut rules = MemberRules::unnamed(MERGED);
                rules.settings.topics = former.topics;
                rules.absent_ms = former.age_ms;
                (rules, Positions::new())
            });

        let keeps =
            |(rules, _): &(MemberRules, _)| rules.settings.topics.iter().any(|it| it.keep > 0);
        let mut all = Vec::new();
        for stored in members.chain(merged).filter(keeps) {
            let bytes = bincode::encode_to_vec(stored, encoding());
            let bytes = bytes.expect("a vector takes any length");
            if all.len() + bytes.len() <= MAX_BYTES {
                all.extend(bytes);
            }
        }
        all
    }

    /// Loads the rules from the disk. Other members' rules count as those of absent members, and
    /// the stored merged rules count as recently replaced. Returns whether the topic rules that
    /// this node applies have changed.
    pub(crate) fn restore(&mut self, mut stored: &[u8], now: Time) -> bool {
        let mut members = Vec::new();
        let mut notes = RuleNotes::default();
        while let Ok((member, length)) = bincode::decode_from_slice(stored, encoding()) {
            let (rules, positions): (MemberRules, Positions) = member;
            if rules.version.instance == MERGED {
                let topics = rules.settings.topics;
                let age_ms = rules.absent_ms;
                notes.former.push(FormerRules { topics, age_ms });
            } else {
                members.push(rules);
                notes.positions.push(positions);
            }
            stored = &stored[length..];
        }
        self.handle_message(self.own.version.instance, members, notes, |_| false, now)
    }
}
