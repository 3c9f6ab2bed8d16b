//! Tells which groups exist in the mesh, and in which state they are.

use super::absent::{Departure, has_credit, no_credit_mark};
use super::expired::{EXPIRED, announcement};
use super::groups::departure;
use super::prefixes::PrefixIndex;
use crate::names::groups::{GROUP, parts};

/// Whether one prefix of a group collects messages, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupState {
    /// It has clients.
    Attended,
    /// It has no clients, and collects messages until its absence ends.
    Absent,
    /// It has ended, but a shorter prefix of the group collects its messages.
    Covered,
    /// Its clients acked their messages, and have not returned in time.
    Expired,
    /// It never existed, was deleted, or has ended with clients that did not ack.
    Unknown,
}

impl GroupState {
    /// Whether the prefix's queue gets new messages.
    pub fn is_collecting(self) -> bool {
        matches!(self, Self::Attended | Self::Absent)
    }

    /// The name of the state in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Attended => "attended",
            Self::Absent => "absent",
            Self::Covered => "covered",
            Self::Expired => "expired",
            Self::Unknown => "unknown",
        }
    }
}

/// The groups of the mesh, as the subscriptions of all nodes show them.
#[derive(Clone, Copy)]
pub(crate) struct KnownGroups<'a> {
    pub(in crate::pubsub) nodes: &'a PrefixIndex,
}

impl KnownGroups<'_> {
    /// The list of the mesh's groups, in the form that disks and backups store.
    ///
    /// A group's name is followed by one extra entry if its clients do not ack, and by one if they
    /// have unsubscribed. The list ends with an entry for each group that has expired because its
    /// clients stayed away.
    pub(crate) fn stored(&self) -> Vec<Vec<u8>> {
        let nodes = self.nodes;
        nodes
            .beginning_with(GROUP)
            .into_iter()
            .flat_map(|name| {
                let mark = self.mark_of(&name);
                let left = departure(nodes, &name)
                    .filter(|it| *it == Departure::Unsubscribed)
                    .map(|it| it.mark(&name));
                [name].into_iter().chain(mark).chain(left)
            })
            .chain(nodes.beginning_with(EXPIRED))
            .collect()
    }

    /// Returns [`Self::stored`] if any subscription in the mesh has changed since the
    /// caller last asked. `version` is the version of the subscriptions that the caller saw last,
    /// and the call updates it.
    pub(crate) fn changed(&self, version: &mut u64) -> Option<Vec<Vec<u8>>> {
        if *version == self.nodes.changes() {
            return None;
        }
        *version = self.nodes.changes();
        Some(self.stored())
    }

    /// Whether any client of a group has a credit, which means that it acks its messages. Also true
    /// if the group waits for such a client to return, or has expired during that wait.
    pub(crate) fn is_durable(&self, name: &[u8]) -> bool {
        has_credit(self.nodes, name) || self.has_expired(name)
    }

    /// The state of the group's prefix that has the queue `name`.
    pub(in crate::pubsub) fn state(&self, name: &[u8]) -> GroupState {
        let Some((_, prefix)) = parts(name) else {
            return GroupState::Unknown;
        };
        if !self.nodes.ids_of(name).is_empty() {
            return match departure(self.nodes, name) {
                None => GroupState::Attended,
                Some(_) => GroupState::Absent,
            };
        }

        let stem = &name[..name.len() - prefix.len()];
        let siblings = self.nodes.beginning_with(stem);
        if siblings.iter().any(|it| name.starts_with(it)) {
            GroupState::Covered
        } else if self.has_expired(name) {
            GroupState::Expired
        } else {
            GroupState::Unknown
        }
    }

    pub(in crate::pubsub) fn has_expired(&self, name: &[u8]) -> bool {
        announcement(name).is_some_and(|it| !self.nodes.ids_of(&it).is_empty())
    }

    /// The text by which nodes tell each other that a group's clients have no credit, and so do not
    /// ack. Returns `None` if any client of the group has a credit.
    pub(crate) fn mark_of(&self, name: &[u8]) -> Option<Vec<u8>> {
        (!has_credit(self.nodes, name)).then(|| no_credit_mark(name))
    }
}
