//! Spreads topic rules in gossip records, for members that no link reaches. Without the `keep`
//! rules, such a member would ack last values as ordinary messages, and nobody would store them.
//!
//! Gossip only adds to the known rules of a member, and never removes one. Gossip records arrive in
//! any order, so a node could not tell whether another member still has the rule. The combined
//! rules get a revision just below the gossiped one, so the exact rules replace them when they
//! arrive over a link.

use bincode::{Decode, Encode};
use zmesh_gossip::Member;

use super::merge::merge;
use super::stored::encoding;
use super::{Flags, Known, MeshRules, RELAYING};
use crate::mesh::{Instance, Topology};
use crate::wire::rules::{MemberRules, Positions, Settings, Topic, Version};

/// The rules in a member's gossip record.
#[derive(Encode, Decode)]
struct Field {
    revision: u64,
    topics: Vec<Topic>,
    /// Which of the topic rules set `when-full`, `notify-expiry` or `feed`.
    positions: Positions,
}

impl MeshRules {
    /// Whether this node's own configuration has a topic rule with `keep`. Only then does the node
    /// need to spread its rules by gossip.
    pub(crate) fn keeps(&self) -> bool {
        self.own.settings.topics.iter().any(|it| it.keep > 0)
    }

    /// Whether a peer has yet to be sent this node's rules.
    pub(crate) fn is_due(&self, peer: Instance) -> bool {
        self.due.get(&peer).is_none_or(|it| it.own)
    }

    /// Encodes this node's topic rules for its gossip record. Returns `None` if enough older
    /// members have the same rules, because many large gossip records would delay the news of
    /// failures.
    pub(crate) fn to_gossiped(&self) -> Option<Vec<u8>> {
        let version = self.own.version;
        let topics = &self.own.settings.topics;
        let precedes = |known: &&Known| {
            let is_older = known.until.is_none() && known.rules.version < version;
            let is_alike = !known.differs_from(&self.own) && known.flags == self.own_flags;
            is_older && is_alike
        };
        (self.others.values().filter(precedes).count() < RELAYING).then(|| {
            let field = Field {
                revision: version.revision,
                topics: topics.clone(),
                positions: self.own_flags.positions(topics),
            };
            bincode::encode_to_vec(field, encoding()).expect("a vector takes any length")
        })
    }

    /// Reads the topic rules in the peers' gossip records. Until the next call, a peer with rules
    /// in its gossip record counts as present, so that its rules do not expire.
    pub(crate) fn read_gossiped(&mut self, topology: &Topology) -> Vec<(MemberRules, Positions)> {
        let all: Vec<_> = topology
            .peers
            .iter()
            .filter_map(|it| self.read(&it.record))
            .collect();
        self.gossiping = all
            .iter()
            .map(|(rules, _)| rules.version.instance)
            .collect();
        all
    }

    /// Decodes the topic rules in a member's gossip record, and merges them with those already
    /// known of that member. Returns `None` if the record has no rules that can be decoded.
    fn read(&self, record: &[u8]) -> Option<(MemberRules, Positions)> {
        let member = Member::decode(record).ok()?;
        let decoded = bincode::decode_from_slice::<Field, _>(member.rules(), encoding());
        let (field, _) = decoded.ok()?;
        let Field {
            revision,
            topics,
            positions,
        } = field;
        let known = self.others.get(&member.id.0);
        let mut flags = Flags::read(&topics, &positions);
        if let Some(known) = known {
            flags.extend(&known.flags);
        }

        let before = known.map_or(&[][..], |it| &it.rules.settings.topics);
        let topics: Vec<_> = merge(&[before, &topics]).iter().map(Topic::of).collect();
        let positions = flags.positions(&topics);
        // Gossip carries only topic rules, so keep the member's other settings as last known. If
        // none are known, use this node's, so that they are not reported as differing between
        // members.
        let others = known.map_or(&self.own, |it| &it.rules).settings.clone();
        let rules = MemberRules {
            id: member.id.0,
            name: member.name,
            version: Version {
                epoch: member.epoch,
                instance: Instance(member.nonce),
                revision: revision.saturating_sub(1),
            },
            absent_ms: 0,
            settings: Settings { topics, ..others },
        };
        Some((rules, positions))
    }
}
