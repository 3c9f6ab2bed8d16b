//! The rules of other members on this node's disk. After a restart of the whole mesh, this node
//! must not erase values that the rule of a missing member keeps. The merged rules are stored, too,
//! so that a restart without one of them has the same effect as a reload.

use bincode::config::{Config, standard};

use super::{Known, MeshRules};
use crate::mesh::{Instance, Time};
use crate::wire::rules::{FormerRules, MemberRules, Positions, RuleNotes, Topic};

/// The most bytes of rules on the disk. Further rules are left out, because every batch writes all
/// of them.
const MAX_BYTES: usize = 64 << 10;

/// Merged rules are stored like those of a member with this instance, which no process has.
const MERGED: Instance = Instance(0);

/// The encoding of stored and gossiped rules. Its limit counts decoded memory, which exceeds the
/// encoded size.
pub(super) fn encoding() -> impl Config {
    standard().with_limit::<{ 64 * MAX_BYTES }>()
}

impl MeshRules {
    /// Encodes the rules for the disk: those of members that have `keep` and differ from this node,
    /// and the merged rules of the last hour.
    pub(crate) fn to_stored(&self, now: Time) -> Vec<u8> {
        let matters = |it: &&Known| it.differs_from(&self.own) || it.flags != self.own_flags;
        let members = self.others.values().filter(matters);
        let members = members.map(|it| (it.relayed(now), it.positions()));
        let topics = self.merged.iter().map(Topic::of).collect();
        let merged = [FormerRules { topics, age_ms: 0 }].into_iter();
        let merged = merged.chain(self.former.export(now)).map(|it| {
            let mut rules = MemberRules::unnamed(MERGED);
            (rules.settings.topics, rules.absent_ms) = (it.topics, it.age_ms);
            (rules, Positions::new())
        });
        let keeps = |it: &(MemberRules, _)| it.0.settings.topics.iter().any(|it| it.keep > 0);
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

    /// Adds the rules from the disk, as those of absent members and as former rules. Returns
    /// whether the applied rules have changed.
    pub(crate) fn restore(&mut self, mut stored: &[u8], now: Time) -> bool {
        let (mut members, mut notes) = (Vec::new(), RuleNotes::default());
        while let Ok((member, length)) = bincode::decode_from_slice(stored, encoding()) {
            let (rules, positions): (MemberRules, Positions) = member;
            if rules.version.instance == MERGED {
                let (topics, age_ms) = (rules.settings.topics, rules.absent_ms);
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
