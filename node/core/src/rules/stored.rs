//! The rules of other members on this node's disk. After a restart of the whole mesh, this node
//! must not erase values that the rule of a missing member keeps.

use bincode::config::{Config, standard};

use super::{Known, MeshRules};
use crate::mesh::Time;
use crate::wire::rules::{MemberRules, Protected};

/// They are written with every batch, so further members are left out.
const MAX_BYTES: usize = 64 << 10;

/// The limit counts memory, which exceeds the encoded size.
pub(super) fn encoding() -> impl Config {
    standard().with_limit::<{ 64 * MAX_BYTES }>()
}

impl MeshRules {
    /// The members that keep values, and have other topic rules than this node.
    pub(crate) fn to_stored(&self, now: Time) -> Vec<u8> {
        let matters = |it: &&Known| {
            (it.differs_from(&self.own) || it.protected != self.own_protected)
                && it.rules.settings.topics.iter().any(|it| it.keep > 0)
        };
        let mut all = Vec::new();
        for known in self.others.values().filter(matters) {
            let rules = known.relayed(now);
            let protected = self.protected_of(std::slice::from_ref(&rules)).concat();
            let bytes = bincode::encode_to_vec((rules, protected), encoding());
            let bytes = bytes.expect("a vector takes any length");
            if all.len() + bytes.len() <= MAX_BYTES {
                all.extend(bytes);
            }
        }
        all
    }

    /// Adds them as absent members. Returns whether the merged rules have changed.
    pub(crate) fn restore(&mut self, mut stored: &[u8], now: Time) -> bool {
        let mut all: Vec<(MemberRules, Protected)> = Vec::new();
        while let Ok((member, length)) = bincode::decode_from_slice(stored, encoding()) {
            all.push(member);
            stored = &stored[length..];
        }
        let (members, protected): (_, Vec<_>) = all.into_iter().unzip();
        self.handle_message(
            self.own.version.instance,
            members,
            &protected,
            |_| false,
            now,
        )
    }
}
