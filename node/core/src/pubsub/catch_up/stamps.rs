//! The stamps of the values that subscribers have, so that no older message follows them.
//!
//! Around a network partition, a topic has two owners, and the messages of one can arrive late.
//! Subscribers get them only if the topic keeps a history. Only a complete page can return a topic
//! to an older value.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::digest::Digest;
use crate::mesh::Instance;
use crate::wire::Stamp;

/// At least this many of the last deletions are remembered, and at most twice as many: 11 MiB.
const DELETIONS: usize = 100_000;

/// The place of a message among those of its topic. The default is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OriginStamp {
    /// The message's stamp in the owner's log, or 0 if it is unknown.
    pub(crate) time: Stamp,
    /// The publisher's node. `None` for a value from a page, which names no origin, and for a
    /// message from an uplink, which can be older than the messages before it.
    pub(crate) origin: Option<Instance>,
}

impl OriginStamp {
    /// Whether this message wins a merge against `other`. Between messages of the same origin,
    /// sequence numbers decide instead, so the result is `false`.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let is_numbered = other.origin.is_some() && self.origin == other.origin;
        other.time.is_known_before(self.time) && !is_numbered
    }
}

/// The recently deleted topics, each with the stamp of its deletion and the version that the table
/// of subscribers' values had then.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    recent: HashMap<Digest, (OriginStamp, u64), FixedState>,
    older: HashMap<Digest, (OriginStamp, u64), FixedState>,
}

impl Deletions {
    pub(super) fn get(&self, name: &[u8]) -> Option<(OriginStamp, u64)> {
        let name = Digest::of(name);
        self.recent.get(&name).or(self.older.get(&name)).copied()
    }

    pub(super) fn insert(&mut self, name: &[u8], stamp: (OriginStamp, u64)) {
        self.recent.insert(Digest::of(name), stamp);
        if self.recent.len() >= DELETIONS {
            self.older = std::mem::take(&mut self.recent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(time: u64, origin: u64) -> OriginStamp {
        let origin = Some(Instance(origin));
        OriginStamp {
            time: Stamp::new(time),
            origin,
        }
    }

    #[test]
    fn only_a_known_and_earlier_stamp_of_another_origin_is_superseded() {
        let others = [(4, 2), (4, 1), (5, 2), (6, 2), (0, 2)];
        let found = others.map(|(time, origin)| stamp(5, 1).supersedes(stamp(time, origin)));
        assert_eq!(found, [true, false, false, false, false]);
    }

    #[test]
    fn the_oldest_deletions_are_forgotten() {
        let mut deletions = Deletions::default();
        for number in 0..2 * DELETIONS {
            deletions.insert(&number.to_le_bytes(), (stamp(1, 1), 1));
        }
        let known = [DELETIONS - 1, DELETIONS].map(|it| deletions.get(&it.to_le_bytes()));
        assert_eq!(known, [None, Some((stamp(1, 1), 1))]);
    }
}
