//! The single tasks that a queue delivers during an outage, to learn when it is over.

use super::worker_pool::{Load, WorkerPool};
use crate::mesh::{Time, WorkerId};
use crate::queues::copy::{Order, State, Store};
use crate::wire::queues::TaskId;

/// The time between two probes.
const INTERVAL: Time = Time::from_secs(1);

/// The same while the last one is in flight. A long or hung job must not stop the queue.
const BUSY_INTERVAL: Time = Time::from_secs(10);

/// The probes of one outage.
///
/// **Invariant:** they are at least [`INTERVAL`] apart.
#[derive(Debug)]
pub(super) struct Probes {
    last: Option<TaskId>,
    was_fresh: bool,
    /// The position of the last one that had failed before.
    order: Order,
    given_at: Time,
}

impl Probes {
    pub(super) fn new(now: Time) -> Self {
        Self {
            last: None,
            was_fresh: false,
            order: 0,
            given_at: now,
        }
    }

    pub(super) fn is_due(&self, store: &Store, now: Time) -> bool {
        match self.last.and_then(|id| store.state(id)) {
            Some(State::Given(..)) => now >= self.given_at + BUSY_INTERVAL,
            _ => now >= self.given_at + INTERVAL,
        }
    }

    /// The next probe and its worker. New and failed tasks take turns: the failed ones may all be
    /// bad, and new ones may all need a second attempt.
    pub(super) fn choose(
        &self,
        store: &Store,
        workers: &mut WorkerPool,
    ) -> Option<(TaskId, WorkerId)> {
        let (fresh, failed) = (store.first_fresh(), store.next_redelivered(self.order));
        let (id, task) = match self.was_fresh {
            true => failed.or(fresh)?,
            false => fresh.or(failed)?,
        };
        Some((
            id,
            workers.pick(Load::of(store, id), task.tried_by(), false)?,
        ))
    }

    pub(super) fn note_given(&mut self, store: &Store, id: TaskId, now: Time) {
        (self.last, self.given_at) = (Some(id), now);
        let failed = store.get(id).filter(|it| it.tried.is_some());
        self.was_fresh = failed.is_none();
        self.order = failed.map_or(self.order, |it| it.order);
    }
}
