//! Lets an edge stay subscribed to the hub's last values for a while after their last subscriber at
//! the edge has gone.
//!
//! In a reboot, programs stop before the edge's node, and start after it. If the edge unsubscribed
//! in between, it could answer no get for their values should the uplink then be down.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::MAX_PREFIXES;
use crate::edges::timers::VALUES_LINGER_FOR;
use crate::mesh::Time;
use crate::names::Prefixes;

/// The prefixes whose last values the edge still gets from the hub for a while, although their last
/// subscriber has gone.
///
/// Invariant: the expiry times are only in memory. After a restart, each prefix that the disk
/// remembers gets the full time again.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    subscribed: Prefixes,
    until: BTreeMap<Bytes, Time>,
    knows_mirrored: bool,
}

impl Lingering {
    /// Notes that the hub has confirmed prefixes to this process. From now on, the edge's list of
    /// them no longer tells what programs have subscribed to before its start.
    pub(super) fn note_confirmed(&mut self) {
        self.knows_mirrored = true;
    }

    /// Records which prefixes programs have `subscribed` to now. Returns the prefixes that have
    /// recently lost their last subscriber, and stay subscribed at the hub for a while. Only
    /// prefixes whose values the edge has (`mirrored`) qualify.
    pub(super) fn update_subscribed(
        &mut self,
        subscribed: Prefixes,
        mirrored: &Prefixes,
        now: Time,
    ) -> Prefixes {
        if !self.knows_mirrored && !mirrored.is_empty() {
            self.subscribed = mirrored.clone();
            self.knows_mirrored = true;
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

    /// Forgets the prefixes that have been without a subscriber for too long. Returns whether there
    /// were any.
    pub(super) fn handle_tick(&mut self, now: Time) -> bool {
        let before = self.until.len();
        self.until.retain(|_, until| now < *until);
        self.until.len() < before
    }
}
