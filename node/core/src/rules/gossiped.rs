//! Rules in gossip records, for members that no link reaches. Without them, such a member would
//! ack values as ordinary messages, and nobody would store them.

use zmesh_gossip::Member;

use super::stored::encoding;
use super::{MeshRules, RELAYING};
use crate::mesh::{Instance, Topology};
use crate::wire::rules::{MemberRules, Protected, Settings, Version};

/// The revision and the rules. The record says whose they are.
type Field = (u64, Settings, Protected);

impl MeshRules {
    /// What this node's record must carry: its rules while one of these members may lack them.
    pub fn to_gossiped(&self, mut unlinked: impl Iterator<Item = Instance>) -> Vec<u8> {
        let may_lack = |peer| self.due.get(&peer).is_none_or(|it| it.own);
        let keeps = || self.own.settings.topics.iter().any(|it| it.keep > 0);
        // Many large records would delay the news of failures.
        let older_alike = self.others.values().filter(|it| {
            it.until.is_none() && it.rules.version < self.own.version && !it.differs_from(&self.own)
        });
        if !unlinked.any(may_lack) || !keeps() || older_alike.count() >= RELAYING {
            return Vec::new();
        }
        let protected = self.protected_of(std::slice::from_ref(&self.own)).concat();
        let field = (self.own.version.revision, &self.own.settings, protected);
        bincode::encode_to_vec(field, encoding()).expect("a vector takes any length")
    }

    /// The rules in the records of a view. Their members count as present until the next one.
    pub(crate) fn read_gossiped(&mut self, topology: &Topology) -> Vec<(MemberRules, Protected)> {
        let all = Vec::from_iter(topology.peers.iter().filter_map(|it| decode(&it.record)));
        self.gossiping = all.iter().map(|it| it.0.version.instance).collect();
        all
    }
}

fn decode(record: &[u8]) -> Option<(MemberRules, Protected)> {
    let member = Member::decode(record).ok()?;
    let decoded = bincode::decode_from_slice::<Field, _>(member.rules(), encoding());
    let (revision, settings, protected) = decoded.ok()?.0;
    let rules = MemberRules {
        id: member.id.0,
        name: member.name,
        version: Version {
            epoch: member.epoch,
            instance: Instance(member.nonce),
            revision,
        },
        absent_ms: 0,
        settings,
    };
    Some((rules, protected))
}
