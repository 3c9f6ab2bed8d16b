//! Tells an edge's own topics from those of other sites under the same prefix.
//!
//! An edge follows the last values that it has written, by subscribing to their names. But a name
//! is also a prefix, so `status.web1` covers the `status.web10` of another site. With many topics,
//! the edge must even shorten the prefixes. So both ends keep the hashes of the edge's own topics,
//! and the hub sends no others for these prefixes.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::names::Prefixes;
use crate::wire::edges::comparison::{Key, Salt};

/// The estimated memory for the hash of one topic.
const KEY_BYTES: usize = 8;

/// The topics that an edge follows during one uplink session. They are its written prefixes
/// themselves, the topics under these that it had when the session began, and those that it has
/// written since.
///
/// Invariant: both ends have the same set, except for topics whose first write is on its way. So
/// they also agree on a topic that is included only because two hashes collide.
#[derive(Debug, Default)]
pub(super) struct OwnTopics {
    prefixes: Prefixes,
    salt: Salt,
    keys: BTreeSet<Key>,
}

impl OwnTopics {
    pub(super) fn new(salt: Salt, keys: impl Iterator<Item = Key>) -> Self {
        Self {
            prefixes: Prefixes::default(),
            salt,
            keys: keys.collect(),
        }
    }

    pub(super) fn prefixes(&self) -> &Prefixes {
        &self.prefixes
    }

    pub(super) fn set_prefixes(&mut self, prefixes: Prefixes) {
        self.prefixes = prefixes;
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn memory(&self) -> usize {
        let prefixes = self.prefixes.iter().map(Bytes::len);
        KEY_BYTES * self.keys.len() + prefixes.sum::<usize>()
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        let is_own = |prefix: &Bytes| prefix == name || self.keys.contains(&self.salt.hash(name));
        self.prefixes.find(name).is_some_and(is_own)
    }

    /// Whether one of the prefixes covers the topic, although it is not the edge's.
    pub(super) fn excludes(&self, name: &[u8]) -> bool {
        self.prefixes.covers(name) && !self.has(name)
    }

    /// Notes a write of the edge. Returns whether that has added the topic.
    pub(super) fn add(&mut self, name: &[u8]) -> bool {
        self.excludes(name) && self.keys.insert(self.salt.hash(name))
    }
}
