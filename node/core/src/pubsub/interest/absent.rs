//! Keeps a group subscribed while its clients are absent, so that its work queue collects messages
//! for them.
//!
//! This node announces the group to its peers as if it still had clients, so nodes of the previous
//! release fill the queue, too. Two other facts are announced as reserved prefixes, called marks.
//! One is whether the group's last client here has disconnected or unsubscribed. The other is that
//! its clients here have no credit, which means that they do not ack messages.

use std::collections::{BTreeMap, BTreeSet};

use super::prefixes::PrefixIndex;
use crate::mesh::{Awake, ClientId, Time};
use crate::names::groups::{ABSENCE, is_nameless};
use crate::pubsub::timers::MAX_ABSENCE_SUSPENSION;
use crate::settings::{RuleSet, WorkQueueRule};

/// How a client has left its group: by disconnecting or by unsubscribing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    /// The client's connection has closed, or the node that it was connected to has gone.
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

/// The reserved prefix by which a node tells its peers that its clients in the group `name` have no
/// credit, and so do not ack messages. Without this prefix, peers assume that the clients ack.
pub(crate) fn no_credit_mark(name: &[u8]) -> Vec<u8> {
    mark(b"$zmesh.announced no-credit ", name)
}

/// Builds a reserved prefix by which a node tells its peers a fact about the group `name`. It
/// consists of `start`, which names the fact, and a hash of the name. The name itself could make
/// the prefix too long.
pub(super) fn mark(start: &[u8], name: &[u8]) -> Vec<u8> {
    [start, &blake3::hash(name).to_hex().as_bytes()[..32]].concat()
}

/// Whether any node has a client in the group `name` that acks its messages (has a credit), or
/// waits for such a client to return.
pub(crate) fn has_credit(nodes: &PrefixIndex, name: &[u8]) -> bool {
    let without = nodes.ids_of(&no_credit_mark(name));
    nodes.ids_of(name).iter().any(|it| !without.contains(it))
}

/// A group without connected clients that this node takes over. It comes from a node that has gone,
/// from this node's disk, or from a backup.
#[derive(Debug)]
pub(crate) enum Orphan {
    /// A group that keeps collecting messages while it waits for its clients to return.
    Absent {
        name: Vec<u8>,
        departure: Departure,
        has_credit: bool,
    },
    /// The name of a group that has expired, because its clients did not return in time.
    Expired(Vec<u8>),
}

impl Orphan {
    /// Describes a group whose clients are absent: how they have left, and whether they acked
    /// messages. The group's former node has announced these facts as reserved prefixes.
    /// `announced` returns whether it has announced a given prefix.
    pub(crate) fn absent(name: &[u8], announced: impl Fn(&[u8]) -> bool) -> Self {
        Self::Absent {
            name: name.into(),
            departure: if announced(&Departure::Unsubscribed.mark(name)) {
                Departure::Unsubscribed
            } else {
                Departure::Disconnected
            },
            has_credit: !is_nameless(name) && !announced(&no_credit_mark(name)),
        }
    }
}

#[derive(Debug)]
struct Absence {
    departure: Departure,
    /// Whether any of the group's absent clients had a credit, which means that it acked its
    /// messages.
    has_credit: bool,
    /// When the group began to wait for its clients to return. `None` until the next tick sets it.
    /// When a client leaves, the core's current time could still be from before a pause of this
    /// node.
    since: Option<Awake>,
    suspended_for: Time,
}

impl Absence {
    /// How long the group `name` waits in all, including the time for which the wait was suspended.
    fn length(&self, rules: &Option<RuleSet<WorkQueueRule>>, name: &[u8]) -> Time {
        absence_of(rules, name, self.has_credit).unwrap_or(ABSENCE) + self.suspended_for
    }
}

/// The groups that keep collecting messages while they wait for their clients to return.
///
/// Invariant: this node holds one subscription for each waiting group. It also holds one for each
/// reserved prefix in `marks`, by which it tells its peers about a group's clients.
#[derive(Debug, Default)]
pub(super) struct AbsentMembers {
    groups: BTreeMap<Vec<u8>, Absence>,
    marks: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    rules: Option<RuleSet<WorkQueueRule>>,
    /// For each group, its clients at this node that have a credit, which means that they ack their
    /// messages.
    with_credit: BTreeMap<Vec<u8>, BTreeSet<ClientId>>,
    ticked_at: Option<Awake>,
}

impl AbsentMembers {
    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        let rules = rules.iter().map(|it| (&it.name[..], it.clone()));
        self.rules = Some(RuleSet::new(rules, WorkQueueRule::named("")));
    }

    /// Notes whether a client is in the group `name` with a credit, which means that it acks its
    /// messages. Returns whether that has changed.
    pub(super) fn set_credit(&mut self, client: ClientId, name: &[u8], has_credit: bool) -> bool {
        let members = self.with_credit.entry(name.into()).or_default();
        let is_changed = if has_credit {
            members.insert(client)
        } else {
            members.remove(&client)
        };
        if members.is_empty() {
            self.with_credit.remove(name);
        }
        is_changed
    }

    /// For each group name, the group's clients at this node that have a credit, which means that
    /// they ack their messages.
    pub(super) fn with_credit(&self) -> &BTreeMap<Vec<u8>, BTreeSet<ClientId>> {
        &self.with_credit
    }

    /// Whether a group keeps collecting messages for a client that has left. It does, unless the
    /// client has unsubscribed, did not ack messages (had no credit), and no rule gives the group
    /// an `absence` time.
    pub(super) fn outlives(&self, name: &[u8], departure: Departure, had_credit: bool) -> bool {
        had_credit
            || departure == Departure::Disconnected
            || absence_of(&self.rules, name, false).is_some()
    }

    /// Whether the group `name` may wait for its absent clients. It may if it already waits, or if
    /// fewer than `limit` groups do.
    pub(super) fn has_room_for(&self, name: &[u8], limit: usize) -> bool {
        self.groups.len() < limit || self.groups.contains_key(name)
    }

    pub(super) fn departure(&self, name: &[u8]) -> Option<Departure> {
        self.groups.get(name).map(|it| it.departure)
    }

    /// Starts or restarts the time for which a group waits for its absent clients. Returns `true`
    /// if the group was not waiting before.
    pub(super) fn begin(&mut self, name: &[u8], departure: Departure, has_credit: bool) -> bool {
        let absence = Absence {
            departure,
            has_credit: has_credit || self.groups.get(name).is_some_and(|it| it.has_credit),
            since: None,
            suspended_for: Time::ZERO,
        };
        self.groups.insert(name.into(), absence).is_none()
    }

    /// Recomputes the reserved prefixes by which this node tells its peers that its clients in a
    /// group are absent, or do not ack messages. `count` is the number of this node's subscriptions
    /// for the group. Returns the old and the new prefixes.
    pub(super) fn set_marks(&mut self, name: &[u8], count: u32) -> [Vec<Vec<u8>>; 2] {
        let absence = self.groups.get(name);
        let has_credit =
            self.with_credit.contains_key(name) || absence.is_some_and(|it| it.has_credit);
        let mut new = Vec::new();
        if count > 0 && !has_credit {
            new.push(no_credit_mark(name));
        }
        // The absence holds one subscription itself, so a count of 1 means that no client is left.
        if count == 1
            && let Some(absence) = absence
        {
            new.push(absence.departure.mark(name));
        }
        let old = if new.is_empty() {
            self.marks.remove(name)
        } else {
            self.marks.insert(name.into(), new.clone())
        };
        [old.unwrap_or_default(), new]
    }

    /// Stops waiting for a group's absent clients. Returns whether the group was waiting.
    pub(super) fn end(&mut self, name: &[u8]) -> bool {
        self.groups.remove(name).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Restarts the time for which a group waits for its absent clients, if the group is waiting.
    pub(super) fn prolong(&mut self, name: &[u8]) {
        if let Some(absence) = self.groups.get_mut(name) {
            absence.since = None;
            absence.suspended_for = Time::ZERO;
        }
    }

    /// How much longer a group waits for its absent clients, if it is waiting.
    pub(super) fn time_left(&self, name: &[u8], awake: Awake) -> Option<Time> {
        let group = self.groups.get(name)?;
        let passed = awake.since(group.since.unwrap_or(awake));
        Some(group.length(&self.rules, name).saturating_sub(passed))
    }

    /// Returns the groups whose clients have not returned in time, each with whether those clients
    /// acked messages. For clients that acked, the wait is extended up to a limit while this node
    /// `is_cut_off`, because it could not see them return at another node.
    pub(super) fn expired(&mut self, awake: Awake, is_cut_off: bool) -> Vec<(Vec<u8>, bool)> {
        let tick = awake.since(self.ticked_at.replace(awake).unwrap_or(awake));
        self.groups
            .iter_mut()
            .filter_map(|(name, group)| {
                if is_cut_off && group.has_credit {
                    group.suspended_for = MAX_ABSENCE_SUSPENSION.min(group.suspended_for + tick);
                }
                let length = group.length(&self.rules, name);
                let end = *group.since.get_or_insert(awake) + length;
                (end <= awake).then(|| (name.clone(), group.has_credit))
            })
            .collect()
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
