//! Since when each prefix of a group has had members, or none.
//!
//! A queue's own clocks begin again when it moves, and when it wakes after a quiet time. But every
//! node sees all subscriptions, also while it does not own the group.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::{Awake, Time};

/// The queues of the groups with several prefixes, by their names.
#[derive(Debug, Default)]
pub(in crate::queues) struct Presence(BTreeMap<Bytes, Period>);

#[derive(Clone, Copy, Debug)]
struct Period {
    has_members: bool,
    since: Awake,
}

impl Presence {
    /// Notes for each of these queues whether it has members now.
    pub(in crate::queues) fn observe<'a>(
        &mut self,
        queues: impl Iterator<Item = (&'a Bytes, bool)> + Clone,
        now: Awake,
    ) {
        let is_known = |(name, has_members)| self.since(name, has_members).is_some();
        if queues.clone().count() == self.0.len() && queues.clone().all(is_known) {
            return;
        }
        let periods = queues.map(|(name, has_members)| {
            let since = self.since(name, has_members).unwrap_or(now);
            (name.clone(), Period { has_members, since })
        });
        self.0 = periods.collect();
    }

    /// Since when a queue has had members without a break.
    pub(super) fn attended_since(&self, queue: &Bytes) -> Option<Awake> {
        self.since(queue, true)
    }

    /// For how long a queue has had no members, as far as this node has seen.
    pub(super) fn absence(&self, queue: &Bytes, now: Awake) -> Time {
        self.since(queue, false)
            .map_or(Time::ZERO, |it| now.since(it))
    }

    fn since(&self, queue: &Bytes, has_members: bool) -> Option<Awake> {
        let period = self.0.get(queue)?;
        (period.has_members == has_members).then_some(period.since)
    }
}
