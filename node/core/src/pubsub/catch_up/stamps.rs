//! The stamps of the last values that subscribers have. They keep a late message from overwriting a
//! newer value.
//!
//! During a network partition, a topic can have two owners, and the messages of one can arrive
//! late. Subscribers get such messages only if the topic's `keep` is above 1. Only a complete page
//! of last values can revert a topic to an older value.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::digest::Digest;
use crate::mesh::Instance;
use crate::wire::Stamp;

/// The stamps of at least this many recently deleted topics are remembered. At most twice as many
/// are stored, which takes 11 MiB.
const DELETIONS: usize = 100_000;

/// A message's stamp and origin, which decide whether it is newer than another message of its
/// topic. In the default value, both are unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OriginStamp {
    /// The message's stamp in the owner's log, or 0 if it is unknown.
    pub(crate) time: Stamp,
    /// The publisher's node, whose messages are ordered by sequence number instead of by stamp.
    /// `None` for a value from a page, because pages name no origin. Also `None` for a message from
    /// an uplink, because it can be older than the messages before it.
    pub(crate) origin: Option<Instance>,
}

impl OriginStamp {
    /// Whether this message replaces `other` as a topic's value, because its stamp is later. Always
    /// `false` if both have the same origin, because sequence numbers order such messages.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let is_numbered = other.origin.is_some() && self.origin == other.origin;
        other.time.is_known_before(self.time) && !is_numbered
    }
}

/// The stamp of a topic's value or deletion, and the version of the table of last values that it
/// has led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revision {
    pub(super) stamp: OriginStamp,
    pub(super) version: u64,
}

/// Remembers recently deleted topics, so that a late message or page does not bring them back. Each
/// has the stamp of its deletion, and the version of the table `Latest` at that time.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    recent: HashMap<Digest, Revision, FixedState>,
    older: HashMap<Digest, Revision, FixedState>,
}

impl Deletions {
    pub(super) fn get(&self, name: &[u8]) -> Option<Revision> {
        let name = Digest::of(name);
        self.recent.get(&name).or(self.older.get(&name)).copied()
    }

    pub(super) fn insert(&mut self, name: &[u8], deletion: Revision) {
        self.recent.insert(Digest::of(name), deletion);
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
        let revision = Revision {
            stamp: stamp(1, 1),
            version: 1,
        };
        for number in 0..2 * DELETIONS {
            deletions.insert(&number.to_le_bytes(), revision);
        }
        let known = [DELETIONS - 1, DELETIONS].map(|it| deletions.get(&it.to_le_bytes()));
        assert_eq!(known, [None, Some(revision)]);
    }
}
