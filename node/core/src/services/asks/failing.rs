//! Classifies a service whose requests fail: it is down, its name is probably mistyped, or only
//! some of its requests fail.

use bytes::Bytes;

use crate::mesh::Time;
use crate::services::timers::{
    DOWN_WITHOUT_REPLY_AFTER, DOWN_WITHOUT_SUCCESS_AFTER, MAX_FINDING_HOLD, MIN_FINDING_HOLD,
};
use crate::wire::services::Code;

/// How many failures in a row, over how much time, show that a service is down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Threshold {
    pub(super) count: u32,
    pub(super) time: Time,
}

/// A service counts as down after this many requests in a row without a reply, over at least this
/// time. The short outage of a deployment or of a node's death stays below one of the two
/// thresholds.
pub(super) const WITHOUT_REPLY: Threshold = Threshold {
    count: 3,
    time: DOWN_WITHOUT_REPLY_AFTER,
};

/// A service is down when its workers fail this many requests in a row, over at least this time.
/// The limit is high, because one client with bad input also causes failures.
pub(super) const FAILED: Threshold = Threshold {
    count: 20,
    time: DOWN_WITHOUT_SUCCESS_AFTER,
};

/// A service whose requests from this node fail.
#[derive(Clone, Debug, PartialEq)]
pub struct Failing {
    /// The service's name.
    pub name: Bytes,
    /// How the service fails.
    pub trouble: Trouble,
    /// The error of the last failed request.
    pub code: Code,
}

/// How a service fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trouble {
    /// The service exists, but no request has succeeded for this long.
    Down(Time),
    /// Nothing shows that the service has ever had a worker.
    Unknown,
    /// This fraction of the service's recent requests has failed, from 0 to 1.
    Partly(f64),
}

/// The requests of a service that have failed in a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streak {
    count: u32,
    first: Time,
    last: Time,
    longest_gap: Time,
}

impl Streak {
    /// Returns `streak` with one more failed request. Starts a new streak if there is none, or if
    /// its last failure is too old.
    pub(super) fn extend(streak: Option<Self>, now: Time) -> Self {
        match streak {
            Some(streak) if now.saturating_sub(streak.last) < MAX_FINDING_HOLD => Self {
                count: streak.count.saturating_add(1),
                first: streak.first,
                last: now,
                longest_gap: streak.longest_gap.max(now - streak.last),
            },
            _ => Self {
                count: 1,
                first: now,
                last: now,
                longest_gap: Time::ZERO,
            },
        }
    }

    /// Whether the last failure is so recent that the service's next request would probably fail,
    /// too.
    pub(super) fn is_current(&self, now: Time) -> bool {
        now.saturating_sub(self.last) < hold(self.longest_gap)
    }

    /// Returns [`Trouble::Down`] if the streak has reached the `threshold`, and the last failure is
    /// recent.
    pub(super) fn down(&self, threshold: Threshold, now: Time) -> Option<Trouble> {
        let is_down = self.count >= threshold.count && self.last - self.first >= threshold.time;
        (is_down && self.is_current(now)).then(|| Trouble::Down(now.saturating_sub(self.first)))
    }
}

/// For how long after its last failure a service still counts as failing, if its failures are `gap`
/// apart.
pub(super) fn hold(gap: Time) -> Time {
    (2 * gap).clamp(MIN_FINDING_HOLD, MAX_FINDING_HOLD)
}
