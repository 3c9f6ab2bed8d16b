//! Lets a group's queue wait for a starting consumer, which subscribes to one prefix after another.

use crate::mesh::{Awake, WorkerId};
use crate::names::groups::{MOST_SHORT_STARTS, RENEWAL_TIMEOUT};
use crate::queues::timers::SUBSCRIPTIONS_ARRIVE_WITHIN;

/// **Invariant:** a queue without workers waits until its prefix counts as given up. From then on,
/// it waits only for the subscriptions that a program makes at once.
#[derive(Debug, Default)]
pub(super) struct Renewal {
    /// The worker that has joined last, and when.
    joined: Option<(WorkerId, Awake)>,
    /// The consumer for which the queue has waited last, and the number of all such consumers.
    awaited: Option<WorkerId>,
    starts: usize,
    is_given_up: bool,
    /// When the queue first noticed that the worker that has joined last has left.
    left_at: Option<Awake>,
}

impl Renewal {
    pub(super) fn note_worker(&mut self, worker_id: WorkerId, now: Awake) {
        *self = Self {
            joined: Some((worker_id, self.joined_at(worker_id).unwrap_or(now))),
            ..Self::default()
        };
    }

    pub(super) fn joined_at(&self, worker_id: WorkerId) -> Option<Awake> {
        let (worker, at) = self.joined?;
        (worker == worker_id).then_some(at)
    }

    /// Whether a consumer that has joined the group at `started_at` may still join this queue. One
    /// that has just left it is probably leaving the others too, which must not get ahead.
    pub(super) fn may_still_join(
        &mut self,
        worker_id: WorkerId,
        started_at: Awake,
        now: Awake,
    ) -> bool {
        let has_left = self.joined_at(worker_id).is_some();
        if has_left {
            let left_at = *self.left_at.get_or_insert(now);
            return now < left_at + SUBSCRIPTIONS_ARRIVE_WITHIN;
        }
        if self.awaited != Some(worker_id) {
            self.awaited = Some(worker_id);
            self.starts += 1;
        }
        self.is_given_up |= now >= started_at + RENEWAL_TIMEOUT || self.starts > MOST_SHORT_STARTS;
        !self.is_given_up || now < started_at + SUBSCRIPTIONS_ARRIVE_WITHIN
    }
}
