//! The members that peers await, and that this node cannot judge itself.

use std::collections::BTreeMap;

use super::{LOST_AFTER, MAX_REMEMBERED};
use crate::mesh::{Instance, Time};

/// Invariant: it has only what each peer has said last. That outlasts the peer.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<(String, Instance), Report>);

#[derive(Debug)]
struct Report {
    received_at: Time,
    until: Time,
}

impl Reports {
    /// A peer awaits these members, each for some milliseconds.
    pub(super) fn replace(&mut self, peer: Instance, members: Vec<(String, u64)>, now: Time) {
        self.0.retain(|(_, from), _| *from != peer);
        let room = MAX_REMEMBERED.saturating_sub(self.0.len());
        for (name, left_ms) in members.into_iter().take(room) {
            let (received_at, until) = (now, now + Time::from_millis(left_ms).min(LOST_AFTER));
            self.0.insert((name, peer), Report { received_at, until });
        }
    }

    /// Forgets the members that count as lost, or have been present since their report.
    pub(super) fn forget(&mut self, present_at: impl Fn(&str) -> Option<Time>, now: Time) {
        self.0
            .retain(|(name, _), it| now < it.until && present_at(name) <= Some(it.received_at));
    }

    /// Returns whether a peer has awaited this member.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let count = self.0.len();
        self.0.retain(|(member, _), _| member != name);
        self.0.len() < count
    }

    /// Each member, a peer that awaits it, and until when.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, Instance, Time)> {
        self.0
            .iter()
            .map(|((name, peer), it)| (name.as_str(), *peer, it.until))
    }
}
