//! Tells a service that is down from a mistyped name, and from one with some failures.

use bytes::Bytes;

use crate::mesh::Time;
use crate::wire::services::Code;

/// A service is down after this many failures in a row, over at least this time. A deployment or
/// the death of a node causes fewer, or ends sooner.
const FAILURES: u32 = 3;
const LASTING: Time = Time::from_secs(5);

/// Without requests, nobody knows whether it is still down. That is assumed for three of the usual
/// gaps between its requests, within these limits.
const MIN_HOLD: Time = Time::from_secs(20);
const MAX_HOLD: Time = Time::from_secs(600);

/// A service whose requests from this node fail.
#[derive(Clone, Debug, PartialEq)]
pub struct Failing {
    /// Its name.
    pub name: Bytes,
    /// How it fails.
    pub trouble: Trouble,
    /// The error of the last failed request.
    pub code: Code,
}

/// How a service fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trouble {
    /// It exists, but no request has got a reply for this long.
    Down(Time),
    /// Nothing shows that it has ever had a worker.
    Unknown,
    /// This part of its requests has failed lately.
    Partly(f64),
}

/// The requests of a service that have failed since its last reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streak {
    count: u32,
    first: Time,
    last: Time,
}

impl Streak {
    /// Adds a failure.
    pub(super) fn extend(streak: Option<Self>, now: Time) -> Self {
        let streak = streak.filter(|it| now.saturating_sub(it.last) < MAX_HOLD);
        Self {
            count: streak.map_or(1, |it| it.count.saturating_add(1)),
            first: streak.map_or(now, |it| it.first),
            last: now,
        }
    }

    pub(super) fn trouble(&self, exists: bool, now: Time) -> Option<Trouble> {
        let length = self.last.saturating_sub(self.first);
        let hold = (3 * length / self.count).clamp(MIN_HOLD, MAX_HOLD);
        if now.saturating_sub(self.last) >= hold {
            return None;
        }
        let is_down = self.count >= FAILURES && length >= LASTING;
        match exists {
            true => is_down.then(|| Trouble::Down(now.saturating_sub(self.first))),
            false => Some(Trouble::Unknown),
        }
    }
}
