//! Lets a group's queue wait for a starting consumer, which subscribes to one prefix after another.

use crate::mesh::{Awake, WorkerId};
use crate::names::groups::RENEWAL_TIMEOUT;
use crate::queues::timers::SUBSCRIPTIONS_ARRIVE_WITHIN;

/// **Invariant:** a queue without workers waits the whole time only once, because its prefix may be
/// given up. A program that ends at a short silence would never get anything.
#[derive(Debug, Default)]
pub(super) struct Renewal {
    /// The worker that has joined last, and when.
    joined: Option<(WorkerId, Awake)>,
    until: Option<Awake>,
}

impl Renewal {
    pub(super) fn note_worker(&mut self, worker_id: WorkerId, now: Awake) {
        self.joined = Some((worker_id, self.joined_at(worker_id).unwrap_or(now)));
        self.until = None;
    }

    pub(super) fn joined_at(&self, worker_id: WorkerId) -> Option<Awake> {
        self.joined.filter(|it| it.0 == worker_id).map(|it| it.1)
    }

    /// Whether a consumer that has joined the group at `started_at` may still join this queue.
    pub(super) fn awaits(&mut self, worker_id: WorkerId, started_at: Awake, now: Awake) -> bool {
        let until = started_at + RENEWAL_TIMEOUT;
        let has_left = self.joined_at(worker_id).is_some();
        if has_left || now >= until {
            return false;
        }
        now < *self.until.get_or_insert(until) || now < started_at + SUBSCRIPTIONS_ARRIVE_WITHIN
    }
}
