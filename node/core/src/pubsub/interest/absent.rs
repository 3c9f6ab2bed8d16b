//! The prefixes of groups that this node announces for members that may return.
//!
//! Such a prefix is announced like one with members, so the previous release fills its queue, too.
//! While it has no member here, a second announcement, its mark, says how the last one has gone.

use std::collections::{BTreeMap, BTreeSet};

use crate::mesh::{Awake, ClientId, Time};
use crate::names::groups::ABSENCE;
use crate::settings::{RuleSet, WorkQueueRule};

/// How a member has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    /// Its connection or its node has ended.
    Disconnected,
    Unsubscribed,
}

impl Departure {
    /// The mark for a group's name. It has a hash, because the name can have the maximum length.
    pub(crate) fn mark(self, name: &[u8]) -> Vec<u8> {
        let start: &[u8] = match self {
            Self::Disconnected => b"$zmesh.announced disconnected ",
            Self::Unsubscribed => b"$zmesh.announced unsubscribed ",
        };
        [start, &blake3::hash(name).to_hex().as_bytes()[..32]].concat()
    }
}

#[derive(Debug)]
struct Absence {
    departure: Departure,
    /// The awake time of its first tick. The time of an unsubscription can be from before a pause.
    since: Option<Awake>,
    /// The mark that is announced.
    mark: Option<Departure>,
}

/// Invariant: each name stands for one subscription of this node, and so does each mark.
#[derive(Debug, Default)]
pub(super) struct AbsentMembers {
    groups: BTreeMap<Vec<u8>, Absence>,
    rules: Option<RuleSet<Option<Time>>>,
    /// The present members that have a credit.
    with_credit: BTreeSet<(ClientId, Vec<u8>)>,
}

impl AbsentMembers {
    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        let rules = rules.iter().filter(|it| it.absence.is_some());
        self.rules = Some(RuleSet::new(
            rules.map(|it| (&it.name[..], it.absence)),
            None,
        ));
    }

    pub(super) fn note_member(&mut self, client: ClientId, name: &[u8], has_credit: bool) {
        match has_credit {
            true => self.with_credit.insert((client, name.into())),
            false => self.with_credit.remove(&(client, name.into())),
        };
    }

    /// Forgets a member. Returns whether its group outlives it. One without a credit or a rule does
    /// not mind missing messages, so it can end its group.
    pub(super) fn note_gone(&mut self, client: ClientId, name: &[u8], how: Departure) -> bool {
        let had_credit = self.with_credit.remove(&(client, name.into()));
        had_credit || how == Departure::Disconnected || absence_of(&self.rules, name).is_some()
    }

    /// Whether a name fits, if there may be this many.
    pub(super) fn has_room_for(&self, name: &[u8], most: usize) -> bool {
        self.groups.len() < most || self.groups.contains_key(name)
    }

    pub(super) fn departure(&self, name: &[u8]) -> Option<Departure> {
        self.groups.get(name).map(|it| it.departure)
    }

    /// Begins an absence, or begins it again. Returns whether the name is new.
    pub(super) fn begin(&mut self, name: &[u8], departure: Departure) -> bool {
        let mark = self.groups.get(name).and_then(|it| it.mark);
        let absence = Absence {
            departure,
            since: None,
            mark,
        };
        self.groups.insert(name.into(), absence).is_none()
    }

    /// Notes whether a name has members here. Returns its old and its new mark.
    pub(super) fn set_mark(&mut self, name: &[u8], has_members: bool) -> [Option<Departure>; 2] {
        self.groups.get_mut(name).map_or([None; 2], |it| {
            let new = (!has_members).then_some(it.departure);
            [std::mem::replace(&mut it.mark, new), new]
        })
    }

    /// Ends an absence. Returns the subscriptions that it stood for.
    pub(super) fn end(&mut self, name: &[u8]) -> Vec<Vec<u8>> {
        let Some(Absence { mark, .. }) = self.groups.remove(name) else {
            return Vec::new();
        };
        Vec::from_iter(
            [name.into()]
                .into_iter()
                .chain(mark.map(|it| it.mark(name))),
        )
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Starts the time of an absence again, if there is one.
    pub(super) fn prolong(&mut self, name: &[u8]) {
        if let Some(absence) = self.groups.get_mut(name) {
            absence.since = None;
        }
    }

    /// The names whose members have not returned in time.
    pub(super) fn expired(&mut self, awake: Awake) -> Vec<Vec<u8>> {
        let over = self.groups.iter_mut().filter_map(|(name, it)| {
            let time = absence_of(&self.rules, name).unwrap_or(ABSENCE);
            (*it.since.get_or_insert(awake) + time <= awake).then(|| name.clone())
        });
        over.collect()
    }
}

fn absence_of(rules: &Option<RuleSet<Option<Time>>>, name: &[u8]) -> Option<Time> {
    *rules.as_ref()?.get(name)
}
