//! Tracks expired groups: those whose clients acked their messages, have left, and have not
//! returned in time. Such a group misses messages, so the operator gets a warning.
//!
//! A node announces each expired group to its peers as a reserved prefix. Peers take that prefix
//! over when the node goes, and disks store it. So the warning survives restarts.

use std::collections::{BTreeMap, BTreeSet};

use super::groups::departure;
use super::prefixes::PrefixIndex;
use crate::names::MAX_PREFIX_BYTES;
use crate::names::groups::{GROUP, parts};

/// The start of the reserved prefix by which a node tells its peers that a group has expired. The
/// group's name follows.
pub(crate) const EXPIRED: &[u8] = b"$zmesh.announced expired ";

/// The most groups that are remembered as expired, because their clients did not return in time. A
/// group beyond this limit is only logged, since the remembered groups already cause a warning to
/// the operator.
const MAX_EXPIRED: usize = 1000;

/// The reserved prefix by which a node tells its peers that the group `name` has expired. `None` if
/// it would exceed the maximum length of a prefix.
pub(crate) fn announcement(name: &[u8]) -> Option<Vec<u8>> {
    Some([EXPIRED, name].concat()).filter(|it| it.len() <= MAX_PREFIX_BYTES)
}

/// Extracts the group's name from a reserved prefix that announces an expired group. `None` for any
/// other prefix.
pub(crate) fn name_in(announcement: &[u8]) -> Option<&[u8]> {
    announcement
        .strip_prefix(EXPIRED)
        .filter(|it| parts(it).is_some())
}

/// The groups for which this node no longer collects messages, because their clients did not return
/// in time.
///
/// Invariant: this node announces each of these groups to its peers as expired.
#[derive(Debug, Default)]
pub(super) struct ExpiredGroups {
    /// The names of the groups that have expired at this node, and whether each has begun to miss
    /// messages. That begins once no other node collects messages for the group either.
    names: BTreeMap<Vec<u8>, bool>,
    /// The version of the index of all nodes' subscriptions when [`ExpiredGroups::review`] last
    /// ran. The review is skipped while that version is unchanged.
    reviewed_version: Option<u64>,
}

/// The expired groups whose state has changed, as found by [`ExpiredGroups::review`].
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The expired groups that have just begun to miss messages, because no node collects messages
    /// for them any more.
    pub(super) missing: Vec<Vec<u8>>,
    /// The groups to remove from the list of expired groups, because they have clients again or the
    /// list is full.
    pub(super) over: Vec<Vec<u8>>,
}

impl ExpiredGroups {
    /// Notes a group as expired. Returns `false` if it was already noted.
    pub(super) fn insert(&mut self, name: &[u8]) -> bool {
        self.reviewed_version = None;
        if self.names.contains_key(name) {
            return false;
        }
        self.names.insert(name.into(), false);
        true
    }

    /// Forgets that a group has expired. Returns whether it was noted as expired.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        self.names.remove(name).is_some()
    }

    pub(super) fn has_missed(&self, name: &[u8]) -> bool {
        self.names.get(name) == Some(&true)
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = &[u8]> {
        self.names
            .iter()
            .filter(|(_, is_missing)| **is_missing)
            .map(|(name, _)| &name[..])
    }

    /// Finds the expired groups that have begun to miss messages, and those that need no longer be
    /// tracked. A group misses nothing while any node still subscribes on its behalf, to the same
    /// topic prefix or a shorter one.
    pub(super) fn review(&mut self, nodes: &PrefixIndex) -> Changes {
        let mut changes = Changes::default();
        let version = nodes.changes();
        if self.names.is_empty() || self.reviewed_version == Some(version) {
            return changes;
        }
        self.reviewed_version = Some(version);

        let lengths: BTreeSet<_> = nodes.beginning_with(GROUP).iter().map(Vec::len).collect();
        let mut room = MAX_EXPIRED.saturating_sub(self.missing().count());
        for (name, is_missing) in &mut self.names {
            let starts = lengths.range(..=name.len()).map(|end| &name[..*end]);
            let covering: Vec<_> = starts.filter(|it| !nodes.ids_of(it).is_empty()).collect();
            let was_missing = *is_missing;
            *is_missing |= covering.is_empty();
            if *is_missing && !was_missing {
                changes.missing.push(name.clone());
            }
            let has_members = covering.iter().any(|it| departure(nodes, it).is_none());
            if has_members || (!was_missing && room == 0) {
                changes.over.push(name.clone());
            } else if !was_missing {
                room -= 1;
            }
        }

        changes
    }
}
