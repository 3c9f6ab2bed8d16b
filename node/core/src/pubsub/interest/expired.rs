//! The groups that miss messages, because their members had a credit and have not returned in time.
//!
//! A node announces each such group. So other nodes inherit the announcement and disks store it,
//! and no restart ends its warning.

use std::collections::{BTreeMap, BTreeSet};

use super::groups::departure;
use super::prefixes::PrefixIndex;
use crate::names::MAX_PREFIX_BYTES;
use crate::names::groups::{GROUP, parts};

/// The start of the announcement of an expired group. The group's name follows.
pub(crate) const EXPIRED: &[u8] = b"$zmesh.announced expired ";

/// How many expired groups are remembered. Further ones are only logged, because the remembered
/// groups already cause a warning to the operator.
const MOST_EXPIRED: usize = 1000;

/// The announcement that a group has expired, unless it would be too long.
pub(crate) fn announcement(name: &[u8]) -> Option<Vec<u8>> {
    Some([EXPIRED, name].concat()).filter(|it| it.len() <= MAX_PREFIX_BYTES)
}

/// The group's name in the announcement of an expired group.
pub(crate) fn name_in(announcement: &[u8]) -> Option<&[u8]> {
    announcement
        .strip_prefix(EXPIRED)
        .filter(|it| parts(it).is_some())
}

/// The groups whose members have not returned in time.
///
/// Invariant: this node announces each of these groups as expired.
#[derive(Debug, Default)]
pub(super) struct ExpiredGroups {
    /// The expired groups, and whether each has begun to miss messages. A group misses messages
    /// once no node waits for its members any longer.
    names: BTreeMap<Vec<u8>, bool>,
    /// The version of the subscriptions at the last review.
    seen: Option<u64>,
}

/// The result of [`ExpiredGroups::review`].
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The groups that have begun to miss messages.
    pub(super) missing: Vec<Vec<u8>>,
    /// The groups to forget, because they have members again or exceed the limit.
    pub(super) over: Vec<Vec<u8>>,
}

impl ExpiredGroups {
    /// Returns whether the name is new.
    pub(super) fn insert(&mut self, name: &[u8]) -> bool {
        self.seen = None;
        !self.names.contains_key(name) && self.names.insert(name.into(), false).is_none()
    }

    /// Returns whether the name was there.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        self.names.remove(name).is_some()
    }

    pub(super) fn has_missed(&self, name: &[u8]) -> bool {
        self.names.get(name) == Some(&true)
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = &[u8]> {
        self.names.iter().filter(|it| *it.1).map(|it| &it.0[..])
    }

    /// Finds the expired groups that have begun to miss messages, and those to forget. A group
    /// misses nothing while any node subscribes for it with the same prefix or a shorter one.
    pub(super) fn review(&mut self, nodes: &PrefixIndex) -> Changes {
        let (mut changes, version) = (Changes::default(), nodes.changes());
        if self.names.is_empty() || self.seen.replace(version) == Some(version) {
            return changes;
        }
        let lengths = BTreeSet::from_iter(nodes.beginning_with(GROUP).iter().map(Vec::len));
        let mut room = MOST_EXPIRED.saturating_sub(self.missing().count());
        for (name, is_missing) in &mut self.names {
            let starts = lengths.range(..=name.len()).map(|end| &name[..*end]);
            let covering = Vec::from_iter(starts.filter(|it| !nodes.ids_of(it).is_empty()));
            let was_missing = *is_missing;
            *is_missing |= covering.is_empty();
            if *is_missing && !was_missing {
                changes.missing.push(name.clone());
            }
            let has_members = covering.iter().any(|it| departure(nodes, it).is_none());
            if has_members || !was_missing && room == 0 {
                changes.over.push(name.clone());
            } else if !was_missing {
                room -= 1;
            }
        }
        changes
    }
}
