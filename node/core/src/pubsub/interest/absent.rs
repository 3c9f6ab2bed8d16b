//! Keeps a group subscribed while its members are absent, so that it collects messages for them.
//!
//! The group is announced as if it had members, so nodes of the previous release fill its queue,
//! too. Further announcements, called marks, tell how its last member here has gone, and whether
//! its members here have no credit, which means that they do not ack messages.

use std::collections::{BTreeMap, BTreeSet};

use super::prefixes::PrefixIndex;
use crate::mesh::{Awake, ClientId, Time};
use crate::names::groups::{ABSENCE, is_nameless};
use crate::pubsub::timers::MAX_ABSENCE_SUSPENSION;
use crate::settings::{RuleSet, WorkQueueRule};

/// How a group member has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    /// The member's connection or its node has ended.
    Disconnected,
    Unsubscribed,
}

impl Departure {
    pub(crate) fn mark(self, name: &[u8]) -> Vec<u8> {
        match self {
            Self::Disconnected => mark(b"$zmesh.announced disconnected ", name),
            Self::Unsubscribed => mark(b"$zmesh.announced unsubscribed ", name),
        }
    }
}

/// The announcement that a group's members at this node have no credit, and so do not ack. Members
/// count as having a credit by default, because the previous release never announces this.
pub(crate) fn no_credit_mark(name: &[u8]) -> Vec<u8> {
    mark(b"$zmesh.announced no-credit ", name)
}

/// Builds an announcement about a group. It contains a hash of the group's name, because the name
/// alone can have the maximum length.
pub(super) fn mark(start: &[u8], name: &[u8]) -> Vec<u8> {
    [start, &blake3::hash(name).to_hex().as_bytes()[..32]].concat()
}

/// Whether any node has a member with a credit for this group, or waits for such a member to
/// return.
pub(crate) fn has_credit(nodes: &PrefixIndex, name: &[u8]) -> bool {
    let without = nodes.ids_of(&no_credit_mark(name));
    nodes.ids_of(name).iter().any(|it| !without.contains(it))
}

/// A group that this node takes over from a node that has gone, from its disk or from a backup.
#[derive(Debug)]
pub(crate) enum Orphan {
    /// A group that collects messages until its members return.
    Absent {
        name: Vec<u8>,
        departure: Departure,
        has_credit: bool,
    },
    /// The name of a group whose members have not returned in time.
    Expired(Vec<u8>),
}

impl Orphan {
    /// Describes a group without members from the announcements about it: how the members have
    /// gone, and whether they had a credit. `announced` returns whether an announcement exists.
    pub(crate) fn absent(name: &[u8], announced: impl Fn(&[u8]) -> bool) -> Self {
        Self::Absent {
            name: name.into(),
            departure: match announced(&Departure::Unsubscribed.mark(name)) {
                true => Departure::Unsubscribed,
                false => Departure::Disconnected,
            },
            has_credit: !is_nameless(name) && !announced(&no_credit_mark(name)),
        }
    }
}

#[derive(Debug)]
struct Absence {
    departure: Departure,
    /// Whether any of the members that have gone had a credit.
    has_credit: bool,
    /// When the wait for the group's members began. The next tick sets it, because the time that is
    /// known at an unsubscription could be from before a pause of this node.
    since: Option<Awake>,
    suspended_for: Time,
}

/// The groups that wait for members to return.
///
/// Invariant: this node has one subscription for each waiting group, and one for each announcement
/// about a group's members.
#[derive(Debug, Default)]
pub(super) struct AbsentMembers {
    groups: BTreeMap<Vec<u8>, Absence>,
    marks: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    rules: Option<RuleSet<WorkQueueRule>>,
    /// The present members that have a credit.
    with_credit: BTreeMap<Vec<u8>, BTreeSet<ClientId>>,
    ticked_at: Option<Awake>,
}

impl AbsentMembers {
    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        let rules = rules.iter().map(|it| (&it.name[..], it.clone()));
        self.rules = Some(RuleSet::new(rules, WorkQueueRule::named("")));
    }

    /// Notes whether a client is a member with a credit. Returns whether that has changed.
    pub(super) fn set_credit(&mut self, client: ClientId, name: &[u8], has_credit: bool) -> bool {
        let members = self.with_credit.entry(name.into()).or_default();
        let is_changed = match has_credit {
            true => members.insert(client),
            false => members.remove(&client),
        };
        if members.is_empty() {
            self.with_credit.remove(name);
        }
        is_changed
    }

    /// The present members that have a credit, by name.
    pub(super) fn with_credit(&self) -> &BTreeMap<Vec<u8>, BTreeSet<ClientId>> {
        &self.with_credit
    }

    /// Whether a group keeps collecting messages after a member has gone. The group ends only if a
    /// member without a credit unsubscribes, and no rule sets an `absence` for it.
    pub(super) fn outlives(&self, name: &[u8], how: Departure, had_credit: bool) -> bool {
        had_credit
            || how == Departure::Disconnected
            || absence_of(&self.rules, name, false).is_some()
    }

    /// Whether a group can wait for absent members, if at most `most` groups may.
    pub(super) fn has_room_for(&self, name: &[u8], most: usize) -> bool {
        self.groups.len() < most || self.groups.contains_key(name)
    }

    pub(super) fn departure(&self, name: &[u8]) -> Option<Departure> {
        self.groups.get(name).map(|it| it.departure)
    }

    /// Starts or restarts a group's wait for its members. Returns whether the group was not waiting
    /// before.
    pub(super) fn begin(&mut self, name: &[u8], departure: Departure, has_credit: bool) -> bool {
        let absence = Absence {
            departure,
            has_credit: has_credit || self.groups.get(name).is_some_and(|it| it.has_credit),
            since: None,
            suspended_for: Time::ZERO,
        };
        self.groups.insert(name.into(), absence).is_none()
    }

    /// Recomputes the announcements that tell whether a group's members here are absent or have no
    /// credit. `count` is the number of the group's subscriptions here. Returns the old and the new
    /// announcements.
    pub(super) fn set_marks(&mut self, name: &[u8], count: u32) -> [Vec<Vec<u8>>; 2] {
        let absence = self.groups.get(name);
        let has_credit =
            self.with_credit.contains_key(name) || absence.is_some_and(|it| it.has_credit);
        let mut new = Vec::from_iter((count > 0 && !has_credit).then(|| no_credit_mark(name)));
        new.extend(
            absence
                .filter(|_| count == 1)
                .map(|it| it.departure.mark(name)),
        );
        let old = match new.is_empty() {
            true => self.marks.remove(name),
            false => self.marks.insert(name.into(), new.clone()),
        };
        [old.unwrap_or_default(), new]
    }

    /// Ends a group's wait for its members. Returns whether the group was waiting.
    pub(super) fn end(&mut self, name: &[u8]) -> bool {
        self.groups.remove(name).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Restarts a group's wait for its members, if the group is waiting.
    pub(super) fn prolong(&mut self, name: &[u8]) {
        if let Some(absence) = self.groups.get_mut(name) {
            (absence.since, absence.suspended_for) = (None, Time::ZERO);
        }
    }

    /// The groups whose members have not returned in time, and whether these had a credit. A node
    /// that `is_cut_off` cannot see them return.
    pub(super) fn expired(&mut self, awake: Awake, is_cut_off: bool) -> Vec<(Vec<u8>, bool)> {
        let tick = awake.since(self.ticked_at.replace(awake).unwrap_or(awake));
        let over = self.groups.iter_mut().filter_map(|(name, it)| {
            if is_cut_off && it.has_credit {
                it.suspended_for = MAX_ABSENCE_SUSPENSION.min(it.suspended_for + tick);
            }
            let time = absence_of(&self.rules, name, it.has_credit).unwrap_or(ABSENCE);
            let end = *it.since.get_or_insert(awake) + time + it.suspended_for;
            (end <= awake).then(|| (name.clone(), it.has_credit))
        });
        over.collect()
    }
}

fn absence_of(
    rules: &Option<RuleSet<WorkQueueRule>>,
    name: &[u8],
    has_credit: bool,
) -> Option<Time> {
    rules.as_ref()?.get(name).absence_for(has_credit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::{Instance, Mesh};

    #[test]
    fn an_absence_is_suspended_for_a_day_at_most() {
        let (mut absent, mesh) = (AbsentMembers::default(), Mesh::new(Instance(1)));
        absent.begin(b"$group.a b", Departure::Disconnected, true);
        let times = [
            Time::ZERO,
            MAX_ABSENCE_SUSPENSION,
            MAX_ABSENCE_SUSPENSION + ABSENCE,
        ];
        let expired = times.map(|it| absent.expired(mesh.awake_time(it), true).len());
        assert_eq!(expired, [0, 0, 1]);
    }
}
