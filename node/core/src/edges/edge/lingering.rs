//! Keeps values up to date for a while after their last subscriber has gone.
//!
//! A computer stops its programs before the edge, and starts them after it. The edge would
//! otherwise give their values up in between, and could answer no get if the uplink is down next.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::MAX_PREFIXES;
use crate::edges::timers::VALUES_LINGER_FOR;
use crate::mesh::Time;
use crate::names::Prefixes;

/// The prefixes whose values the edge still follows, although their last subscriber has gone.
///
/// Invariant: only this node's run time counts, so a restart renews the time of all stored
/// prefixes.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    subscribed: Prefixes,
    until: BTreeMap<Bytes, Time>,
    knows_mirrored: bool,
}

impl Lingering {
    /// Returns the prefixes that have lately lost their last subscriber, among those whose values
    /// the edge has.
    pub(super) fn review(
        &mut self,
        subscribed: Prefixes,
        mirrored: &Prefixes,
        now: Time,
    ) -> Prefixes {
        if !self.knows_mirrored && !mirrored.is_empty() {
            (self.subscribed, self.knows_mirrored) = (mirrored.clone(), true);
        }
        let before = std::mem::replace(&mut self.subscribed, subscribed).and(mirrored);
        self.until.retain(|it, _| !self.subscribed.covers(it));
        let room = MAX_PREFIXES.saturating_sub(self.until.len() + self.subscribed.iter().count());
        let gone = before.iter().filter(|it| !self.subscribed.covers(it));
        self.until.extend(
            gone.take(room)
                .map(|it| (it.clone(), now + VALUES_LINGER_FOR)),
        );
        self.until.keys().cloned().collect()
    }

    /// Forgets the prefixes that have lingered for long enough. Returns whether there were any.
    pub(super) fn handle_tick(&mut self, now: Time) -> bool {
        let before = self.until.len();
        self.until.retain(|_, until| now < *until);
        self.until.len() < before
    }
}
